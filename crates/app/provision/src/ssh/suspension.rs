//! Tells the user when this process was suspended, as by Ctrl-Z or a laptop's sleep.
//!
//! The managers stop with the process, so afterwards it looks as if the hosts had failed.

use std::convert::Infallible;
use std::time::{Duration, SystemTime};

use tokio::task::spawn_blocking;
use tokio::time::sleep;

const CHECK_EVERY: Duration = Duration::from_millis(250);
/// A shorter pause is well within the workers' leases.
const SUSPENSION_MIN: Duration = Duration::from_secs(5);

/// Calls `report` after each suspension, until the task is dropped.
#[expect(clippy::disallowed_methods, reason = "the monotonic clock stops while a machine sleeps")]
pub(super) async fn report_suspensions(report: fn(&str)) -> Infallible {
    let mut previous = SystemTime::now();
    loop {
        sleep(CHECK_EVERY).await;
        let now = SystemTime::now();
        if let Some(warning) = suspension_warning(previous, now) {
            spawn_blocking(move || report(&warning));
        }
        previous = now;
    }
}

fn suspension_warning(previous: SystemTime, now: SystemTime) -> Option<String> {
    // A clock that was set back does not indicate a suspension.
    let pause = now.duration_since(previous).ok().filter(|pause| *pause >= SUSPENSION_MIN)?;
    Some(format!(
        "warning: this command was suspended for {} s; with --on ssh, that can lose workers and \
         their metrics even though the hosts and the network are healthy",
        pause.as_secs()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_pause_is_a_suspension() {
        let at = |seconds| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);

        assert!(suspension_warning(at(10), at(30)).unwrap().contains("suspended for 20 s"));
        assert_eq!(suspension_warning(at(10), at(12)), None);
        assert_eq!(suspension_warning(at(30), at(10)), None);
    }
}
