//! The CPU time of this process's browsers. A scan takes milliseconds, so it runs on a dedicated
//! thread.

use std::collections::BTreeMap;
use std::num::NonZero;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use hyperscale_net::clock;
use hyperscale_system::usage::MachineUsage;

const EVERY: Duration = Duration::from_millis(500);
/// Lower bound of the available cores, so that nearly idle browsers are not blamed for a saturated
/// machine.
const CORES_MIN: f64 = 0.25;

static USAGE: Mutex<Usage> =
    Mutex::new(Usage { drivers: Vec::new(), has_thread: false, used: Some(0.0), available: 1.0 });

struct Usage {
    drivers: Vec<u32>,
    has_thread: bool,
    /// Cores that the browsers used in the last interval, if the system tells.
    used: Option<f64>,
    /// `used` plus the idle cores.
    available: f64,
}

fn usage() -> MutexGuard<'static, Usage> {
    USAGE.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The CPU usage of this process's browsers, in thousandths of the CPU time available to them.
/// `quota` is in cores. `None` if browsers run, and the system does not tell.
#[must_use]
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "thousandths")]
pub(crate) fn cpu_share(quota: Option<f64>) -> Option<u16> {
    let Usage { used, available, .. } = *usage();
    let all = available.min(quota.unwrap_or(f64::MAX));
    Some(((used? / all).min(1.0) * 1_000.0).round() as u16)
}

/// Includes a driver and its descendants in the measurement until it is dropped.
pub(crate) struct Watch(u32);

impl Watch {
    pub(super) fn new(driver: u32) -> std::io::Result<Self> {
        let mut usage = usage();
        if !usage.has_thread {
            std::thread::Builder::new().name("browsers".to_owned()).spawn(watch)?;
            usage.has_thread = true;
        }
        usage.drivers.push(driver);
        Ok(Self(driver))
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        usage().drivers.retain(|driver| *driver != self.0);
    }
}

#[expect(clippy::cast_precision_loss, reason = "a number of cores")]
fn watch() {
    let cores = std::thread::available_parallelism().map_or(1, NonZero::get) as f64;
    let (mut since, mut before, mut idle_before) = (clock::now(), BTreeMap::new(), Duration::ZERO);
    loop {
        let drivers = usage().drivers.clone();
        let measured = MachineUsage::read().map(|machine| {
            let at = clock::now();
            let now: BTreeMap<_, _> = drivers.iter().map(|&it| (it, machine.of_tree(it))).collect();
            let in_cores =
                |time: Duration| time.as_secs_f64() / (at - since).as_secs_f64().max(f64::EPSILON);
            let spent = |(driver, time): (&u32, &Duration)| time.checked_sub(*before.get(driver)?);
            let used = in_cores(now.iter().filter_map(spent).sum());
            let idle = in_cores(machine.idle.saturating_sub(idle_before));
            (since, before, idle_before) = (at, now, machine.idle);
            (used, (used + idle).clamp(CORES_MIN, cores))
        });
        let mut usage = usage();
        if usage.drivers.is_empty() {
            (usage.has_thread, usage.used) = (false, Some(0.0));
            return;
        }
        let (used, available) = measured.unzip();
        (usage.used, usage.available) = (used, available.unwrap_or(cores));
        drop(usage);
        std::thread::park_timeout(EVERY);
    }
}
