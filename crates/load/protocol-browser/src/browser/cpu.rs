//! The CPU time of this process's browsers. A scan takes milliseconds, so it runs on a dedicated
//! thread.

use std::collections::BTreeMap;
use std::num::NonZero;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use hyperscale_net::clock;
use hyperscale_system::usage::MachineUsage;

const SAMPLE_INTERVAL: Duration = Duration::from_millis(500);
/// Lower bound of the available cores, so that nearly idle browsers are not blamed for a saturated
/// machine.
const CORES_MIN: f64 = 0.25;

static USAGE: Mutex<Usage> =
    Mutex::new(Usage { drivers: Vec::new(), has_thread: false, used: Some(0.0), available: 1.0 });

struct Usage {
    /// The process IDs of the drivers, which are the Node.js processes that start the browsers.
    drivers: Vec<u32>,
    has_thread: bool,
    /// Cores that the browsers used in the last interval, or `None` if that is unknown.
    used: Option<f64>,
    /// `used` plus the idle cores.
    available: f64,
}

fn usage() -> MutexGuard<'static, Usage> {
    USAGE.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The CPU usage of this process's browsers, in thousandths of the CPU time available to them.
/// `quota` is in cores. `None` if browsers run, and the system does not report their usage.
#[must_use]
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "thousandths")]
pub(crate) fn cpu_share(quota: Option<f64>) -> Option<u16> {
    let Usage { used, available, .. } = *usage();
    let capacity = available.min(quota.unwrap_or(f64::MAX));
    Some(((used? / capacity).min(1.0) * 1_000.0).round() as u16)
}

/// Includes a driver and its descendants in the measurement until it is dropped.
pub(crate) struct TrackedDriver(u32);

impl TrackedDriver {
    pub(super) fn new(driver: u32) -> std::io::Result<Self> {
        let mut usage = usage();
        if !usage.has_thread {
            std::thread::Builder::new()
                .name("browsers".to_owned())
                .spawn(measure_while_drivers_run)?;
            usage.has_thread = true;
        }
        usage.drivers.push(driver);
        Ok(Self(driver))
    }
}

impl Drop for TrackedDriver {
    fn drop(&mut self) {
        usage().drivers.retain(|driver| *driver != self.0);
    }
}

/// Updates [`USAGE`] periodically, and returns when the last driver has ended. The engine reads the
/// result through `cpu_share`, to detect an overloaded worker.
#[expect(clippy::cast_precision_loss, reason = "a number of cores")]
fn measure_while_drivers_run() {
    let cores = std::thread::available_parallelism().map_or(1, NonZero::get) as f64;
    // This reading has no drivers, so the first interval reports no usage.
    let mut previous =
        CpuTimes { at: clock::now(), by_driver: BTreeMap::new(), idle: Duration::ZERO };

    loop {
        // The lock is not held during the scan, because the engine's threads take it too.
        let drivers = usage().drivers.clone();
        let current = CpuTimes::read(&drivers);

        // Deciding under the lock ensures that a new driver either is seen here, or starts a thread.
        let mut usage = usage();
        if usage.drivers.is_empty() {
            usage.has_thread = false;
            usage.used = Some(0.0);
            return;
        }

        if let Some(current) = current {
            let CoreUsage { used, idle } = current.usage_since(&previous);
            usage.used = Some(used);
            usage.available = (used + idle).clamp(CORES_MIN, cores);
            previous = current;
        } else {
            // The system does not report CPU times.
            usage.used = None;
            usage.available = cores;
        }

        drop(usage);
        // Nothing unparks this thread, so this only sleeps.
        std::thread::park_timeout(SAMPLE_INTERVAL);
    }
}

/// Cumulative CPU times at one instant.
struct CpuTimes {
    at: Instant,
    /// The time of each driver and its descendants, by process ID.
    by_driver: BTreeMap<u32, Duration>,
    /// The idle time of the machine.
    idle: Duration,
}

/// The average number of cores that browsers used, and that were idle, during an interval.
struct CoreUsage {
    used: f64,
    idle: f64,
}

impl CpuTimes {
    fn read(drivers: &[u32]) -> Option<Self> {
        let machine = MachineUsage::read()?;
        let at = clock::now();
        let by_driver = drivers.iter().map(|&driver| (driver, machine.of_tree(driver))).collect();
        Some(Self { at, by_driver, idle: machine.idle })
    }

    /// Compares two readings. A driver counts only if it is in both.
    fn usage_since(&self, previous: &Self) -> CoreUsage {
        let mut used = Duration::ZERO;
        for (driver, time) in &self.by_driver {
            if let Some(&previous_time) = previous.by_driver.get(driver) {
                used += time.saturating_sub(previous_time);
            }
        }
        let idle = self.idle.saturating_sub(previous.idle);

        let seconds = (self.at - previous.at).as_secs_f64().max(f64::EPSILON);
        CoreUsage { used: used.as_secs_f64() / seconds, idle: idle.as_secs_f64() / seconds }
    }
}
