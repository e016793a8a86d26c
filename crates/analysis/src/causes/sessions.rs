//! Reads the sessions of a database: which of them holds the locks, and how many a client can use.

use hyperscale_metrics::{Measure, ObservedServer, ServerSeries, StatementCost};
use hyperscale_results::statement_in_words;

use super::statements::Strained;
use super::{Cause, CauseKind, Evidence, count_of, in_words};

/// Locks are the cause if at least this many sessions wait for them on average.
const WAITING_SESSIONS_MIN: f64 = 1.0;
/// That must be this many times as many as in the normal time.
const WAITING_GROWTH_MIN: f64 = 1.5;

/// The sessions in use have reached a cap if this fraction of the samples has their highest number.
/// Other samples see a session between two requests.
const CAPPED_SAMPLES_MIN: f64 = 0.55;
/// One session is often in use by chance, so it needs more.
const SINGLE_SESSION_SAMPLES_MIN: f64 = 0.9;
const SAMPLES_MIN: usize = 5;
/// The cap is a limit if this many requests are open for each of its sessions.
const REQUESTS_PER_SESSION_MIN: f64 = 1.5;
/// Sessions that were used this much in the normal time belong to something other than the load.
const NORMAL_USAGE_MAX: f64 = 0.9;

impl<'a> Evidence<'a> {
    /// The database in which the most sessions have waited for locks, with the holder of those locks.
    pub(super) fn lock_waits(&self) -> Option<Cause> {
        let waits =
            self.measured(Measure::LockWaits).filter(|(server, _)| self.has_own_sessions(server));
        let waits = waits.filter_map(|(server, series)| {
            // A job that is always blocked, whatever the load, has nothing to do with the rise.
            let normal = self.normal.as_ref().and_then(|normal| normal.mean(series)).unwrap_or(0.0);
            let waiting = self.strained.mean(series)?;
            (waiting >= WAITING_SESSIONS_MIN.max(WAITING_GROWTH_MIN * normal))
                .then_some((server, series, waiting))
        });
        let (server, series, waiting) = waits.max_by(|(.., a), (.., b)| a.total_cmp(b))?;

        let holder = self.statement_with_most(server, |cost| cost.blocking_seconds);
        let waiter = self.statement_with_most(server, |cost| cost.waiting_seconds);
        let subject = holder.as_ref().or(waiter.as_ref()).map_or(&*series.name, |main| main.text);

        let other = waiter
            .as_ref()
            .filter(|waiter| holder.as_ref().is_none_or(|main| main.text != waiter.text));
        let place = other.map(|waiter| format!(", mostly in {}", statement_in_words(waiter.text)));
        let (sessions, database) = (count_of(waiting, "session"), in_words(server));
        let claim = match &holder {
            Some(holder) => {
                format!(
                    "a session of {database} held locks {}. {sessions} waited for locks",
                    holding(holder)
                )
            }
            None => format!("{sessions} of {database} waited for locks"),
        };

        let since = self.since(series, WAITING_SESSIONS_MIN);
        let caveat = if holder.is_none() { " The holder of those locks is not known." } else { "" };
        let text = format!("{since}, {claim} on average{}.{caveat}", place.unwrap_or_default());
        Some(Cause::new(CauseKind::Lock, server, subject, text))
    }

    /// An exporter counts the sessions of all databases on its server. If the test also observes one
    /// database of that kind directly, the others are not its concern.
    fn has_own_sessions(&self, server: &ObservedServer) -> bool {
        let mut databases = self.measured(Measure::BusySessions).map(|(database, _)| database);
        server.measured(Measure::BusySessions).next().is_some()
            || databases.all(|database| database.software != server.software)
    }

    fn statement_with_most(
        &self,
        server: &ObservedServer,
        seconds: impl Fn(&StatementCost) -> f64,
    ) -> Option<Strained<'a>> {
        let own = self
            .strained_statements()
            .filter(|one| one.server.name == server.name && seconds(&one.cost) > 0.0);
        own.max_by(|a, b| seconds(&a.cost).total_cmp(&seconds(&b.cost)))
    }

    /// A number of sessions that the clients of a database have used all the time, and never exceeded,
    /// while more requests were waiting. It reveals a pool that has no metrics.
    pub(super) fn capped_sessions(&self) -> Option<Cause> {
        let (server, series, cap) = (self.measured(Measure::BusySessions))
            .find_map(|(server, series)| Some((server, series, self.cap_of(series)?)))?;

        let idle =
            server.measured(Measure::IdleTransactions).find_map(|idle| self.strained.mean(idle));
        let idle = idle.map(|idle| (idle / cap).min(1.0)).filter(|fraction| *fraction >= 0.5);
        let idle = idle.map(|fraction| {
            format!(
                ", and left them idle in a transaction for {:.0} % of the time",
                100.0 * fraction
            )
        });

        let text = format!(
            "{}, the application used only {} of {} at once{}. Check the size of its connection pool, and its \
             number of workers.",
            self.meanwhile(),
            count_of(cap, "session"),
            in_words(server),
            idle.unwrap_or_default()
        );
        Some(Cause::new(CauseKind::Resource, server, &series.name, text))
    }

    fn cap_of(&self, series: &ServerSeries) -> Option<f64> {
        let mut samples: Vec<f64> =
            series.known(self.strained.slots.clone()).map(|(_, value)| value).collect();
        samples.sort_by(|a, b| b.total_cmp(a));
        // The very highest number may include another client.
        let cap = samples.get(samples.len() / 10)?.round();

        let at_cap = samples.iter().filter(|sessions| **sessions >= 0.85 * cap).count();
        let fraction_min = if cap > 1.0 { CAPPED_SAMPLES_MIN } else { SINGLE_SESSION_SAMPLES_MIN };
        let is_flat = cap >= 1.0
            && samples.len() >= SAMPLES_MIN
            && at_cap as f64 >= fraction_min * samples.len() as f64;

        let open_requests = self.strained.latency_seconds * self.strained.throughput;
        let normal_usage = self.normal.as_ref()?.mean(series)? / cap;
        let is_limit = open_requests >= REQUESTS_PER_SESSION_MIN * cap
            && normal_usage < NORMAL_USAGE_MAX
            && self.does_load_fill(normal_usage);
        (is_flat && is_limit).then_some(cap)
    }
}

/// What a session has mostly done while others waited for it.
fn holding(holder: &Strained<'_>) -> String {
    let statement = statement_in_words(holder.text);
    if holder.cost.idle_blocking_seconds > holder.cost.blocking_seconds / 2.0 {
        format!("while it was idle after {statement}")
    } else {
        format!("while it ran {statement}")
    }
}
