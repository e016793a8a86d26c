//! The queries for each kind of database. Those of both kinds return the same columns.

use hyperscale_metrics::StatementCost;
use serde::Deserialize;

/// The queries for one kind of database, and the advice for when it refuses them.
#[derive(Debug)]
pub(super) struct Dialect {
    pub(super) software: &'static str,
    pub(super) is_postgres: bool,
    /// Returns one [`Sessions`].
    pub(super) sessions: &'static str,
    /// Returns [`Activity`]s. Like the next two, it covers the current database, or all without one.
    pub(super) activity: &'static str,
    /// Returns [`Holder`]s.
    pub(super) holders: &'static str,
    /// Returns [`Totals`].
    pub(super) totals: &'static str,
    /// Returns [`Text`]s, once `IDS` is replaced by a list.
    texts: &'static str,
    pub(super) totals_advice: &'static str,
    pub(super) privilege_advice: &'static str,
}

#[derive(Debug, Deserialize)]
pub(super) struct Sessions {
    /// Those of all databases, because they share the limit.
    pub(super) open: f64,
    pub(super) allowed: f64,
    /// The sessions of the current database whose statements the user may not see.
    pub(super) hidden: f64,
    /// Zero if the server is configured to collect no statistics.
    pub(super) has_statistics: f64,
    /// The open prepared statements of MariaDB, which keeps no statistics of them.
    #[serde(default)]
    pub(super) uncounted: f64,
}

/// The sessions that are in use, and have the same state and text.
#[derive(Debug, Deserialize)]
pub(super) struct Activity {
    pub(super) state: State,
    /// Their statement, as the client has sent it, with its literals. It may be cut off.
    pub(super) text: Option<String>,
    pub(super) sessions: f64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum State {
    Running,
    /// It waits for a lock.
    Waiting,
    /// It waits for its client, within a transaction.
    Idle,
}

/// A session that others wait for, and that waits for no lock itself.
#[derive(Debug, Deserialize)]
pub(super) struct Holder {
    pub(super) state: State,
    /// Its latest statement, which need not be the one that has taken the lock.
    pub(super) text: Option<String>,
}

/// The cost of a statement since the server began to count.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(super) struct Totals {
    pub(super) id: String,
    pub(super) calls: f64,
    pub(super) seconds: f64,
    pub(super) returned: f64,
    pub(super) examined: f64,
    pub(super) pages: f64,
}

impl Totals {
    pub(super) fn cost(&self) -> StatementCost {
        StatementCost {
            calls: self.calls,
            seconds: self.seconds,
            rows: self.returned,
            rows_read: self.examined,
            pages_read: self.pages,
            ..StatementCost::default()
        }
    }
}

#[derive(Debug, Deserialize)]
pub(super) struct Text {
    pub(super) id: String,
    pub(super) text: Option<String>,
}

impl Dialect {
    pub(super) fn of(url: &str) -> Option<&'static Self> {
        match url.split_once("://")?.0 {
            "postgres" | "postgresql" => Some(&POSTGRES),
            "mysql" | "mariadb" => Some(&MYSQL),
            _ => None,
        }
    }

    /// The query for the texts of some statements.
    pub(super) fn texts_query(&self, ids: &[String]) -> String {
        // The IDs come from the server, and are numbers or digests.
        let is_plain = |id: &&String| id.chars().all(|c| c.is_ascii_alphanumeric() || c == '-');
        let quoted: Vec<String> =
            ids.iter().filter(is_plain).map(|id| format!(",'{id}'")).collect();
        self.texts.replace("IDS", &format!("''{}", quoted.concat()))
    }
}

/// It needs PostgreSQL 13. With the argument `false`, the server does not read the file of all texts.
const POSTGRES: Dialect = Dialect {
    software: "PostgreSQL",
    is_postgres: true,
    sessions: "SELECT count(*) FILTER (WHERE usesysid IS NOT NULL AND datid IS NOT NULL) AS open, \
        current_setting('max_connections')::int AS allowed, \
        count(*) FILTER (WHERE state IS NULL AND backend_type IS NULL \
        AND datid = (SELECT oid FROM pg_database WHERE datname = current_database())) AS hidden, \
        1 AS has_statistics FROM pg_stat_get_activity(NULL)",
    activity: "SELECT CASE WHEN wait_event_type = 'Lock' THEN 'waiting' WHEN state = 'active' THEN 'running' \
        ELSE 'idle' END AS state, query AS text, count(*) AS sessions \
        FROM pg_stat_activity WHERE datname = current_database() AND backend_type = 'client backend' \
        AND state <> 'idle' AND pid <> pg_backend_pid() GROUP BY 1, 2",
    // Each call of `pg_blocking_pids` briefly stops all locking, so it gets only the oldest waiters.
    holders: "SELECT CASE WHEN state = 'active' THEN 'running' ELSE 'idle' END AS state, query AS text \
        FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type IS DISTINCT FROM 'Lock' \
        AND pid IN (SELECT unnest(pg_blocking_pids(pid)) FROM (SELECT pid FROM pg_stat_activity \
        WHERE datname = current_database() AND wait_event_type = 'Lock' ORDER BY query_start LIMIT 8) AS oldest)",
    totals: "SELECT queryid::text AS id, sum(calls)::float8 AS calls, sum(total_exec_time) / 1000 AS seconds, \
        sum(rows)::float8 AS returned, sum(shared_blks_hit + shared_blks_read)::float8 AS pages \
        FROM pg_stat_statements(false) WHERE queryid IS NOT NULL \
        AND dbid = (SELECT oid FROM pg_database WHERE datname = current_database()) GROUP BY queryid",
    texts: "SELECT queryid::text AS id, query AS text FROM pg_stat_statements WHERE queryid::text IN (IDS)",
    totals_advice: "to see its statements, add `pg_stat_statements` to `shared_preload_libraries`, and run \
        `CREATE EXTENSION pg_stat_statements` in this database",
    privilege_advice: "to see the statements of other users, grant the role `pg_read_all_stats` to this user",
};

/// Its timers count picoseconds. Only MariaDB reads a comment that begins with `M!`, and only MySQL one
/// that begins with `!` and one of these versions.
const MYSQL: Dialect = Dialect {
    software: "MySQL or MariaDB",
    is_postgres: false,
    sessions: "SELECT VARIABLE_VALUE + 0 AS `open`, @@max_connections AS allowed, 0 AS hidden, \
        @@performance_schema + 0 AS has_statistics /*M! , (SELECT VARIABLE_VALUE + 0 \
        FROM information_schema.GLOBAL_STATUS WHERE VARIABLE_NAME = 'PREPARED_STMT_COUNT') AS uncounted */ \
        FROM /*M! information_schema.GLOBAL_STATUS */ /*!50700 performance_schema.global_status */ \
        WHERE VARIABLE_NAME = 'Threads_connected'",
    activity: "SELECT INFO AS text, 1 AS sessions, \
        CASE WHEN trx_state = 'LOCK WAIT' OR STATE LIKE 'Waiting for%lock' OR STATE = 'User lock' THEN 'waiting' \
        WHEN COMMAND = 'Sleep' THEN 'idle' ELSE 'running' END AS state FROM information_schema.PROCESSLIST \
        LEFT JOIN information_schema.INNODB_TRX ON trx_mysql_thread_id = ID \
        WHERE (DB = DATABASE() OR DATABASE() IS NULL) AND ID <> CONNECTION_ID() \
        AND (COMMAND IN ('Query', 'Execute') OR trx_id IS NOT NULL)",
    holders: "SELECT IF(PROCESSLIST_COMMAND = 'Sleep', 'idle', 'running') AS state, COALESCE(PROCESSLIST_INFO, \
        (SELECT SQL_TEXT FROM performance_schema.events_statements_current AS latest \
        WHERE latest.THREAD_ID = threads.THREAD_ID LIMIT 1)) AS text FROM performance_schema.threads \
        WHERE (PROCESSLIST_DB = DATABASE() OR DATABASE() IS NULL) \
        AND COALESCE(PROCESSLIST_STATE, '') NOT LIKE 'Waiting for%lock' \
        AND (PROCESSLIST_ID IN (SELECT trx_mysql_thread_id FROM information_schema.INNODB_TRX \
        WHERE trx_state <> 'LOCK WAIT' AND trx_id IN (SELECT \
        /*M! blocking_trx_id FROM information_schema.INNODB_LOCK_WAITS */ \
        /*!80000 BLOCKING_ENGINE_TRANSACTION_ID FROM performance_schema.data_lock_waits */)) \
        OR THREAD_ID IN (SELECT held.OWNER_THREAD_ID FROM performance_schema.metadata_locks AS held \
        JOIN performance_schema.metadata_locks AS wanted USING (OBJECT_SCHEMA, OBJECT_NAME) \
        WHERE held.LOCK_STATUS = 'GRANTED' AND wanted.LOCK_STATUS = 'PENDING'))",
    totals: "SELECT DIGEST AS id, SUM(COUNT_STAR) + 0e0 AS calls, SUM(SUM_TIMER_WAIT) / 1e12 AS seconds, \
        SUM(SUM_ROWS_SENT + SUM_ROWS_AFFECTED) + 0e0 AS returned, SUM(SUM_ROWS_EXAMINED) + 0e0 AS examined \
        FROM performance_schema.events_statements_summary_by_digest \
        WHERE DIGEST IS NOT NULL AND (SCHEMA_NAME = DATABASE() OR DATABASE() IS NULL) GROUP BY DIGEST",
    texts: "SELECT DIGEST AS id, DIGEST_TEXT AS text \
        FROM performance_schema.events_statements_summary_by_digest WHERE DIGEST IN (IDS)",
    totals_advice: "to see its statements, start the server with `performance_schema=ON`, and grant `SELECT` \
        on `performance_schema.*` to this user",
    privilege_advice: "to see its lock waits, grant `PROCESS` to this user",
};
