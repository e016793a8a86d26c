"""Debian's WordPress with MariaDB: wordpress.py PASSWORD.

Its data are the posts, with their authors. It refuses writes with a plugin that filters spam.
"""

import os
import shutil
import subprocess
import sys
from pathlib import Path

from beside import USERS, free_port, serve, start, start_php

port, database_port, site = free_port(), free_port(), Path("site").resolve()
common = ["--no-defaults", "--user=root", f"--datadir={Path('data').resolve()}", "--innodb-flush-log-at-trx-commit=0"]
subprocess.run(
    ["mariadb-install-db", *common, "--auth-root-authentication-method=normal"], check=True, capture_output=True
)
start(["mariadbd", *common, "--socket=socket", "--bind-address=127.0.0.1", f"--port={database_port}"], database_port)
shutil.copytree("/usr/share/wordpress", site, ignore_dangling_symlinks=True, ignore=shutil.ignore_patterns(".htaccess"))
(site / "wp-config.php").write_text(f"""<?php
foreach (['DB_NAME' => 'test', 'DB_USER' => 'root', 'DB_PASSWORD' => '', 'DB_HOST' => '127.0.0.1:{database_port}',
    'WP_HOME' => 'http://127.0.0.1:{port}', 'WP_SITEURL' => 'http://127.0.0.1:{port}', 'DISABLE_WP_CRON' => true,
    'WP_HTTP_BLOCK_EXTERNAL' => true, 'AUTOMATIC_UPDATER_DISABLED' => true] as $name => $value) define($name, $value);
$table_prefix = 'wp_';
require_once ABSPATH . 'wp-settings.php';
""")
install = """define('WP_INSTALLING', true); function wp_mail() {}
require 'wp-load.php'; require 'wp-admin/includes/upgrade.php';
wp_install('Blog', 'ann', 'ann@a.example', false, '', wp_slash($argv[1]));
update_option('show_avatars', 0);
foreach (array_slice($argv, 2) as $name)
    wp_insert_user(['user_login' => $name, 'user_pass' => $argv[1], 'role' => 'administrator']);"""
subprocess.run(["php", "-r", install, sys.argv[1], *USERS], cwd=site, check=True, stdout=sys.stderr)
start_php(site, port, os.environ, workers=4)


def posts():
    query = "SELECT post_title, post_status, post_author FROM wp_posts"
    query += " WHERE post_type = 'post' AND ID > 3 AND post_status != 'auto-draft' ORDER BY ID"
    rows = subprocess.check_output(
        ["mariadb", "--no-defaults", "-uroot", "-N", "-h127.0.0.1", f"-P{database_port}", "test", "-e", query],
        text=True,
    )
    return [row.split("\t") for row in rows.splitlines()]


def enable_spam_filter() -> None:
    plugins = site / "wp-content/mu-plugins"
    plugins.mkdir(exist_ok=True)
    (plugins / "spam.php").write_text("""<?php
add_filter('wp_insert_post_empty_content',
    fn($refused, $post) => $refused || stripos($post['post_title'], 'paper') !== false, 10, 2);
""")


serve(port, posts, enable_spam_filter)
