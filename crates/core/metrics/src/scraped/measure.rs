//! The quantities that describe the resources of any server, whichever exporter it has.

use crate::Unit;

/// Defines [`Measure`] from rows of a variant, a name, a title, a unit, and a description.
macro_rules! measures {
    ($($variant:ident $name:literal $title:literal $unit:expr, $doc:literal;)*) => {
        /// A quantity that describes a resource of a server.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Measure {
            $(#[doc = $doc] $variant,)*
        }

        impl Measure {
            /// All measures, in the order in which reports show them.
            pub const ALL: &[Self] = &[$(Self::$variant),*];

            /// Its name in thresholds and results.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name,)* }
            }

            /// Its name in reports.
            #[must_use]
            pub const fn title(self) -> &'static str {
                match self { $(Self::$variant => $title,)* }
            }

            /// The unit of its values.
            #[must_use]
            pub fn unit(self) -> Unit {
                match self { $(Self::$variant => $unit,)* }
            }

            /// Its description in the reference.
            #[must_use]
            pub const fn description(self) -> &'static str {
                match self { $(Self::$variant => $doc,)* }
            }
        }
    };
}

measures! {
    Up "server_up" "Scrapes that succeeded" Unit::SHARE,
        "Whether the scrape succeeded: 100% or 0%.";
    Cpu "server_cpu" "CPU" Unit::SHARE,
        "The percentage of the CPU time that the server can use. For Node.js, Python, and Redis, that is one core.";
    CpuCores "server_cpu_cores" "CPU cores in use" Unit::NONE,
        "The CPU time per second.";
    CpuThrottled "server_cpu_throttled" "CPU throttling" Unit::SHARE,
        "The percentage of periods in which a container reached its CPU limit.";
    Memory "server_memory" "Memory" Unit::BYTES,
        "The memory in use.";
    MemoryUsage "server_memory_usage" "Memory of its limit" Unit::SHARE,
        "The memory in use, as a percentage of the limit.";
    Heap "server_heap" "Heap" Unit::BYTES,
        "The heap in use, including garbage.";
    OldHeap "server_old_heap" "Long-lived heap" Unit::BYTES,
        "The JVM's old generation.";
    Gc "server_gc" "Garbage collection" Unit::SHARE,
        "The percentage of time in pauses for garbage collection.";
    EventLoopLag "server_event_loop_lag" "Event loop lag" Unit::SECONDS,
        "The longest delay of Node.js's event loop between two scrapes. It includes the 10 ms of the timer that measures it.";
    Disk "server_disk" "Disk" Unit::SHARE,
        "The percentage of time in which a disk is busy.";
    Network "server_network" "Network traffic" Unit::BYTES.per_second(),
        "The data that is sent and received.";
    NetworkUsage "server_network_usage" "Network" Unit::SHARE,
        "The data that is sent, as a percentage of the link's speed.";
    Workers "server_workers" "Workers" Unit::SHARE,
        "The percentage of worker threads or processes that are busy.";
    Pool "server_pool" "Connection pool" Unit::SHARE,
        "The percentage of a pool's connections that are in use.";
    PoolWaiting "server_pool_waiting" "Waiting for the pool" Unit::NONE,
        "The number of requests that wait for a connection of a pool.";
    Connections "server_connections" "Connections" Unit::NONE,
        "The number of open client connections.";
    ConnectionsUsage "server_connections_usage" "Connections of their limit" Unit::SHARE,
        "The open client connections, as a percentage of the limit.";
    ConnectionsRefused "server_connections_refused" "Refused connections" Unit::NONE.per_second(),
        "The connections that the server refuses because it has too many.";
    Files "server_files" "Open files of their limit" Unit::SHARE,
        "The open files and sockets, as a percentage of the limit.";
    BusySessions "server_busy_sessions" "Sessions in use" Unit::NONE,
        "The number of database sessions that run a statement, or are in a transaction.";
    IdleTransactions "server_idle_transactions" "Idle in a transaction" Unit::NONE,
        "The number of database sessions that wait for their client within a transaction.";
    LockWaits "server_lock_waits" "Waiting for locks" Unit::NONE,
        "The number of database sessions that wait for a lock.";
    RequestTime "server_request_time" "Time per request" Unit::SECONDS,
        "The mean duration of a request, as the application measures it.";
    RequestsActive "server_requests_active" "Requests in progress" Unit::NONE,
        "The mean number of requests that the application works on.";
    DependencyTime "server_dependency_time" "Time per outgoing call" Unit::SECONDS,
        "The mean duration of the requests that the application sends to a service.";
}

impl Measure {
    /// The label that tells apart several series of one measure, such as those of two disks.
    pub const PART_LABEL: &str = "name";

    /// The measure with this name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|measure| measure.name() == name)
    }
}
