//! Load shedding: refuses requests, depending on the overload state and the number of requests in
//! progress.
//!
//! Control messages are never refused and do not count, because a fully loaded node must still
//! accept a stop. A few reads always pass: a node may be slow because of other processes on its
//! machine, for hours, and refusing its only client would not make it faster. Only new jobs are
//! refused altogether, because they bring more work than their request.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_model::{OverloadState, PriorityClass};

/// Settings of a shedder.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShedderConfig {
    /// Maximum requests in flight of all classes together, excluding control.
    pub all_max: u32,
    /// Maximum dispatch requests in flight.
    pub dispatch_max: u32,
    /// Maximum progress requests in flight.
    pub progress_max: u32,
    /// Maximum bulk requests in flight.
    pub bulk_max: u32,
    /// Replaces the maximum for progress or bulk while that class is shed.
    pub shed_max: u32,
    /// Retry delay for refused requests. It is multiplied by 2 if the node is stressed, and by 5 if
    /// it is overloaded.
    pub retry_after: Duration,
}

impl ShedderConfig {
    /// Allows 1,000 requests in flight.
    pub const DEFAULT: Self = Self {
        all_max: 1_000,
        dispatch_max: 500,
        progress_max: 300,
        bulk_max: 200,
        shed_max: 10,
        retry_after: Duration::from_secs(1),
    };

    const fn max_of(&self, class: PriorityClass) -> Option<u32> {
        match class {
            PriorityClass::Control => None,
            PriorityClass::Dispatch => Some(self.dispatch_max),
            PriorityClass::Progress => Some(self.progress_max),
            PriorityClass::Bulk => Some(self.bulk_max),
        }
    }
}

/// The refusal of a request, to be returned to its client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Shed {
    /// The limit that was reached.
    pub reason: ShedReason,
    /// Time that the client should wait before a retry.
    pub retry_after: Duration,
}

/// Reason for refusing a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ShedReason {
    /// The node is too loaded for this class.
    Overload(OverloadState),
    /// The in-flight limit of this class is reached.
    ClassFull,
    /// The total in-flight limit is reached.
    AllFull,
}

/// Admission control by the number of requests in flight per class.
#[derive(Debug, Clone)]
pub struct Shedder {
    config: ShedderConfig,
    in_flight: BTreeMap<PriorityClass, u32>,
}

impl Shedder {
    /// Creates a shedder with no requests in flight.
    #[must_use]
    pub const fn new(config: ShedderConfig) -> Self {
        Self { config, in_flight: BTreeMap::new() }
    }

    /// Admits a request, which counts as in flight until [`Shedder::finish`].
    ///
    /// # Errors
    ///
    /// If it is shed. It must not be finished then.
    pub fn admit(&mut self, state: OverloadState, class: PriorityClass) -> Result<(), Shed> {
        if let Some(reason) = self.refusal(state, class) {
            return Err(Shed { reason, retry_after: self.retry_after(state) });
        }
        *self.in_flight.entry(class).or_default() += 1;
        Ok(())
    }

    /// Ends an admitted request, regardless of its result.
    ///
    /// # Panics
    ///
    /// If more is finished than was admitted: the limits would grow with each such call.
    pub fn finish(&mut self, class: PriorityClass) {
        let left = self.in_flight(class).checked_sub(1);
        assert!(left.is_some(), "work of {class:?} finished that was never admitted");
        self.in_flight.insert(class, left.unwrap_or(0));
    }

    /// Number of admitted requests of a class that are not finished.
    #[must_use]
    pub fn in_flight(&self, class: PriorityClass) -> u32 {
        self.in_flight.get(&class).copied().unwrap_or(0)
    }

    fn refusal(&self, state: OverloadState, class: PriorityClass) -> Option<ShedReason> {
        // Control messages have no limit, and are never refused.
        let max = self.config.max_of(class)?;

        let max_while_shed =
            if class == PriorityClass::Dispatch { 0 } else { self.config.shed_max };
        if is_shed(state, class) && self.in_flight(class) >= max_while_shed {
            return Some(ShedReason::Overload(state));
        }
        if self.in_flight(class) >= max {
            return Some(ShedReason::ClassFull);
        }
        (self.all_in_flight() >= self.config.all_max).then_some(ShedReason::AllFull)
    }

    fn all_in_flight(&self) -> u32 {
        [PriorityClass::Dispatch, PriorityClass::Progress, PriorityClass::Bulk]
            .map(|class| self.in_flight(class))
            .iter()
            .sum()
    }

    fn retry_after(&self, state: OverloadState) -> Duration {
        match state {
            OverloadState::Healthy | OverloadState::Busy => self.config.retry_after,
            OverloadState::Stressed => self.config.retry_after * 2,
            OverloadState::Overloaded => self.config.retry_after * 5,
        }
    }
}

/// Whether a node in this state sheds requests of this class.
#[must_use]
pub fn is_shed(state: OverloadState, class: PriorityClass) -> bool {
    shed_from(state).is_some_and(|shed| class >= shed)
}

/// The highest-priority class that a node sheds in this state.
const fn shed_from(state: OverloadState) -> Option<PriorityClass> {
    match state {
        OverloadState::Healthy => None,
        OverloadState::Busy => Some(PriorityClass::Bulk),
        OverloadState::Stressed => Some(PriorityClass::Progress),
        OverloadState::Overloaded => Some(PriorityClass::Dispatch),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const CLASSES: [PriorityClass; 4] = [
        PriorityClass::Control,
        PriorityClass::Dispatch,
        PriorityClass::Progress,
        PriorityClass::Bulk,
    ];

    fn shedder() -> Shedder {
        Shedder::new(ShedderConfig::DEFAULT)
    }

    #[test]
    fn bpr_01_each_state_sheds_one_class_more() {
        for (state, passing) in OverloadState::ALL.into_iter().zip([4, 3, 2, 1]) {
            let passes_at_will = |class: &PriorityClass| {
                let mut shedder = shedder();
                (0..100).all(|_| shedder.admit(state, *class).is_ok())
            };
            let passed: Vec<PriorityClass> = CLASSES.into_iter().filter(passes_at_will).collect();
            assert_eq!(passed, CLASSES[..passing], "while {state:?}");
        }
    }

    #[test]
    fn bpr_02_a_few_reads_pass_however_loaded_the_node_is() {
        for class in [PriorityClass::Progress, PriorityClass::Bulk] {
            let mut shedder = shedder();
            for n in 0..10 {
                assert_eq!(shedder.admit(OverloadState::Overloaded, class), Ok(()), "{n}");
            }
            assert!(shedder.admit(OverloadState::Overloaded, class).is_err());
            shedder.finish(class);
            assert_eq!(shedder.admit(OverloadState::Overloaded, class), Ok(()), "one is done");
        }
    }

    #[test]
    fn bpr_01_a_refusal_says_why_and_when_to_come_back() {
        let mut shedder = shedder();
        (0..10).for_each(|_| shedder.admit(OverloadState::Stressed, PriorityClass::Bulk).unwrap());

        let shed = shedder.admit(OverloadState::Stressed, PriorityClass::Bulk).unwrap_err();

        assert_eq!(shed.reason, ShedReason::Overload(OverloadState::Stressed));
        assert_eq!(shed.retry_after, Duration::from_secs(2));
    }

    #[test]
    fn bpr_03_each_class_has_its_limit_and_control_none() {
        let rows = [
            (PriorityClass::Dispatch, 500),
            (PriorityClass::Progress, 300),
            (PriorityClass::Bulk, 200),
        ];
        for (class, max) in rows {
            let mut shedder = shedder();
            for n in 0..max {
                assert_eq!(
                    shedder.admit(OverloadState::Healthy, class),
                    Ok(()),
                    "{n} of {class:?}"
                );
            }
            let shed = shedder.admit(OverloadState::Healthy, class).unwrap_err();
            assert_eq!(shed.reason, ShedReason::ClassFull);
            for _ in 0..10_000 {
                assert_eq!(
                    shedder.admit(OverloadState::Overloaded, PriorityClass::Control),
                    Ok(())
                );
            }
            shedder.finish(class);
            assert_eq!(shedder.admit(OverloadState::Healthy, class), Ok(()));
        }
    }

    #[test]
    fn bpr_03_all_classes_together_have_a_limit_too() {
        let config = ShedderConfig { all_max: 600, ..ShedderConfig::DEFAULT };
        let mut shedder = Shedder::new(config);
        (0..1_000)
            .for_each(|_| shedder.admit(OverloadState::Healthy, PriorityClass::Control).unwrap());
        (0..500)
            .for_each(|_| shedder.admit(OverloadState::Healthy, PriorityClass::Dispatch).unwrap());
        (0..100)
            .for_each(|_| shedder.admit(OverloadState::Healthy, PriorityClass::Progress).unwrap());

        let shed = shedder.admit(OverloadState::Healthy, PriorityClass::Progress).unwrap_err();

        assert_eq!(shed.reason, ShedReason::AllFull);
    }

    proptest! {
        #[test]
        fn bpr_03_counts_return_to_zero(
            steps in proptest::collection::vec((0usize..4, 0usize..4, any::<bool>()), 0..2_000),
        ) {
            let (mut shedder, mut running) = (shedder(), Vec::new());
            for (state, class, finishes) in steps {
                let (state, class) = (OverloadState::ALL[state], CLASSES[class]);
                if finishes {
                    running.pop().into_iter().for_each(|class| shedder.finish(class));
                } else if shedder.admit(state, class).is_ok() {
                    running.push(class);
                } else {
                    prop_assert_ne!(class, PriorityClass::Control, "control was shed while {:?}", state);
                }
            }
            running.into_iter().for_each(|class| shedder.finish(class));
            prop_assert!(CLASSES.iter().all(|&class| shedder.in_flight(class) == 0));
        }
    }
}
