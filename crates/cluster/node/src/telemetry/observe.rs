//! Metrics of a process, and reporting of background errors.
//!
//! Background errors must not be lost, but must not flood the log either.
//! [`Observer::record_error`] counts each error, and decides whether to log it: once per minute and
//! key, with the number of suppressed messages.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use hyperscale_membership::{KeySlot, MemberState};
use hyperscale_model::{OverloadState, Role, Time};

use crate::clock::Clock;
use crate::telemetry::exposition::{write_family_header, write_sample};
use crate::telemetry::readiness::{HealthReports, ProbeError};

/// Minimum interval between log lines about the same error.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// Maximum number of tracked error keys; the least recently logged one is evicted.
const KEYS_MAX: usize = 1_000;

/// The component in which an error occurred; a metric label.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[expect(missing_docs, reason = "the names of components")]
pub enum Component {
    Gate,
    Manager,
    Worker,
    Link,
    Web,
    Traces,
}

impl Component {
    const ALL: [Self; 6] =
        [Self::Gate, Self::Manager, Self::Worker, Self::Link, Self::Web, Self::Traces];

    const fn as_str(self) -> &'static str {
        match self {
            Self::Gate => "gate",
            Self::Manager => "manager",
            Self::Worker => "worker",
            Self::Link => "link",
            Self::Web => "web",
            Self::Traces => "traces",
        }
    }
}

/// A metric with all its label values.
struct Family {
    name: &'static str,
    help: &'static str,
    is_gauge: bool,
    /// The name of the metric's only label, or an empty string.
    label: &'static str,
}

/// Defines [`Count`] and [`FAMILIES`] from one table. Each row has the name, the kind, the label,
/// and the help text of a metric, followed by a variant for each value of the label.
macro_rules! counts {
    ($($family:literal $kind:ident $label:literal $help:literal { $($variant:ident = $value:literal,)* })*) => {
        /// A counter or gauge of the process, with its label value.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        #[expect(missing_docs, reason = "the table of metrics says what they are")]
        pub enum Count { $($($variant,)*)* }

        impl Count {
            /// Each variant with the name of its metric and its label value.
            const ALL: &[(Self, &'static str, &'static str)] =
                &[$($((Self::$variant, $family, $value),)*)*];
        }

        const FAMILIES: &[Family] = &[
            $(Family { name: $family, help: $help, is_gauge: counts!(@ $kind), label: $label },)*
        ];
    };
    (@ gauge) => { true };
    (@ counter) => { false };
}

counts! {
    "hyperscale_gate_jobs_accepted_total" counter "" "Accepted jobs." {
        JobAccepted = "",
    }
    "hyperscale_gate_jobs_refused_total" counter "" "Refused submissions." {
        JobRefused = "",
    }
    "hyperscale_gate_jobs_ended_total" counter "status" "Finished jobs, by status." {
        JobCompleted = "completed",
        JobFailed = "failed",
        JobCancelled = "cancelled",
        JobTimedOut = "timed_out",
    }
    "hyperscale_gate_gates_lost_total" counter "" "Gates that were declared dead." {
        GateLost = "",
    }
    "hyperscale_gate_jobs_taken_over_total" counter ""
        "Jobs that this gate took over from another gate, or resumed after a restart." {
        JobTakenOver = "",
    }
    "hyperscale_gate_runs_fetched_total" counter ""
        "Finished runs that this gate lacked and fetched from other gates." {
        RunsFetched = "",
    }
    "hyperscale_gate_ledger_members" gauge "kind"
        "Members of the gates' ledger: all voters, the voters that this gate reaches (including \
         itself), and spares. The quorum is a majority of all voters." {
        GateVoters = "voter",
        GateVotersActive = "active_voter",
        GateSpares = "spare",
    }
    "hyperscale_manager_ledger_members" gauge "kind"
        "Members of the datacenter's ledger: all voters, the voters that this manager reaches \
         (including itself), and spares. The quorum is a majority of all voters." {
        ManagerVoters = "voter",
        ManagerVotersActive = "active_voter",
        ManagerSpares = "spare",
    }
    "hyperscale_gate_datacenters_total" counter "change" "Datacenters that stopped responding." {
        DatacenterSuspected = "suspected",
        DatacenterLost = "lost",
    }
    "hyperscale_gate_parts_moved_total" counter ""
        "Parts moved to another datacenter because theirs did not accept them in time or had no \
         free cores." {
        PartMoved = "",
    }
    "hyperscale_members_total" counter "change" "State changes of other nodes, reported by gossip." {
        MemberAlive = "alive",
        MemberSuspected = "suspected",
        MemberDead = "dead",
    }
    "hyperscale_members" gauge "state" "Other nodes, by their current state in gossip." {
        MembersAlive = "alive",
        MembersSuspect = "suspect",
    }
    "hyperscale_datagrams_total" counter "outcome" "Gossip datagrams that were rejected or dropped." {
        DatagramRefused = "refused",
        DatagramUnknownKey = "unknown_key",
        DatagramDropped = "dropped",
    }
    "hyperscale_gossip_datagrams_opened_total" counter "key"
        "Gossip datagrams received, by the key that decrypted them." {
        OpenedWithCurrent = "current",
        OpenedWithNext = "next",
        OpenedWithPrevious = "previous",
    }
    "hyperscale_gossip_key" gauge "key"
        "Numeric IDs of this node's gossip keys, 0 if there is none; `hyperscale cluster keys \
         list` shows the IDs of key files." {
        KeyCurrent = "current",
        KeyNext = "next",
        KeyPrevious = "previous",
    }
    "hyperscale_gate_replies_unwanted_total" counter ""
        "Responses discarded because the client had disconnected." {
        ReplyUnwanted = "",
    }
    "hyperscale_manager_parts_total" counter "outcome" "Parts of jobs, by outcome." {
        PartAccepted = "accepted",
        PartRefused = "refused",
        PartEnded = "ended",
    }
    "hyperscale_manager_attempts_total" counter "outcome"
        "Lost attempts, attempts revoked for lack of progress, and attempts that replaced them." {
        AttemptSuspected = "revoked",
        AttemptReopened = "reopened",
        AttemptLost = "lost",
    }
    "hyperscale_manager_moves_total" counter "reason"
        "Attempts that were told to move: to more cores, or away from theirs while paused." {
        LoadSpread = "spread",
        CoresReleased = "paused",
    }
    "hyperscale_manager_extensions_total" counter "" "Extensions of deadlines." {
        DeadlineExtended = "",
    }
    "hyperscale_manager_shed_total" counter "class"
        "Work left out under overload: refused parts, delayed reports, and leases that ask for \
         longer windows." {
        ShedDispatch = "dispatch",
        ShedProgress = "progress",
        ShedBulk = "bulk",
    }
    "hyperscale_manager_workers_joined_total" counter "" "Workers that joined the datacenter." {
        WorkerJoined = "",
    }
    "hyperscale_manager_join_requests_total" counter "outcome"
        "Requests of workers to exchange a join token for a certificate, by outcome." {
        JoinAccepted = "accepted",
        JoinWrongToken = "wrong_token",
        JoinExpired = "expired",
        JoinRevoked = "revoked",
        JoinRefused = "other_refusal",
    }
    "hyperscale_manager_late_requests_total" counter ""
        "Requests not counted because their metrics arrived after the attempt was closed." {
        LateRequests = "",
    }
    "hyperscale_manager_trouble" gauge ""
        "Health of the datacenter's managers, reported by the leader: 0 healthy, 1 leader \
         overloaded, 2 at least half overloaded, 3 at least 80 % unhealthy, 4 all unhealthy." {
        ManagersAlert = "",
    }
    "hyperscale_worker_attempts_total" counter "outcome" "Attempts, by outcome." {
        AttemptStarted = "started",
        AttemptRefused = "refused",
        AttemptEnded = "ended",
        AttemptForgotten = "forgotten",
    }
    "hyperscale_worker_leases_lost_total" counter ""
        "Number of times load stopped because no leader was reachable." {
        LeaseLost = "",
    }
    "hyperscale_node_leaderships_total" counter "change"
        "Number of times this node gained or lost leadership of its ledger." {
        LeadershipGained = "gained",
        LeadershipLost = "lost",
    }
    "hyperscale_node_overloads_total" counter ""
        "Number of times this process became more overloaded." {
        Overloaded = "",
    }
    "hyperscale_node_stale_fences_total" counter ""
        "Messages rejected because of a stale fencing token." {
        StaleFence = "",
    }
    "hyperscale_link_peers_linked" gauge "role"
        "Open links, by the role of the peer; a link within the process counts at both ends." {
        LinkedGates = "gate",
        LinkedManagers = "manager",
        LinkedWorkers = "worker",
    }
    "hyperscale_link_frames_dropped_total" counter "reason"
        "Frames dropped by the sender or the receiver; important messages are sent again." {
        DroppedNoLink = "no_link",
        DroppedOldLink = "old_link",
        DroppedSlow = "slow",
        DroppedSlowControl = "slow_control",
        DroppedUnknown = "unknown",
    }
    "hyperscale_traces_spans_total" counter "outcome"
        "Trace spans, by outcome: exported, refused by the collector, or dropped." {
        SpanExported = "exported",
        SpanRefused = "refused",
        SpanDropped = "dropped",
    }
}

impl Count {
    pub(crate) const fn linked(role: Role) -> Self {
        match role {
            Role::Gate => Self::LinkedGates,
            Role::Manager => Self::LinkedManagers,
            Role::Worker => Self::LinkedWorkers,
        }
    }

    /// The voters, active voters, and spares in the ledger of a gate or manager.
    pub(crate) const fn members_of(role: Role) -> [Self; 3] {
        match role {
            Role::Gate => [Self::GateVoters, Self::GateVotersActive, Self::GateSpares],
            Role::Manager | Role::Worker => {
                [Self::ManagerVoters, Self::ManagerVotersActive, Self::ManagerSpares]
            }
        }
    }

    /// The gauge of the members in this state, if there is one.
    pub(crate) const fn members(state: MemberState) -> Option<Self> {
        match state {
            MemberState::Alive => Some(Self::MembersAlive),
            MemberState::Suspect => Some(Self::MembersSuspect),
            MemberState::Unconfirmed | MemberState::Dead | MemberState::Left => None,
        }
    }

    /// The counter of the datagrams that this key has decrypted.
    pub(crate) const fn opened(key: KeySlot) -> Self {
        match key {
            KeySlot::Current => Self::OpenedWithCurrent,
            KeySlot::Next => Self::OpenedWithNext,
            KeySlot::Previous => Self::OpenedWithPrevious,
        }
    }

    /// The gauge with the ID of this key.
    pub(crate) const fn key(key: KeySlot) -> Self {
        match key {
            KeySlot::Current => Self::KeyCurrent,
            KeySlot::Next => Self::KeyNext,
            KeySlot::Previous => Self::KeyPrevious,
        }
    }
}

/// Metrics, health, and background errors of one process.
#[derive(Debug)]
pub struct Observer {
    clock: Clock,
    /// Indexed by [`Count`].
    counts: Vec<AtomicU64>,
    /// The number of background errors, indexed by [`Component`].
    errors: Vec<AtomicU64>,
    throttle: Mutex<Throttle>,
    /// An index into `OverloadState::ALL`.
    overload: AtomicU8,
    reports: Mutex<HealthReports>,
}

impl Observer {
    /// Starts the clock, with all metrics at zero.
    #[must_use]
    pub fn start() -> Arc<Self> {
        let zeros = |count: usize| (0..count).map(|_| AtomicU64::new(0)).collect();
        Arc::new(Self {
            clock: Clock::start(),
            counts: zeros(Count::ALL.len()),
            errors: zeros(Component::ALL.len()),
            throttle: Mutex::new(Throttle::new(LOG_INTERVAL, KEYS_MAX)),
            overload: AtomicU8::new(0),
            reports: Mutex::default(),
        })
    }

    /// The process's clock.
    #[must_use]
    pub const fn clock(&self) -> Clock {
        self.clock
    }

    /// The last recorded overload state of the process.
    #[must_use]
    pub fn overload(&self) -> OverloadState {
        let index = usize::from(self.overload.load(Ordering::Relaxed));
        OverloadState::ALL.get(index).copied().unwrap_or_default()
    }

    /// Records the overload state, which roles and the API server read.
    pub fn set_overload(&self, state: OverloadState) {
        self.overload.store(state as u8, Ordering::Relaxed);
    }

    pub(crate) fn reports(&self) -> MutexGuard<'_, HealthReports> {
        self.reports.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Checks that the loops of all roles run.
    ///
    /// # Errors
    ///
    /// A role that hangs.
    pub fn liveness(&self) -> Result<(), ProbeError> {
        self.reports().liveness(self.clock.now())
    }

    /// Checks that all roles are linked, have caught up, and can commit.
    ///
    /// # Errors
    ///
    /// The first role that is not ready.
    pub fn readiness(&self) -> Result<(), ProbeError> {
        self.reports().readiness(self.clock.now())
    }

    /// Increments a counter or gauge.
    pub fn count(&self, what: Count) {
        self.add(what, 1);
    }

    /// Adds `more` to a counter or gauge.
    pub fn add(&self, what: Count, more: u64) {
        if let Some(count) = self.counts.get(what as usize) {
            count.fetch_add(more, Ordering::Relaxed);
        }
    }

    /// Sets a gauge.
    pub(crate) fn set(&self, what: Count, value: u64) {
        if let Some(count) = self.counts.get(what as usize) {
            count.store(value, Ordering::Relaxed);
        }
    }

    /// Decrements a gauge.
    pub(crate) fn decrement(&self, what: Count) {
        if let Some(count) = self.counts.get(what as usize) {
            count.fetch_sub(1, Ordering::Relaxed);
        }
    }

    /// Counts a background error. If it should be logged, returns the number of errors with the
    /// same three arguments that were suppressed since the last line.
    #[must_use = "the line is for the caller to write, with its fields"]
    pub fn record_error(
        &self,
        component: Component,
        what: &'static str,
        subject: impl Display,
    ) -> Option<u64> {
        if let Some(count) = self.errors.get(component as usize) {
            count.fetch_add(1, Ordering::Relaxed);
        }
        let mut throttle = self.throttle.lock().unwrap_or_else(PoisonError::into_inner);
        throttle.note(self.clock.now(), ErrorKey { component, what, subject: subject.to_string() })
    }

    /// All metrics in Prometheus' text format.
    #[must_use]
    pub fn prometheus_text(&self) -> String {
        let mut text = String::new();
        self.write_counts(&mut text);
        self.write_errors(&mut text);
        self.write_health(&mut text);
        crate::telemetry::process::write(&mut text);
        text
    }

    fn write_counts(&self, text: &mut String) {
        for family in FAMILIES {
            write_family_header(text, family.name, family.help, family.is_gauge);
            for &(count, name, value) in Count::ALL {
                if name == family.name {
                    let labels: &[(&str, &str)] = &[(family.label, value)];
                    let labels = if family.label.is_empty() { &[] } else { labels };
                    write_sample(text, name, labels, value_at(&self.counts, count as usize));
                }
            }
        }
    }

    fn write_errors(&self, text: &mut String) {
        let name = "hyperscale_node_background_errors_total";
        write_family_header(text, name, "Background errors, by component.", false);
        for component in Component::ALL {
            let count = value_at(&self.errors, component as usize);
            write_sample(text, name, &[("part", component.as_str())], count);
        }
    }

    fn write_health(&self, text: &mut String) {
        let name = "hyperscale_node_overload";
        let help = "Overload state of this process: 0 healthy, 1 busy, 2 stressed, 3 overloaded.";
        write_family_header(text, name, help, true);
        write_sample(text, name, &[], self.overload() as u64);

        let name = "hyperscale_node_ready";
        write_family_header(text, name, "1 if `/readyz` responds with 200, else 0.", true);
        write_sample(text, name, &[], self.readiness().is_ok().into());

        let name = "hyperscale_node_quorum";
        let help = "1 if this gate or manager is linked to a majority of voters that has a leader, \
                    else 0.";
        write_family_header(text, name, help, true);
        for (role, has_quorum) in self.reports().quorums() {
            write_sample(text, name, &[("role", role.as_str())], has_quorum.into());
        }
    }
}

fn value_at(values: &[AtomicU64], index: usize) -> u64 {
    values.get(index).map_or(0, |value| value.load(Ordering::Relaxed))
}

/// Errors with the same key count as repetitions of each other.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct ErrorKey {
    component: Component,
    what: &'static str,
    /// The peer, job, or other thing that the error is about.
    subject: String,
}

/// Limits the rate of log lines per error key.
#[derive(Debug)]
struct Throttle {
    interval: Duration,
    keys_max: usize,
    logged: BTreeMap<ErrorKey, LastLog>,
}

#[derive(Debug)]
struct LastLog {
    at: Time,
    /// The number of lines suppressed since then.
    held_back: u64,
}

impl Throttle {
    fn new(interval: Duration, keys_max: usize) -> Self {
        Self { interval, keys_max, logged: BTreeMap::new() }
    }

    /// Returns the number of suppressed lines if this error should be logged, or else `None`.
    fn note(&mut self, now: Time, key: ErrorKey) -> Option<u64> {
        if let Some(logged) = self.logged.get_mut(&key) {
            if now < logged.at + self.interval {
                logged.held_back += 1;
                return None;
            }
            logged.at = now;
            return Some(std::mem::take(&mut logged.held_back));
        }

        if self.logged.len() >= self.keys_max {
            let oldest =
                self.logged.iter().min_by_key(|(_, logged)| logged.at).map(|(key, _)| key.clone());
            if let Some(oldest) = oldest {
                self.logged.remove(&oldest);
            }
        }

        self.logged.insert(key, LastLog { at: now, held_back: 0 });
        Some(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(subject: &str) -> ErrorKey {
        ErrorKey { component: Component::Link, what: "no link", subject: subject.to_owned() }
    }

    #[test]
    fn err_01_an_error_is_logged_once_a_minute_with_the_suppressed_count() {
        let mut throttle = Throttle::new(Duration::from_secs(60), 10);
        let mut logged = Vec::new();

        for second in 0..=120 {
            if let Some(held_back) = throttle.note(Time::from_millis(second * 1_000), key("a")) {
                logged.push((second, held_back));
            }
        }

        assert_eq!(logged, [(0, 0), (60, 59), (120, 59)]);
    }

    #[test]
    fn err_01_a_bounded_number_of_keys_is_throttled_separately() {
        let mut throttle = Throttle::new(Duration::from_secs(60), 2);

        assert_eq!(throttle.note(Time::from_millis(1), key("a")), Some(0));
        assert_eq!(throttle.note(Time::from_millis(2), key("b")), Some(0));
        assert_eq!(throttle.note(Time::from_millis(3), key("c")), Some(0));

        assert_eq!(throttle.logged.len(), 2);
        assert_eq!(throttle.note(Time::from_millis(4), key("b")), None, "the newest are kept");
    }

    #[test]
    fn met_01_every_count_is_shown_once_with_its_name_by_the_rules() {
        let observer = Observer::start();
        observer.add(Count::LateRequests, 7);
        observer.count(Count::LinkedWorkers);
        assert_eq!(observer.record_error(Component::Web, "a test", "nobody"), Some(0));

        let text = observer.prometheus_text();

        let ours = |line: &&str| line.starts_with("hyperscale_");
        assert_eq!(text.lines().filter(ours).count(), Count::ALL.len() + Component::ALL.len() + 2);
        assert!(text.contains("\nhyperscale_manager_late_requests_total 7\n"), "{text}");
        assert!(text.contains("\nhyperscale_link_peers_linked{role=\"worker\"} 1\n"), "{text}");
        assert!(text.contains("background_errors_total{part=\"web\"} 1\n"), "{text}");
        for family in FAMILIES {
            assert_eq!(family.name.ends_with("_total"), !family.is_gauge, "{}", family.name);
            assert!(family.name.starts_with("hyperscale_"), "{}", family.name);
        }
    }

    #[test]
    fn discriminants_match_the_order_of_the_tables() {
        for (at, (count, _, _)) in Count::ALL.iter().enumerate() {
            assert_eq!(*count as usize, at);
        }
        for (at, component) in Component::ALL.iter().enumerate() {
            assert_eq!(*component as usize, at);
        }
    }
}
