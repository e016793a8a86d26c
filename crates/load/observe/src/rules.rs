//! The table of rules that derive [`Measure`]s from the metrics of common exporters.
//!
//! A rule applies if the endpoint has all its metrics. Of several rules for one measure, the first
//! that applies is used.

use hyperscale_metrics::{Measure, ObservedServer};

/// A program or library that publishes metrics.
#[derive(Debug)]
pub(crate) struct Exporter {
    /// Its name in the reference.
    #[cfg_attr(not(test), expect(dead_code, reason = "a test compares the reference with it"))]
    pub(crate) name: &'static str,
    /// What it observes, as reports call it. `None` for a library that any program may use.
    pub(crate) software: Option<&'static str>,
    /// An endpoint has this exporter if it has any of these metrics. Without any, every endpoint may.
    /// A marker that ends in `_up` is 0 while the exporter cannot reach its server.
    pub(crate) markers: &'static [&'static str],
    /// Whether it is a process of its own. The metrics of that process then say nothing about the target.
    pub(crate) is_agent: bool,
    /// The measures that it provides.
    pub(crate) rules: &'static [Rule],
}

/// Computes a measure as `value * factor / divisor`, each of which is a sum of terms, or 1 if empty.
#[derive(Debug)]
pub(crate) struct Rule {
    /// The result.
    pub(crate) measure: Measure,
    /// The amount in use.
    pub(crate) value: &'static [Term],
    /// Usually the limit.
    pub(crate) divisor: &'static [Term],
    /// The divisor of a limit that is itself a ratio.
    pub(crate) factor: &'static [Term],
    /// What gets a series of its own.
    pub(crate) part: Part,
    /// Whether its limit is the time of one thread, so that a sum over processes means nothing.
    pub(crate) needs_one_process: bool,
}

/// The sum of the series of a metric.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Term {
    /// The name of the metric.
    pub(crate) metric: &'static str,
    /// Whether the increase per second counts, instead of the value.
    pub(crate) is_rate: bool,
    /// A label, and the patterns that its value must match.
    pub(crate) filter: Option<(&'static str, &'static [&'static str])>,
    /// The sum is multiplied by it.
    pub(crate) weight: f64,
}

/// How the series of a rule's metrics are grouped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Part {
    /// The measure describes the whole server.
    Whole,
    /// There is a series for each value of this label.
    Label(&'static str),
    /// There is a series for each container of Docker or Kubernetes.
    Container,
    /// There is a series for each database of PgBouncer.
    PooledDatabase,
}

impl Rule {
    /// All of its terms.
    pub(crate) fn terms(&self) -> impl Iterator<Item = &'static Term> + use<> {
        self.value.iter().chain(self.divisor).chain(self.factor)
    }

    const fn over(self, divisor: &'static [Term]) -> Self {
        Self { divisor, ..self }
    }

    const fn times(self, factor: &'static [Term]) -> Self {
        Self { factor, ..self }
    }

    const fn per(self, label: &'static str) -> Self {
        Self { part: Part::Label(label), ..self }
    }

    const fn per_container(self) -> Self {
        Self { part: Part::Container, ..self }
    }

    const fn per_pooled_database(self) -> Self {
        Self { part: Part::PooledDatabase, ..self }
    }

    const fn of_one_process(self) -> Self {
        Self { needs_one_process: true, ..self }
    }
}

impl Term {
    const fn only(self, label: &'static str, patterns: &'static [&'static str]) -> Self {
        Self { filter: Some((label, patterns)), ..self }
    }

    const fn times(self, weight: f64) -> Self {
        Self { weight, ..self }
    }
}

const fn rule(measure: Measure, value: &'static [Term]) -> Rule {
    Rule { measure, value, divisor: &[], factor: &[], part: Part::Whole, needs_one_process: false }
}

const fn gauge(metric: &'static str) -> Term {
    Term { metric, is_rate: false, filter: None, weight: 1.0 }
}

const fn rate(metric: &'static str) -> Term {
    Term { is_rate: true, ..gauge(metric) }
}

/// All exporters. The first that an endpoint has names its software.
pub(crate) const EXPORTERS: &[Exporter] = &[
    NODE, CADVISOR, POSTGRES, PGBOUNCER, MYSQL, REDIS, NGINX, PHP_FPM, GUNICORN, JVM, HIKARI,
    NODE_JS, PUMA, PYTHON, GO, PROCESS, HTTP,
];

const NODE_CPU: Term = rate("node_cpu_seconds_total");
const NODE_BUSY: &[Term] = &[NODE_CPU.only("mode", &["!idle", "!iowait"])];
const NODE_MEMORY: &[Term] =
    &[gauge("node_memory_MemTotal_bytes"), gauge("node_memory_MemAvailable_bytes").times(-1.0)];
const DISKS: &[&str] = &["!loop*", "!ram*", "!zram*", "!sr*"];
/// Virtual interfaces repeat the traffic of physical ones.
const INTERFACES: &[&str] = &["!lo", "!veth*", "!docker*", "!br-*", "!cali*", "!lxc*", "!ifb*"];
const NODE_SENT: Term = rate("node_network_transmit_bytes_total").only("device", INTERFACES);

const NODE: Exporter = Exporter {
    name: "node_exporter",
    software: Some(ObservedServer::HOST),
    markers: &["node_cpu_seconds_total", "node_memory_MemTotal_bytes"],
    is_agent: true,
    rules: &[
        rule(Measure::Cpu, NODE_BUSY).over(&[NODE_CPU]),
        rule(Measure::CpuCores, NODE_BUSY),
        rule(Measure::Memory, NODE_MEMORY),
        rule(Measure::MemoryUsage, NODE_MEMORY).over(&[gauge("node_memory_MemTotal_bytes")]),
        rule(Measure::Disk, &[rate("node_disk_io_time_seconds_total").only("device", DISKS)])
            .per("device"),
        rule(
            Measure::Network,
            &[NODE_SENT, rate("node_network_receive_bytes_total").only("device", INTERFACES)],
        ),
        rule(Measure::NetworkUsage, &[NODE_SENT])
            .over(&[gauge("node_network_speed_bytes")])
            .per("device"),
    ],
};

/// Older releases have a series for each core, and newer ones only one for `cpu="total"`.
const CONTAINER_CPU: &[Term] = &[rate("container_cpu_usage_seconds_total")];
const CONTAINER_MEMORY: &[Term] = &[gauge("container_memory_working_set_bytes")];
/// kube-prometheus-stack drops cAdvisor's own metrics of limits, and has this one of kube-state-metrics.
pub(crate) const POD_LIMITS: &str = "kube_pod_container_resource_limits";

const CADVISOR: Exporter = Exporter {
    name: "cAdvisor, with or without kube-state-metrics",
    software: Some("containers"),
    markers: &["container_cpu_usage_seconds_total", "container_memory_working_set_bytes"],
    is_agent: true,
    rules: &[
        rule(Measure::Cpu, CONTAINER_CPU)
            .over(&[gauge("container_spec_cpu_quota")])
            .times(&[gauge("container_spec_cpu_period")])
            .per_container(),
        rule(Measure::Cpu, CONTAINER_CPU)
            .over(&[gauge(POD_LIMITS).only("resource", &["cpu"])])
            .per_container(),
        rule(Measure::CpuCores, CONTAINER_CPU).per_container(),
        rule(Measure::CpuThrottled, &[rate("container_cpu_cfs_throttled_periods_total")])
            .over(&[rate("container_cpu_cfs_periods_total")])
            .per_container(),
        rule(Measure::Memory, CONTAINER_MEMORY).per_container(),
        rule(Measure::MemoryUsage, CONTAINER_MEMORY)
            .over(&[gauge("container_spec_memory_limit_bytes")])
            .per_container(),
        rule(Measure::MemoryUsage, CONTAINER_MEMORY)
            .over(&[gauge(POD_LIMITS).only("resource", &["memory"])])
            .per_container(),
    ],
};

const POSTGRES_SESSIONS: &[Term] = &[gauge("pg_stat_database_numbackends")];

const POSTGRES: Exporter = Exporter {
    name: "postgres_exporter",
    software: Some("PostgreSQL"),
    markers: &["pg_up"],
    is_agent: true,
    rules: &[
        rule(Measure::Connections, POSTGRES_SESSIONS),
        rule(Measure::ConnectionsUsage, POSTGRES_SESSIONS)
            .over(&[gauge("pg_settings_max_connections")]),
        rule(
            Measure::LockWaits,
            &[gauge("pg_stat_activity_count").only("wait_event_type", &["Lock"])],
        ),
    ],
};

const POOLED_ACTIVE: &[Term] = &[gauge("pgbouncer_pools_server_active_connections")];

const PGBOUNCER: Exporter = Exporter {
    name: "pgbouncer_exporter, and prometheus-pgbouncer-exporter",
    software: Some("PgBouncer"),
    markers: &["pgbouncer_up"],
    is_agent: true,
    rules: &[
        rule(Measure::Pool, POOLED_ACTIVE)
            .over(&[gauge("pgbouncer_databases_pool_size")])
            .per_pooled_database(),
        rule(Measure::Pool, POOLED_ACTIVE)
            .over(&[gauge("pgbouncer_databases_database_pool_size")])
            .per_pooled_database(),
        rule(Measure::PoolWaiting, &[gauge("pgbouncer_pools_client_waiting_connections")])
            .per_pooled_database(),
    ],
};

const MYSQL_SESSIONS: &[Term] = &[gauge("mysql_global_status_threads_connected")];

const MYSQL: Exporter = Exporter {
    name: "mysqld_exporter",
    software: Some("MySQL or MariaDB"),
    markers: &["mysql_up"],
    is_agent: true,
    rules: &[
        rule(Measure::Connections, MYSQL_SESSIONS),
        rule(Measure::ConnectionsUsage, MYSQL_SESSIONS)
            .over(&[gauge("mysql_global_variables_max_connections")]),
        rule(
            Measure::ConnectionsRefused,
            &[rate("mysql_global_status_connection_errors_total")
                .only("error", &["max_connections"])],
        ),
        // The milliseconds of waiting per second give the mean number of waiting sessions.
        rule(Measure::LockWaits, &[rate("mysql_global_status_innodb_row_lock_time").times(1e-3)]),
    ],
};

const REDIS_CPU: &[Term] =
    &[rate("redis_cpu_user_seconds_total"), rate("redis_cpu_sys_seconds_total")];
const REDIS_MEMORY: &[Term] = &[gauge("redis_memory_used_bytes")];
const REDIS_CLIENTS: &[Term] = &[gauge("redis_connected_clients")];

const REDIS: Exporter = Exporter {
    name: "redis_exporter",
    software: Some("Redis"),
    markers: &["redis_up"],
    is_agent: true,
    rules: &[
        rule(Measure::Cpu, REDIS_CPU),
        rule(Measure::CpuCores, REDIS_CPU),
        rule(Measure::Memory, REDIS_MEMORY),
        rule(Measure::MemoryUsage, REDIS_MEMORY).over(&[gauge("redis_memory_max_bytes")]),
        rule(Measure::Connections, REDIS_CLIENTS),
        rule(Measure::ConnectionsUsage, REDIS_CLIENTS).over(&[gauge("redis_config_maxclients")]),
        rule(Measure::ConnectionsRefused, &[rate("redis_rejected_connections_total")]),
    ],
};

const NGINX: Exporter = Exporter {
    name: "nginx-prometheus-exporter",
    software: Some("nginx"),
    markers: &["nginx_up"],
    is_agent: true,
    rules: &[
        rule(Measure::Connections, &[gauge("nginx_connections_active")]),
        rule(
            Measure::ConnectionsRefused,
            &[rate("nginx_connections_accepted"), rate("nginx_connections_handled").times(-1.0)],
        ),
    ],
};

/// PHP-FPM does not publish its limit. It starts further workers until it has reached that limit.
const PHP_FPM: Exporter = Exporter {
    name: "PHP-FPM's status page with `?openmetrics`",
    software: Some("PHP-FPM"),
    markers: &["phpfpm_up"],
    is_agent: true,
    rules: &[rule(Measure::Workers, &[gauge("phpfpm_active_processes")])
        .over(&[gauge("phpfpm_total_processes")])
        .per("pool")],
};

const PUMA: Exporter = Exporter {
    name: "puma-metrics, and Yabeda's plug-in for Puma",
    software: Some("Puma"),
    markers: &["puma_max_threads"],
    is_agent: false,
    rules: &[rule(
        Measure::Workers,
        &[gauge("puma_max_threads"), gauge("puma_pool_capacity").times(-1.0)],
    )
    .over(&[gauge("puma_max_threads")])],
};

const OLD_GENERATION: &[&str] = &["*Old*", "*Tenured*"];
/// These collectors count the time for which they run beside the application.
const PAUSING_COLLECTORS: &[&str] = &["!*Concurrent*", "!*Cycles*"];

const JVM: Exporter = Exporter {
    name: "Micrometer, OpenTelemetry, and Prometheus's Java client",
    software: Some("JVM"),
    markers: &["jvm_memory_used_bytes", "jvm_memory_bytes_used"],
    is_agent: false,
    rules: &[
        rule(Measure::Cpu, &[gauge("process_cpu_usage")]),
        rule(Measure::Cpu, &[gauge("jvm_cpu_recent_utilization_ratio")]),
        rule(Measure::Heap, &[gauge("jvm_memory_used_bytes").only("area", &["heap"])]),
        rule(Measure::Heap, &[gauge("jvm_memory_used_bytes").only("jvm_memory_type", &["heap"])]),
        rule(Measure::Heap, &[gauge("jvm_memory_bytes_used").only("area", &["heap"])]),
        rule(Measure::OldHeap, &[gauge("jvm_memory_used_bytes").only("id", OLD_GENERATION)]),
        rule(
            Measure::OldHeap,
            &[gauge("jvm_memory_used_bytes").only("jvm_memory_pool_name", OLD_GENERATION)],
        ),
        rule(Measure::OldHeap, &[gauge("jvm_memory_pool_used_bytes").only("pool", OLD_GENERATION)]),
        rule(Measure::OldHeap, &[gauge("jvm_memory_pool_bytes_used").only("pool", OLD_GENERATION)]),
        rule(Measure::Gc, &[rate("jvm_gc_pause_seconds_sum")]),
        rule(Measure::Gc, &[rate("jvm_gc_collection_seconds_sum").only("gc", PAUSING_COLLECTORS)]),
        rule(
            Measure::Gc,
            &[rate("jvm_gc_duration_seconds_sum").only("jvm_gc_name", PAUSING_COLLECTORS)],
        ),
        rule(Measure::Workers, &[gauge("tomcat_threads_busy_threads")])
            .over(&[gauge("tomcat_threads_config_max_threads")])
            .per("name"),
        rule(Measure::Workers, &[gauge("jetty_threads_busy")])
            .over(&[gauge("jetty_threads_config_max")]),
        rule(Measure::Files, &[gauge("process_files_open_files")])
            .over(&[gauge("process_files_max_files")]),
    ],
};

const HIKARI: Exporter = Exporter {
    name: "HikariCP",
    software: Some("JVM"),
    markers: &["hikaricp_connections_active", "hikaricp_active_connections"],
    is_agent: false,
    rules: &[
        rule(Measure::Pool, &[gauge("hikaricp_connections_active")])
            .over(&[gauge("hikaricp_connections_max")])
            .per("pool"),
        rule(Measure::Pool, &[gauge("hikaricp_active_connections")])
            .over(&[gauge("hikaricp_max_connections")])
            .per("pool"),
        rule(Measure::PoolWaiting, &[gauge("hikaricp_connections_pending")]).per("pool"),
        rule(Measure::PoolWaiting, &[gauge("hikaricp_pending_threads")]).per("pool"),
    ],
};

const PROCESS_CPU: &[Term] = &[rate("process_cpu_seconds_total")];

const NODE_JS: Exporter = Exporter {
    name: "prom-client",
    software: Some("Node.js"),
    markers: &["nodejs_eventloop_lag_seconds"],
    is_agent: false,
    rules: &[
        rule(Measure::Cpu, PROCESS_CPU).of_one_process(),
        rule(Measure::Heap, &[gauge("nodejs_heap_size_used_bytes")]),
        rule(Measure::Gc, &[rate("nodejs_gc_duration_seconds_sum")]).of_one_process(),
        // The metric without `max` times only the turn after a scrape.
        rule(Measure::EventLoopLag, &[gauge("nodejs_eventloop_lag_max_seconds")]),
    ],
};

const PYTHON: Exporter = Exporter {
    name: "Prometheus's Python client",
    software: Some("Python"),
    markers: &["python_info"],
    is_agent: false,
    rules: &[rule(Measure::Cpu, PROCESS_CPU)],
};

const GO: Exporter = Exporter {
    name: "Prometheus's Go client",
    software: Some("Go"),
    markers: &["go_memstats_heap_inuse_bytes"],
    is_agent: false,
    rules: &[
        rule(Measure::Cpu, PROCESS_CPU).over(&[gauge("go_sched_gomaxprocs_threads")]),
        rule(Measure::Heap, &[gauge("go_memstats_heap_inuse_bytes")]),
        rule(Measure::Gc, &[rate("go_gc_duration_seconds_sum")]),
        rule(Measure::Pool, &[gauge("go_sql_in_use_connections")])
            .over(&[gauge("go_sql_max_open_connections")])
            .per("db_name"),
        rule(Measure::PoolWaiting, &[rate("go_sql_wait_duration_seconds_total")]).per("db_name"),
    ],
};

const PROCESS: Exporter = Exporter {
    name: "Any client library",
    software: None,
    markers: &[],
    is_agent: false,
    rules: &[
        rule(Measure::CpuCores, PROCESS_CPU),
        rule(Measure::Memory, &[gauge("process_resident_memory_bytes")]),
        rule(Measure::Files, &[gauge("process_open_fds")]).over(&[gauge("process_max_fds")]),
    ],
};

/// The mean of a histogram of seconds.
macro_rules! mean {
    ($measure:ident, $family:literal) => {
        rule(Measure::$measure, &[rate(concat!($family, "_sum"))])
            .over(&[rate(concat!($family, "_count"))])
    };
}

/// By Little's law, the seconds of requests per second are the requests in progress.
macro_rules! in_progress {
    ($family:literal) => {
        rule(Measure::RequestsActive, &[rate(concat!($family, "_sum"))])
    };
}

/// gunicorn publishes neither its threads nor its busy workers, so only a queue before it shows.
const GUNICORN: Exporter = Exporter {
    name: "gunicorn with `--statsd-host`, through statsd_exporter",
    software: Some("gunicorn"),
    markers: &["gunicorn_request_duration_sum"],
    is_agent: true,
    rules: &[
        mean!(RequestTime, "gunicorn_request_duration"),
        in_progress!("gunicorn_request_duration"),
    ],
};

/// OpenTelemetry's exporter for Node.js leaves the unit out of its names.
const HTTP: Exporter = Exporter {
    name: "Spring, OpenTelemetry, Flask, Django, and Express",
    software: None,
    markers: &[],
    is_agent: false,
    rules: &[
        mean!(RequestTime, "http_server_requests_seconds"),
        mean!(RequestTime, "http_server_request_duration_seconds"),
        mean!(RequestTime, "http_server_request_duration"),
        mean!(RequestTime, "flask_http_request_duration_seconds"),
        mean!(RequestTime, "django_http_requests_latency_including_middlewares_seconds"),
        mean!(RequestTime, "http_request_duration_seconds"),
        in_progress!("http_server_requests_seconds"),
        in_progress!("http_server_request_duration_seconds"),
        in_progress!("http_server_request_duration"),
        in_progress!("flask_http_request_duration_seconds"),
        in_progress!("django_http_requests_latency_including_middlewares_seconds"),
        in_progress!("http_request_duration_seconds"),
        mean!(DependencyTime, "http_client_requests_seconds").per("client_name"),
        mean!(DependencyTime, "http_client_request_duration_seconds").per("server_address"),
        mean!(DependencyTime, "http_client_request_duration").per("server_address"),
    ],
};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reference_lists_the_measures_of_each_exporter() {
        let page = include_str!("../../../languages/yaml/src/reference/pages/outputs.md.in");

        for exporter in EXPORTERS {
            let mut names: Vec<_> =
                exporter.rules.iter().map(|rule| format!("`{}`", rule.measure.name())).collect();
            names.dedup();

            let row = format!("| {} | {} |", exporter.name, names.join(", "));
            assert!(page.contains(&row), "the page lacks this row: {row}");
        }
    }
}
