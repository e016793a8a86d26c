//! The keys and metrics of `sql` steps.

use hyperscale_protocol::contract::{CALLS_UNKNOWN, TRANSACTIONS_ABANDONED};
use hyperscale_protocol::spec::Kind::{Bool, Json, Template, Text};
use hyperscale_protocol::spec::{MetricSpec, Section, Spec, key, sub};

pub(crate) static SECTION: Section = Section {
    name: "sql",
    heading: "SQL",
    anchor: "sql",
    doc: "The `sql` step sends a query to PostgreSQL, MySQL, or MariaDB. For an introduction, \
          see [SQL databases](../../protocols/sql.md).\n\n\
          Checks and captures read a JSON object with these fields:\n\n\
          - `rows` is a list with one object per row, so give the columns distinct names.\n\
          - `count` is the number of rows that the query returned or changed.\n\
          - `last_id` is the ID that MySQL generated.\n\n\
          A database error fails the request, unless a check reads `status` or \
          `header(\"sqlstate\")`. After a successful query, `status` is 0 and the SQLSTATE is \
          `00000`. After an error, `status` is the error number in MySQL, and 1 in PostgreSQL.",
    required: &["url", "query"],
    keys: &[
        key(
            "url",
            Template,
            "",
            "Connect to this database, written as `postgres://USER:PASSWORD@HOST:5432/DATABASE` \
             or `mysql://…`. You can add \
             [parameters](../databases.md#connection-url-parameters) such as `?sslmode=require`",
        ),
        key(
            "query",
            Text,
            "",
            "Run this SQL, which cannot contain `${…}` placeholders. A query without `params` \
             can have several statements",
        ),
        key(
            "params",
            Json,
            "",
            "Bind this list of values to `$1`, `$2`, and so on in PostgreSQL, or to `?` in \
             MySQL. A nested list becomes an array where PostgreSQL expects an array. Other \
             lists and mappings are sent as JSON",
        ),
        key("user", Template, "", "Log in as this user, instead of the user in the URL"),
        key(
            "password",
            Template,
            "",
            "Log in with this password, instead of the password in the URL. It needs no URL \
             encoding",
        ),
        key(
            "prepare",
            Bool,
            "`true`",
            "Prepare a query with `params` once per connection. [Connection \
             poolers](../databases.md#pgbouncer-and-other-connection-poolers) can change this \
             behavior",
        ),
    ],
};

pub(crate) const SPEC: Spec = Spec {
    key: key("sql", sub("sql"), "", "Send a query to a database"),
    title: Some("query"),
    section: &SECTION,
    example: include_str!("../../../../../examples/sql.yaml"),
    metrics: &[
        MetricSpec::counter("sql_rows", "The number of rows that queries returned or changed"),
        CALLS_UNKNOWN,
        TRANSACTIONS_ABANDONED,
    ],
    schemes: &["postgres", "postgresql", "mysql", "mariadb"],
    verbatim: &["params"],
    url_files: &["sslrootcert", "ssl-ca", "ssl_ca", "sslca"],
    varying: Some("params"),
    fixed: &[("query", "write `$1` (PostgreSQL) or `?` (MySQL), and give the values in `params`")],
    ..Spec::DEFAULT
};
