//! Reachability of datacenters, based only on the responses to this gate's probes.
//!
//! A probe that was sent proves nothing, so the timeout starts at the last acknowledgment or, if
//! there is none, at the first probe.
//!
//! | State | After an acknowledgment | After silence (default) |
//! |---|---|---|
//! | `Unknown` | `Reachable` | `Suspected` (15 s) |
//! | `Reachable` | `Reachable` | `Suspected` (15 s) |
//! | `Suspected` | `Reachable`, but recovering | `Unreachable` (30 s more) |
//! | `Unreachable` | `Reachable`, but recovering | `Unreachable` |
//!
//! The health of a datacenter is a separate value, which acknowledgments contain. Network failures
//! that affect several datacenters at once are evaluated together ([`Federation::may_evict`]).

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use hyperscale_api::Standing;
use hyperscale_model::{DatacenterId, Fence, NodeId, Time};
use hyperscale_resilience::Rtt;

/// Settings of the failure detector for datacenters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FederationConfig {
    /// Interval between probes of a datacenter.
    pub probe_period: Duration,
    /// Maximum time for the response to a probe.
    pub probe_timeout: Duration,
    /// Number of probe timeouts after which a datacenter is suspected; capped by `suspected_max`.
    pub failures_max: u32,
    /// Silence after which a datacenter is suspected in any case.
    pub suspected_max: Duration,
    /// Further silence after which a suspected datacenter is unreachable.
    pub unreachable_after: Duration,
    /// Number of state changes within `flapping_within` that mark a datacenter as flapping.
    pub flapping_changes: usize,
    /// Period in which `flapping_changes` are counted.
    pub flapping_within: Duration,
    /// Time for which a flapping datacenter is avoided.
    pub flapping_hold: Duration,
    /// Time for which a datacenter must stay reachable to end its outage.
    pub stable_after: Duration,
    /// Failures within this time are considered correlated.
    pub correlated_within: Duration,
    /// Delay before evicting datacenters whose failures are correlated.
    pub eviction_delay: Duration,
}

impl FederationConfig {
    /// The defaults.
    pub const DEFAULT: Self = Self {
        probe_period: Duration::from_secs(2),
        probe_timeout: Duration::from_secs(5),
        failures_max: 5,
        suspected_max: Duration::from_secs(15),
        unreachable_after: Duration::from_secs(30),
        flapping_changes: 3,
        flapping_within: Duration::from_secs(120),
        flapping_hold: Duration::from_secs(300),
        stable_after: Duration::from_secs(30),
        correlated_within: Duration::from_secs(30),
        eviction_delay: Duration::from_secs(60),
    };

    /// Silence after which a datacenter is suspected.
    #[must_use]
    pub fn silence_max(&self) -> Duration {
        self.probe_timeout.saturating_mul(self.failures_max).min(self.suspected_max)
    }
}

/// Whether a datacenter can be reached, as far as one gate can tell.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Reachability {
    /// It has never responded.
    Unknown,
    Reachable,
    /// No response for [`FederationConfig::silence_max`].
    Suspected,
    /// Suspected for [`FederationConfig::unreachable_after`].
    Unreachable,
}

/// The leader of a datacenter, with its fencing token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Leader {
    pub(crate) node: NodeId,
    pub(crate) fence: Fence,
}

/// Sequence number of a probe, which its acknowledgment repeats.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct ProbeSeq(pub u64);

/// Validity of an acknowledgment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AckValidity {
    /// The status that it carries counts.
    Fresh,
    /// It comes from an older leader, or matches no open probe.
    Stale,
}

/// A change of a datacenter's reachability, reported once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change {
    /// It responds, for the first time or again.
    Reached,
    /// No response for [`FederationConfig::silence_max`].
    Suspected,
    /// Suspected for [`FederationConfig::unreachable_after`].
    Lost,
    /// Reachable for [`FederationConfig::stable_after`], so its outage is over.
    Healed,
}

/// How many datacenters failed together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Correlation {
    /// One.
    None,
    /// Two.
    Low,
    /// Three.
    Medium,
    /// Four or more.
    High,
}

impl Correlation {
    const fn of(failed: usize) -> Self {
        match failed {
            0 | 1 => Self::None,
            2 => Self::Low,
            3 => Self::Medium,
            _ => Self::High,
        }
    }
}

/// Maximum number of open probes; responses to older ones are ignored.
const PROBES_OPEN_MAX: usize = 64;

#[derive(Debug, Clone, Copy)]
enum State {
    /// `probed_at` is the time of the first probe.
    Unknown {
        probed_at: Option<Time>,
    },
    /// `outage` is set until it has been reachable for long enough.
    Reachable {
        last_ack: Time,
        outage: Option<Recovery>,
    },
    Suspected {
        since: Time,
    },
    Unreachable {
        since: Time,
    },
}

#[derive(Debug, Clone, Copy)]
struct Recovery {
    over_at: Time,
}

/// Failure detector for one datacenter.
#[derive(Debug, Clone)]
pub(crate) struct FailureDetector {
    state: State,
    leader: Option<Leader>,
    rtt: Option<Rtt>,
    last_probe: ProbeSeq,
    /// The newest probes without a response, oldest first.
    open: VecDeque<(ProbeSeq, Time)>,
    /// Times of recent losses and returns, oldest first; at most `flapping_changes`.
    changes: VecDeque<Time>,
    flapping_until: Time,
    failed_at: Option<Time>,
    /// Size of the largest group of failures that included its last one.
    correlation: Correlation,
}

impl FailureDetector {
    const fn new() -> Self {
        Self {
            state: State::Unknown { probed_at: None },
            leader: None,
            rtt: None,
            last_probe: ProbeSeq(0),
            open: VecDeque::new(),
            changes: VecDeque::new(),
            flapping_until: Time::ZERO,
            failed_at: None,
            correlation: Correlation::None,
        }
    }

    #[must_use]
    pub(crate) const fn reachability(&self) -> Reachability {
        match self.state {
            State::Unknown { .. } => Reachability::Unknown,
            State::Reachable { .. } => Reachability::Reachable,
            State::Suspected { .. } => Reachability::Suspected,
            State::Unreachable { .. } => Reachability::Unreachable,
        }
    }

    /// Its reachability for placement, which also considers flapping and recovery.
    #[must_use]
    pub(crate) fn standing(&self, now: Time) -> Standing {
        match self.state {
            State::Unknown { .. } => Standing::Unknown,
            State::Suspected { .. } => Standing::Suspected,
            State::Unreachable { .. } => Standing::Unreachable,
            State::Reachable { .. } if now < self.flapping_until => Standing::Flapping,
            State::Reachable { outage: Some(outage), .. } if now < outage.over_at => {
                Standing::Recovering
            }
            State::Reachable { .. } => Standing::Reachable,
        }
    }

    #[must_use]
    pub(crate) const fn leader(&self) -> Option<Leader> {
        self.leader
    }

    #[must_use]
    pub(crate) const fn rtt(&self) -> Option<&Rtt> {
        self.rtt.as_ref()
    }

    #[cfg(test)]
    pub(crate) const fn correlation(&self) -> Correlation {
        self.correlation
    }

    /// Whether the leader has missed two probes. Another manager may lead then, so all should be
    /// probed.
    #[must_use]
    pub(crate) fn is_leader_silent(&self, now: Time, config: &FederationConfig) -> bool {
        match self.state {
            State::Reachable { last_ack, .. } => now >= last_ack + config.probe_period * 2,
            State::Unknown { .. } | State::Suspected { .. } | State::Unreachable { .. } => true,
        }
    }

    fn probe(&mut self, now: Time) -> ProbeSeq {
        if let State::Unknown { probed_at: probed_at @ None } = &mut self.state {
            *probed_at = Some(now);
        }
        self.last_probe = ProbeSeq(self.last_probe.0 + 1);
        self.open.push_back((self.last_probe, now));
        if self.open.len() > PROBES_OPEN_MAX {
            self.open.pop_front();
        }
        self.last_probe
    }

    /// Takes a leader unless a newer one is known.
    fn adopt(&mut self, leader: Leader) -> bool {
        let is_current = self.leader.is_none_or(|held| held.fence < leader.fence || held == leader);
        if is_current {
            self.leader = Some(leader);
        }
        is_current
    }

    /// Handles the response to a probe: measures the round trip, and makes the datacenter
    /// reachable.
    fn on_ack(
        &mut self,
        now: Time,
        config: &FederationConfig,
        probe: ProbeSeq,
        leader: Leader,
    ) -> (AckValidity, Option<Change>) {
        // The fencing token proves leadership, even if the response does not prove reachability.
        if !self.adopt(leader) {
            return (AckValidity::Stale, None);
        }
        let Some(position) = self.open.iter().position(|&(open, _)| open == probe) else {
            return (AckValidity::Stale, None);
        };

        if let Some((_, sent_at)) = self.open.remove(position) {
            let rtt = now.since(sent_at);
            match &mut self.rtt {
                Some(known) => known.measure(now, rtt),
                None => self.rtt = Some(Rtt::first(now, rtt)),
            }
        }

        let change = match self.state {
            State::Reachable { outage, .. } => {
                self.state = State::Reachable { last_ack: now, outage };
                None
            }
            State::Unknown { .. } => {
                self.state = State::Reachable { last_ack: now, outage: None };
                Some(Change::Reached)
            }
            State::Suspected { .. } | State::Unreachable { .. } => {
                self.count_change(now, config);
                let over_at = self.flapping_until.max(now + config.stable_after);
                let outage = Some(Recovery { over_at });
                self.state = State::Reachable { last_ack: now, outage };
                Some(Change::Reached)
            }
        };
        (AckValidity::Fresh, change)
    }

    /// Makes the transition that is due by now, if there is one.
    fn tick(&mut self, now: Time, config: &FederationConfig) -> Option<Change> {
        if now < self.next_deadline(config)? {
            return None;
        }

        match self.state {
            State::Reachable { last_ack, outage: Some(_) }
                if now < last_ack + config.silence_max() =>
            {
                self.state = State::Reachable { last_ack, outage: None };
                Some(Change::Healed)
            }
            State::Reachable { .. } => {
                self.count_change(now, config);
                self.suspect(now)
            }
            State::Unknown { .. } => self.suspect(now),
            State::Suspected { .. } => {
                self.state = State::Unreachable { since: now };
                Some(Change::Lost)
            }
            State::Unreachable { .. } => None,
        }
    }

    fn suspect(&mut self, now: Time) -> Option<Change> {
        self.state = State::Suspected { since: now };
        self.failed_at = Some(now);
        self.correlation = Correlation::None;
        Some(Change::Suspected)
    }

    fn next_deadline(&self, config: &FederationConfig) -> Option<Time> {
        match self.state {
            State::Unknown { probed_at } => Some(probed_at? + config.silence_max()),
            State::Reachable { last_ack, outage } => {
                let silent_at = last_ack + config.silence_max();
                Some(outage.map_or(silent_at, |outage| outage.over_at.min(silent_at)))
            }
            State::Suspected { since } => Some(since + config.unreachable_after),
            State::Unreachable { .. } => None,
        }
    }

    /// Counts a loss or a return, to detect flapping.
    fn count_change(&mut self, now: Time, config: &FederationConfig) {
        self.changes.push_back(now);
        self.changes.retain(|&change| now < change + config.flapping_within);
        if self.changes.len() > config.flapping_changes {
            self.changes.pop_front();
        }
        if self.changes.len() >= config.flapping_changes {
            self.flapping_until = now + config.flapping_hold;
        }
    }
}

/// Failure detectors for all datacenters.
#[derive(Debug, Clone)]
pub(crate) struct Federation {
    config: FederationConfig,
    detectors: BTreeMap<DatacenterId, FailureDetector>,
}

impl Federation {
    #[must_use]
    pub(crate) const fn new(config: FederationConfig) -> Self {
        Self { config, detectors: BTreeMap::new() }
    }

    pub(crate) fn forget(&mut self, datacenter: &DatacenterId) {
        self.detectors.remove(datacenter);
    }

    /// Registers a probe to a manager of the datacenter, and returns its unique number.
    pub(crate) fn probe(&mut self, now: Time, datacenter: &DatacenterId) -> ProbeSeq {
        self.detectors.entry(datacenter.clone()).or_insert_with(FailureDetector::new).probe(now)
    }

    /// Handles the response to a probe. A leader with a higher fencing token is adopted even if the
    /// response is stale.
    pub(crate) fn on_ack(
        &mut self,
        now: Time,
        datacenter: &DatacenterId,
        probe: ProbeSeq,
        leader: Leader,
    ) -> (AckValidity, Option<Change>) {
        match self.detectors.get_mut(datacenter) {
            Some(detector) => detector.on_ack(now, &self.config, probe, leader),
            None => (AckValidity::Stale, None),
        }
    }

    /// Handles an unsolicited claim of leadership, and returns whether it is current. It does not
    /// prove reachability, since the link may work in one direction only.
    pub(crate) fn on_leader(&mut self, datacenter: &DatacenterId, leader: Leader) -> bool {
        self.detectors.entry(datacenter.clone()).or_insert_with(FailureDetector::new).adopt(leader)
    }

    /// Applies timeouts, and returns the resulting changes.
    pub(crate) fn tick(&mut self, now: Time) -> Vec<(DatacenterId, Change)> {
        let changes: Vec<(DatacenterId, Change)> = self
            .detectors
            .iter_mut()
            .filter_map(|(datacenter, detector)| {
                Some((datacenter.clone(), detector.tick(now, &self.config)?))
            })
            .collect();
        if changes.iter().any(|(_, change)| *change == Change::Suspected) {
            self.correlate(now);
        }
        changes
    }

    /// When [`Federation::tick`] is due.
    #[must_use]
    pub(crate) fn next_deadline(&self) -> Option<Time> {
        self.detectors.values().filter_map(|detector| detector.next_deadline(&self.config)).min()
    }

    #[must_use]
    pub(crate) fn get(&self, datacenter: &DatacenterId) -> Option<&FailureDetector> {
        self.detectors.get(datacenter)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&DatacenterId, &FailureDetector)> {
        self.detectors.iter()
    }

    /// See [`FailureDetector::is_leader_silent`].
    #[must_use]
    pub(crate) fn is_leader_silent(&self, now: Time, datacenter: &DatacenterId) -> bool {
        self.get(datacenter).is_none_or(|detector| detector.is_leader_silent(now, &self.config))
    }

    /// Whether this gate may act on the loss of a datacenter; a majority of gates must agree as
    /// well. Correlated failures wait longer, because they suggest a temporary network fault.
    #[must_use]
    pub(crate) fn may_evict(&self, now: Time, datacenter: &DatacenterId) -> bool {
        self.get(datacenter).is_some_and(|detector| match detector.state {
            State::Unreachable { since } if detector.correlation >= Correlation::Medium => {
                now >= since + self.config.eviction_delay
            }
            State::Unreachable { .. } => true,
            State::Unknown { .. } | State::Reachable { .. } | State::Suspected { .. } => false,
        })
    }

    /// Groups all failures within `correlated_within`. A group is complete before its first
    /// datacenter can be evicted, since suspicion lasts at least as long.
    fn correlate(&mut self, now: Time) {
        let earliest = now.saturating_sub(self.config.correlated_within);
        let failed_recently = |detector: &FailureDetector| {
            detector.failed_at.is_some_and(|failed| failed >= earliest)
        };
        let correlation = Correlation::of(
            self.detectors.values().filter(|detector| failed_recently(detector)).count(),
        );
        for detector in self.detectors.values_mut().filter(|detector| failed_recently(detector)) {
            detector.correlation = detector.correlation.max(correlation);
        }
    }
}

#[cfg(test)]
mod tests;
