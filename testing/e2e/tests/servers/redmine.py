"""Debian's Redmine with SQLite and one project: redmine.py PASSWORD.

Its data are the issues, with their notes and the authors of both. It refuses writes by requiring a custom field.
"""

import json
import os
import secrets
import sqlite3
import sys
from pathlib import Path

from beside import USERS, free_port, serve, start

# Rails is slow to load, so one process both fills the database and serves.
PROGRAM = """
port, password, *users = ARGV
require '/usr/share/redmine/config/environment'
ActiveRecord::Migration.verbose = false
ActiveRecord::Base.connection.execute('PRAGMA journal_mode = WAL')
ActiveRecord::MigrationContext.new('/usr/share/redmine/db/migrate', ActiveRecord::SchemaMigration).migrate
ActiveRecord::Base.descendants.each(&:reset_column_information)
Redmine::DefaultData::Loader.load('en')
Setting.gravatar_enabled = '0'
Setting.notified_events = []

Project.create!(name: 'Shop', identifier: 'shop', is_public: true)
IssueCustomField.create!(name: 'Room', field_format: 'string', is_for_all: true, trackers: Tracker.all)
users.each do |name|
  User.create!(login: name, password: password, firstname: name, lastname: 'Doe', mail: "#{name}@a.example")
end

# SQLite would refuse concurrent writes, so requests take turns.
Rack::Handler::WEBrick.run(Rack::Lock.new(Rails.application), Host: '127.0.0.1', Port: port, AccessLog: [])
"""

port = free_port()
home = Path("redmine").resolve()
database = home / "redmine.db"


def configure() -> None:
    (home / "config").mkdir(parents=True)
    connection = {"adapter": "sqlite3", "database": str(database), "timeout": 60000}
    (home / "config/database.yml").write_text(json.dumps({"production": connection}))
    (home / "config/secret_key.txt").write_text(secrets.token_hex())
    (home / "Gemfile").write_text("""eval_gemfile '/usr/share/redmine/Gemfile'
%w[sqlite3 webrick].each { |name| gem name if dependencies.none? { |known| known.name == name } }
""")


def issues() -> list[tuple[str, str | None, str, str | None]]:
    query = """SELECT subject, notes, author.login, commenter.login FROM issues
        JOIN users author ON author.id = author_id
        LEFT JOIN journals ON journalized_id = issues.id
        LEFT JOIN users commenter ON commenter.id = journals.user_id
        ORDER BY issues.id, journals.id"""
    return sqlite3.connect(database).execute(query).fetchall()


def require_field() -> None:
    with sqlite3.connect(database, timeout=60) as connection:
        connection.execute("UPDATE custom_fields SET is_required = 1")


configure()
variables = {
    **os.environ,
    "BUNDLE_GEMFILE": str(home / "Gemfile"),
    "RAILS_ENV": "production",
    # Debian keeps the files of an instance in the directory of this name.
    "REDMINE_INSTANCE": os.path.relpath(home, "/usr/share/redmine/instances"),
}
start(["ruby", "-e", PROGRAM, str(port), sys.argv[1], "ann", *USERS], port, cwd=home, env=variables)
serve(port, issues, require_field)
