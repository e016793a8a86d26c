//! The keys and metrics of `sql` steps.

use hyperscale_protocol::contract::{CALLS_UNKNOWN, TRANSACTIONS_ABANDONED};
use hyperscale_protocol::spec::Kind::{Bool, Json, Template, Text};
use hyperscale_protocol::spec::{MetricSpec, Section, Spec, key, sub};

pub(crate) static SECTION: Section = Section {
    name: "sql",
    heading: "SQL",
    anchor: "sql",
    doc: "`sql: { url: \"postgres://ann@db/shop\", query: \"SELECT name FROM users WHERE id = $1\", params: [ \"${vu.id}\" ] }`. For PostgreSQL, MySQL, and MariaDB; it needs the feature `sql`.\n\n- **Values.** Values are always bound, as `$1` in PostgreSQL and `?` in MySQL. Without `params`, a query can have several statements.\n- **Results.** Checks and captures read JSON: `rows` is a list of objects (give columns distinct names), `count` the number of rows that were returned or changed, and `last_id` the ID that MySQL generated.\n- **Errors.** An error fails the request, unless a check reads `status` or `header(\"sqlstate\")`. `status` is 0, or after an error its number in MySQL and 1 in PostgreSQL. The SQLSTATE is `00000` without an error.\n\nEach VU keeps a connection for each URL, so the steps from `BEGIN` to `COMMIT` are one transaction. Branches of `parallel` have their own connections. [The guide](guides/databases.md) describes retries, lost connections, pools, and the parameters of URLs.",
    required: &["url", "query"],
    keys: &[
        key(
            "url",
            Template,
            "",
            "`postgres://USER:PASSWORD@HOST:5432/DATABASE` or `mysql://…`, with [parameters](guides/databases.md#urls) such as `?sslmode=require`",
        ),
        key("query", Text, "", "The statement; it cannot have placeholders"),
        key(
            "params",
            Json,
            "",
            "List of the values to bind. A list in it is an array where PostgreSQL expects one; other lists, and mappings, are sent as JSON",
        ),
        key("user", Template, "", "User name, instead of that in the URL"),
        key("password", Template, "", "Password, instead of that in the URL; it needs no encoding"),
        key(
            "prepare",
            Bool,
            "`true`",
            "Prepare a query with `params` once for each connection. [Pools](guides/databases.md#pgbouncer-and-other-pools) are an exception",
        ),
    ],
};

pub(crate) const SPEC: Spec = Spec {
    key: key("sql", sub("sql"), "", "Send a query to a database"),
    title: Some("query"),
    section: &SECTION,
    example: include_str!("../../../../../examples/sql.yaml"),
    metrics: &[
        MetricSpec::counter("sql_rows", "Rows that queries returned or changed"),
        CALLS_UNKNOWN,
        TRANSACTIONS_ABANDONED,
    ],
    schemes: &["postgres", "postgresql", "mysql", "mariadb"],
    verbatim: &["params"],
    url_files: &["sslrootcert", "ssl-ca", "ssl_ca", "sslca"],
    varying: Some("params"),
    fixed: &[("query", "write `$1` (PostgreSQL) or `?` (MySQL), and give the values in `params`")],
    ..Spec::USUAL
};
