//! A high-resolution timer for iteration starts. Tokio's timer has a resolution of a millisecond,
//! which would send the requests of a high rate in bursts.

use std::io;
use std::time::{Duration, Instant};

use hyperscale_net::clock;
use hyperscale_system::Timer;

use crate::core_time::CoreTime;

/// On a busy core, a wait of up to this length is usually over once the other tasks have run.
const SHORT_WAIT_MAX: Duration = Duration::from_micros(50);

#[derive(Debug)]
pub(crate) struct Alarm {
    /// `None` in virtual time, which only Tokio's timer follows.
    timer: Option<Timer>,
    /// The instant for which the timer is armed.
    armed_for: Option<Instant>,
}

impl Alarm {
    pub(crate) fn new(time: CoreTime) -> io::Result<Self> {
        let timer = (time == CoreTime::Real).then(Timer::new).transpose()?;
        Ok(Self { timer, armed_for: None })
    }

    /// Waits until an instant. This is cancel safe.
    pub(crate) async fn at(&mut self, at: Instant) {
        if self.timer.is_none() {
            return clock::sleep_until(at).await;
        }

        // Arming the timer and handling its interrupt cost about as much as a request does.
        let mut remaining = time_until(at);
        if remaining <= SHORT_WAIT_MAX {
            tokio::task::yield_now().await;
            remaining = time_until(at);
        }

        while !remaining.is_zero() {
            if let Err(error) = self.wait_for_timer(at, remaining).await {
                tracing::error!(%error, "timer failed, iterations now start with millisecond precision");
                return clock::sleep_until(at).await;
            }
            remaining = time_until(at);
        }
    }

    async fn wait_for_timer(&mut self, at: Instant, remaining: Duration) -> io::Result<()> {
        let Some(timer) = &mut self.timer else { return Ok(()) };
        if self.armed_for != Some(at) {
            timer.set(remaining)?;
            self.armed_for = Some(at);
        }

        timer.fired().await?;
        self.armed_for = None;
        Ok(())
    }
}

fn time_until(at: Instant) -> Duration {
    at.saturating_duration_since(clock::now())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_cancelled_alarm_fires_at_its_next_time_and_not_before() {
        let mut alarm = Alarm::new(CoreTime::Real).unwrap();
        let far = clock::now() + Duration::from_secs(3_600);
        let given_up = tokio::time::timeout(Duration::from_millis(5), alarm.at(far)).await;
        assert!(given_up.is_err(), "an hour has not passed");

        for micros in [10_000, 300, 2_000, 1] {
            let at = clock::now() + Duration::from_micros(micros);
            alarm.at(at).await;
            assert!(clock::now() >= at, "rang before {micros} us had passed");
        }
    }

    #[tokio::test]
    async fn an_alarm_that_fired_unnoticed_does_not_end_the_next_wait() {
        let mut alarm = Alarm::new(CoreTime::Real).unwrap();
        tokio::select! {
            biased;
            () = alarm.at(clock::now() + Duration::from_millis(2)) => {}
            () = std::future::ready(()) => {}
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
        let at = clock::now() + Duration::from_millis(10);

        alarm.at(at).await;

        assert!(clock::now() >= at);
    }
}
