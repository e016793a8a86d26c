"""Debian's MediaWiki with SQLite: mediawiki.py PASSWORD.

Its data are the revisions of user pages, with their authors and last lines.
It refuses writes with its spam filter.
"""

import os
import sqlite3
import subprocess
import sys
from pathlib import Path

from beside import USERS, free_port, serve, start_php

SOURCE = Path("/usr/share/mediawiki")

password = sys.argv[1]
port = free_port()
home = Path("mediawiki").resolve()
settings = home / "LocalSettings.php"
spam_pattern = home / "spam-pattern"
variables = {**os.environ, "MW_CONFIG_FILE": str(settings)}


def install() -> None:
    home.mkdir()
    command = ["php", "maintenance/install.php", "--dbtype=sqlite", "--dbname=wiki", f"--dbpath={home}"]
    command += [f"--confpath={home}", f"--server=http://127.0.0.1:{port}", "--scriptpath=", "--skins=Vector"]
    command += [f"--pass={password}", "Wiki", "Admin"]
    subprocess.run(command, cwd=SOURCE, env=variables, check=True, stdout=sys.stderr)
    for database in home.glob("*.sqlite"):
        sqlite3.connect(database).execute("PRAGMA journal_mode = WAL")

    # PHP caches the compiled settings, so the pattern is in a file that each request reads.
    with settings.open("a") as file:
        file.write(f"""
$wgPingback = $wgUseInstantCommons = $wgEnableEmail = false;
$wgCacheDirectory = '{home}/cache';
$wgJobRunRate = 0;
// These settings keep requests quick.
$wgPasswordConfig['pbkdf2']['cost'] = '1';
$wgUseDatabaseMessages = false;
$wgPasswordPolicy['policies']['default'] = ['MinimalPasswordLength' => 1];
$wgLocalisationCacheConf['storeClass'] = LCStoreStaticArray::class;
// All VUs have the same address.
$wgRateLimits = [];
$wgSpamRegex = is_file('{spam_pattern}') ? file('{spam_pattern}') : [];
""")


def create_users() -> None:
    code = """require 'maintenance/CommandLineInc.php';
    foreach (array_slice($args, 1) as $name) {
        $user = User::createNew(ucfirst($name));
        $status = $user->changeAuthenticationData(
            ['username' => $user->getName(), 'password' => $args[0], 'retype' => $args[0]]);
        if (!$status->isGood()) throw new Exception("$status");
    }"""
    script = home / "users.php"
    script.write_text(f"<?php {code}")
    subprocess.run(["php", script, password, "ann", *USERS], cwd=SOURCE, env=variables, check=True, stdout=sys.stderr)


def revisions() -> list[tuple[str, str, str]]:
    query = """SELECT CAST(page_title AS TEXT), CAST(actor_name AS TEXT), CAST(old_text AS TEXT)
        FROM revision
        JOIN page ON page_id = rev_page
        JOIN actor ON actor_id = rev_actor
        JOIN slots ON slot_revision_id = rev_id
        JOIN content ON content_id = slot_content_id
        JOIN text ON content_address = 'tt:' || old_id
        WHERE page_namespace = 2 ORDER BY rev_id"""
    rows = sqlite3.connect(home / "wiki.sqlite").execute(query)
    return [(page, author, text.splitlines()[-1]) for page, author, text in rows]


def enable_spam_filter() -> None:
    spam_pattern.write_text("/paper/")


install()
create_users()
# With several workers, SQLite would refuse concurrent edits.
start_php(SOURCE, port, variables, workers=1)
serve(port, revisions, enable_spam_filter)
