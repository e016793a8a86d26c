//! Overload state of this process.
//!
//! All roles of a process share a thread, so the delay of that thread is the response time that all
//! other nodes see. For gates and managers, the CPU time of that thread counts too. That of load
//! threads does not, because workers are meant to use it.

use std::sync::Arc;
use std::time::Duration;

use hyperscale_engine::thread_busy;
use hyperscale_model::OverloadState;
use hyperscale_resilience::{OverloadConfig, OverloadDetector, OverloadSample};
use hyperscale_system::CpuQuota;
use hyperscale_system::memory::MemoryGauge;

use crate::clock::Clock;
use crate::telemetry::observe::{Count, Observer};

/// Interval at which the thread's scheduling delay is measured.
const TICK: Duration = Duration::from_millis(100);
/// Number of measurements per sample.
const TICKS_PER_SAMPLE: u32 = 10;

/// Only a noticeable delay counts, however low it was before. With this minimum baseline, the
/// relative growth of a latency is never graded worse than its absolute value.
const CONFIG: OverloadConfig =
    OverloadConfig { baseline_min: Duration::from_secs(1), ..OverloadConfig::DEFAULT };

/// The fraction of its available CPU time that a thread has used. `quota` is in cores.
fn cpu_share(busy: Duration, wall: Duration, quota: Option<f64>) -> f64 {
    // One thread cannot use more than one core, however large the quota is.
    let available_cores = quota.map_or(1.0, |cores| cores.min(1.0));
    busy.as_secs_f64() / (wall.max(TICK).as_secs_f64() * available_cores)
}

/// Monitors the current thread, and reports changes of the overload state to the observer.
pub(crate) async fn watch(observer: Arc<Observer>, memory: MemoryGauge, counts_cpu: bool) {
    let quota = CpuQuota::of_this_process().cores();
    let clock = observer.clock();
    let mut detector = OverloadDetector::new(CONFIG);

    loop {
        let began = clock.now();
        let busy_before = thread_busy();
        let delay = measure_worst_delay(clock).await;

        // Memory and CPU are fractions of their limits. A value of 0 never signals overload, so it
        // replaces one that is unknown or does not count.
        let used = memory.read().map_or(0.0, |memory| memory.share());
        let busy = thread_busy().saturating_sub(busy_before);
        let cpu = cpu_share(busy, clock.now().since(began), quota);
        let cpu = if counts_cpu { cpu } else { 0.0 };
        let sample = OverloadSample { latency: Some(delay), cpu, memory: used };

        // The detector returns a state only when it changes.
        if let Some(state) = detector.sample(clock.now(), sample) {
            observer.set_overload(state);
            if state > OverloadState::Healthy {
                observer.count(Count::Overloaded);
                let late_ms = delay.as_millis();
                tracing::warn!(?state, late_ms, cpu, memory = used, "node overloaded");
            } else {
                tracing::info!("node no longer overloaded");
            }
        }
    }
}

/// Sleeps through the ticks of one sample, and returns the longest delay of a wake-up.
async fn measure_worst_delay(clock: Clock) -> Duration {
    let mut worst = Duration::ZERO;
    for _ in 0..TICKS_PER_SAMPLE {
        let due = clock.now() + TICK;
        clock.sleep_until(Some(due)).await;
        worst = worst.max(clock.now().since(due));
    }
    worst
}

#[cfg(test)]
mod tests {
    use hyperscale_model::Time;

    use super::*;

    /// The state after ten samples with this delay.
    fn after(late: Duration) -> OverloadState {
        let mut detector = OverloadDetector::new(CONFIG);
        let sample = OverloadSample { latency: Some(late), cpu: 0.0, memory: 0.0 };
        (0..10)
            .filter_map(|second| detector.sample(Time::from_secs(second), sample))
            .last()
            .unwrap_or_default()
    }

    #[test]
    fn a_thread_that_is_punctual_but_uses_all_its_cpu_is_overloaded() {
        let (second, mut detector) = (Duration::from_secs(1), OverloadDetector::new(CONFIG));
        let cpu = cpu_share(second / 2, second, Some(0.5));
        let sample = OverloadSample { latency: Some(Duration::ZERO), cpu, memory: 0.0 };

        let states = (0..10).filter_map(|at| detector.sample(Time::from_secs(at), sample));

        assert_eq!(states.last(), Some(OverloadState::Overloaded));
        assert!(cpu_share(second / 2, second, Some(8.0)) < 0.7, "one thread has one core");
    }

    #[test]
    fn only_noticeable_delays_count_as_overload() {
        assert_eq!(after(Duration::from_millis(150)), OverloadState::Healthy);
        assert_eq!(after(Duration::from_millis(300)), OverloadState::Busy);
        assert_eq!(after(Duration::from_millis(600)), OverloadState::Stressed);
        assert_eq!(after(Duration::from_millis(1_900)), OverloadState::Stressed);
        assert_eq!(after(Duration::from_secs(3)), OverloadState::Overloaded);
    }
}
