//! The SQL statements for PostgreSQL and MySQL. Each `insert` takes a JSON array of rows.

/// The SQL statements for one database system.
pub(super) struct Dialect {
    /// Makes each statement commit, if the server can have another default.
    pub(super) enable_autocommit: Option<&'static str>,
    /// Creates the step and load tables unless they exist.
    pub(super) create: [&'static str; 2],
    /// Upserts rows into those tables. Each statement picks its kind of rows from the array.
    pub(super) insert: [&'static str; 2],
    pub(super) tags: Table,
    pub(super) checks: Table,
    pub(super) metrics: Table,
}

/// A table that is created only if a test has rows for it.
pub(super) struct Table {
    pub(super) create: &'static str,
    pub(super) insert: &'static str,
}

pub(super) static POSTGRES_SQL: Dialect = Dialect {
    enable_autocommit: None,
    create: [
        "CREATE TABLE IF NOT EXISTS hyperscale_steps (
           at timestamptz, run text, test text, step text, datacenter text,
           requests bigint NOT NULL, failed bigint NOT NULL, failures jsonb NOT NULL,
           p50_ms float8, p95_ms float8, p99_ms float8, max_ms float8, labels jsonb NOT NULL,
           PRIMARY KEY (run, at, step, datacenter))",
        "CREATE TABLE IF NOT EXISTS hyperscale_load (
           at timestamptz, run text, test text, datacenter text,
           vus integer NOT NULL, busy_share float8, lag_ms float8, labels jsonb NOT NULL,
           PRIMARY KEY (run, at, datacenter))",
    ],
    // A second may occur twice because of late data: the row with the larger count is newer.
    insert: [
        "INSERT INTO hyperscale_steps (at, run, test, step, datacenter, requests, failed, failures,
           p50_ms, p95_ms, p99_ms, max_ms, labels)
         SELECT DISTINCT ON (run, at, step, datacenter)
           to_timestamp(at / 1000.0), run, test, step, datacenter, requests, failed, failures,
           p50_ms, p95_ms, p99_ms, max_ms, labels
         FROM jsonb_to_recordset($1::jsonb) AS r (at bigint, run text, test text, step text,
           datacenter text, requests bigint, failed bigint, failures jsonb, p50_ms float8,
           p95_ms float8, p99_ms float8, max_ms float8, labels jsonb)
         WHERE step IS NOT NULL
         ORDER BY run, at, step, datacenter, requests DESC
         ON CONFLICT (run, at, step, datacenter) DO UPDATE SET
           requests = excluded.requests, failed = excluded.failed, failures = excluded.failures,
           p50_ms = excluded.p50_ms, p95_ms = excluded.p95_ms, p99_ms = excluded.p99_ms,
           max_ms = excluded.max_ms",
        "INSERT INTO hyperscale_load (at, run, test, datacenter, vus, busy_share, lag_ms, labels)
         SELECT DISTINCT ON (run, at, datacenter)
           to_timestamp(at / 1000.0), run, test, datacenter, vus, busy_share, lag_ms, labels
         FROM jsonb_to_recordset($1::jsonb) AS r (at bigint, run text, test text, datacenter text,
           vus integer, busy_share float8, lag_ms float8, labels jsonb)
         WHERE vus IS NOT NULL
         ON CONFLICT (run, at, datacenter) DO UPDATE SET
           vus = excluded.vus, busy_share = excluded.busy_share, lag_ms = excluded.lag_ms",
    ],
    tags: Table {
        create: "CREATE TABLE IF NOT EXISTS hyperscale_tags (
           run text, step text, name text, value text NOT NULL, PRIMARY KEY (run, step, name))",
        insert: "INSERT INTO hyperscale_tags (run, step, name, value)
         SELECT run, step, name, value
         FROM jsonb_to_recordset($1::jsonb) AS r (run text, step text, name text, value text)
         ON CONFLICT DO NOTHING",
    },
    checks: Table {
        create: "CREATE TABLE IF NOT EXISTS hyperscale_checks (
           at timestamptz, run text, test text, step text, datacenter text, name text,
           passed bigint NOT NULL, failed bigint NOT NULL,
           PRIMARY KEY (run, at, step, datacenter, name))",
        insert: "INSERT INTO hyperscale_checks (at, run, test, step, datacenter, name, passed, failed)
         SELECT to_timestamp(at / 1000.0), run, test, step, datacenter, name, passed, failed
         FROM jsonb_to_recordset($1::jsonb) AS r (at bigint, run text, test text, step text,
           datacenter text, name text, passed bigint, failed bigint)
         ON CONFLICT (run, at, step, datacenter, name) DO UPDATE SET
           passed = excluded.passed, failed = excluded.failed",
    },
    metrics: Table {
        create: "CREATE TABLE IF NOT EXISTS hyperscale_metrics (
           at timestamptz, run text, test text, metric text, series text, tags jsonb NOT NULL,
           kind text, unit text, count float8, sum float8, last float8, min float8, p50 float8,
           p95 float8, p99 float8, max float8, labels jsonb NOT NULL, PRIMARY KEY (run, at, series))",
        insert: "INSERT INTO hyperscale_metrics (at, run, test, metric, series, tags, kind, unit,
           count, sum, last, min, p50, p95, p99, max, labels)
         SELECT to_timestamp(at / 1000.0), run, test, metric,
           encode(sha256(convert_to(metric || tags::text, 'UTF8')), 'hex'), tags, kind,
           unit, count, sum, last, min, p50, p95, p99, max, labels
         FROM jsonb_to_recordset($1::jsonb) AS r (at bigint, run text, test text, metric text,
           tags jsonb, kind text, unit text, count float8, sum float8, last float8, min float8,
           p50 float8, p95 float8, p99 float8, max float8, labels jsonb)
         ON CONFLICT (run, at, series) DO UPDATE SET
           count = excluded.count, sum = excluded.sum, last = excluded.last, min = excluded.min,
           p50 = excluded.p50, p95 = excluded.p95, p99 = excluded.p99, max = excluded.max",
    },
};

pub(super) static MYSQL_SQL: Dialect = Dialect {
    enable_autocommit: Some("SET autocommit = 1"),
    create: [
        "CREATE TABLE IF NOT EXISTS hyperscale_steps (
           at timestamp(3) NOT NULL, run varchar(40), test text, step varchar(500),
           datacenter varchar(100), requests bigint NOT NULL, failed bigint NOT NULL,
           failures json NOT NULL, p50_ms double, p95_ms double, p99_ms double, max_ms double,
           labels json NOT NULL, PRIMARY KEY (run, at, step, datacenter))
           CHARACTER SET utf8mb4 COLLATE utf8mb4_bin",
        "CREATE TABLE IF NOT EXISTS hyperscale_load (
           at timestamp(3) NOT NULL, run varchar(40), test text, datacenter varchar(100),
           vus integer NOT NULL, busy_share double, lag_ms double, labels json NOT NULL,
           PRIMARY KEY (run, at, datacenter)) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin",
    ],
    insert: [
        "INSERT INTO hyperscale_steps (at, run, test, step, datacenter, requests, failed, failures,
           p50_ms, p95_ms, p99_ms, max_ms, labels)
         SELECT FROM_UNIXTIME(at / 1000), run, test, step, datacenter, requests, failed, failures,
           p50_ms, p95_ms, p99_ms, max_ms, labels
         FROM JSON_TABLE(?, '$[*]' COLUMNS (at bigint PATH '$.at', run varchar(40) PATH '$.run',
           test text PATH '$.test', step varchar(500) PATH '$.step',
           datacenter varchar(100) PATH '$.datacenter', requests bigint PATH '$.requests',
           failed bigint PATH '$.failed', failures json PATH '$.failures',
           p50_ms double PATH '$.p50_ms', p95_ms double PATH '$.p95_ms',
           p99_ms double PATH '$.p99_ms', max_ms double PATH '$.max_ms',
           labels json PATH '$.labels')) AS r
         WHERE step IS NOT NULL
         ON DUPLICATE KEY UPDATE
           requests = r.requests, failed = r.failed, failures = r.failures, p50_ms = r.p50_ms,
           p95_ms = r.p95_ms, p99_ms = r.p99_ms, max_ms = r.max_ms",
        "INSERT INTO hyperscale_load (at, run, test, datacenter, vus, busy_share, lag_ms, labels)
         SELECT FROM_UNIXTIME(at / 1000), run, test, datacenter, vus, busy_share, lag_ms, labels
         FROM JSON_TABLE(?, '$[*]' COLUMNS (at bigint PATH '$.at', run varchar(40) PATH '$.run',
           test text PATH '$.test', datacenter varchar(100) PATH '$.datacenter',
           vus integer PATH '$.vus', busy_share double PATH '$.busy_share',
           lag_ms double PATH '$.lag_ms', labels json PATH '$.labels')) AS r
         WHERE vus IS NOT NULL
         ON DUPLICATE KEY UPDATE vus = r.vus, busy_share = r.busy_share, lag_ms = r.lag_ms",
    ],
    // Keys are limited to 768 characters, so names that can be long are hashed.
    tags: Table {
        create: "CREATE TABLE IF NOT EXISTS hyperscale_tags (
           run varchar(40), step varchar(500), name varchar(200), value text NOT NULL,
           PRIMARY KEY (run, step, name)) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin",
        insert: "INSERT INTO hyperscale_tags (run, step, name, value)
         SELECT run, step, name, value
         FROM JSON_TABLE(?, '$[*]' COLUMNS (run varchar(40) PATH '$.run',
           step varchar(500) PATH '$.step', name varchar(200) PATH '$.name',
           value text PATH '$.value')) AS r
         ON DUPLICATE KEY UPDATE value = r.value",
    },
    checks: Table {
        create: "CREATE TABLE IF NOT EXISTS hyperscale_checks (
           at timestamp(3) NOT NULL, run varchar(40), test text, step varchar(500),
           datacenter varchar(100), name text, name_hash char(64), passed bigint NOT NULL,
           failed bigint NOT NULL, PRIMARY KEY (run, at, step, datacenter, name_hash))
           CHARACTER SET utf8mb4 COLLATE utf8mb4_bin",
        insert: "INSERT INTO hyperscale_checks (at, run, test, step, datacenter, name, name_hash,
           passed, failed)
         SELECT FROM_UNIXTIME(at / 1000), run, test, step, datacenter, name, SHA2(name, 256),
           passed, failed
         FROM JSON_TABLE(?, '$[*]' COLUMNS (at bigint PATH '$.at', run varchar(40) PATH '$.run',
           test text PATH '$.test', step varchar(500) PATH '$.step',
           datacenter varchar(100) PATH '$.datacenter', name text PATH '$.name',
           passed bigint PATH '$.passed', failed bigint PATH '$.failed')) AS r
         ON DUPLICATE KEY UPDATE passed = r.passed, failed = r.failed",
    },
    metrics: Table {
        create: "CREATE TABLE IF NOT EXISTS hyperscale_metrics (
           at timestamp(3) NOT NULL, run varchar(40), test text, metric text, series char(64),
           tags json NOT NULL, kind text, unit text, count double, sum double, last double,
           min double, p50 double, p95 double, p99 double, max double, labels json NOT NULL,
           PRIMARY KEY (run, at, series)) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin",
        insert: "INSERT INTO hyperscale_metrics (at, run, test, metric, series, tags, kind, unit,
           count, sum, last, min, p50, p95, p99, max, labels)
         SELECT FROM_UNIXTIME(at / 1000), run, test, metric, SHA2(JSON_ARRAY(metric, tags), 256),
           tags, kind, unit, count, sum, last, min, p50, p95, p99, max, labels
         FROM JSON_TABLE(?, '$[*]' COLUMNS (at bigint PATH '$.at', run varchar(40) PATH '$.run',
           test text PATH '$.test', metric text PATH '$.metric', tags json PATH '$.tags',
           kind text PATH '$.kind', unit text PATH '$.unit', count double PATH '$.count',
           sum double PATH '$.sum', last double PATH '$.last', min double PATH '$.min',
           p50 double PATH '$.p50', p95 double PATH '$.p95', p99 double PATH '$.p99',
           max double PATH '$.max', labels json PATH '$.labels')) AS r
         ON DUPLICATE KEY UPDATE count = r.count, sum = r.sum, last = r.last, min = r.min,
           p50 = r.p50, p95 = r.p95, p99 = r.p99, max = r.max",
    },
};
