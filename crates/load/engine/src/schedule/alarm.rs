//! A high-resolution timer for iteration starts. Tokio's timer has a resolution of a millisecond,
//! and the delay of a start counts as latency.

#[cfg(not(test))]
pub(crate) use exact::Alarm;
// Only Tokio's timer follows the virtual time of tests.
#[cfg(test)]
pub(crate) use plain::Alarm;

mod exact {
    use std::io;
    use std::time::{Duration, Instant};

    use hyperscale_net::clock;
    use hyperscale_system::Timer;

    /// On a busy core, a wait of up to this length is usually over once the other tasks have run.
    const SHORT_WAIT_MAX: Duration = Duration::from_micros(50);

    #[derive(Debug)]
    pub(crate) struct Alarm {
        timer: Timer,
        /// The instant for which the timer is armed.
        armed_for: Option<Instant>,
    }

    impl Alarm {
        pub(crate) fn new() -> io::Result<Self> {
            Ok(Self { timer: Timer::new()?, armed_for: None })
        }

        /// Waits until an instant. This is cancel safe.
        pub(crate) async fn at(&mut self, at: Instant) {
            // Arming the timer and handling its interrupt cost about as much as a request does.
            let mut remaining = time_until(at);
            if remaining <= SHORT_WAIT_MAX {
                tokio::task::yield_now().await;
                remaining = time_until(at);
            }

            while !remaining.is_zero() {
                let fired = match self.arm(at, remaining) {
                    Ok(()) => self.fired().await,
                    Err(error) => Err(error),
                };
                if let Err(error) = fired {
                    tracing::error!(%error, "timer failed, iterations now start with millisecond precision");
                    return clock::sleep_until(at).await;
                }
                remaining = time_until(at);
            }
        }

        fn arm(&mut self, at: Instant, remaining: Duration) -> io::Result<()> {
            if self.armed_for == Some(at) {
                return Ok(());
            }
            self.timer.set(remaining)?;
            self.armed_for = Some(at);
            Ok(())
        }

        async fn fired(&mut self) -> io::Result<()> {
            self.timer.fired().await?;
            self.armed_for = None;
            Ok(())
        }
    }

    fn time_until(at: Instant) -> Duration {
        at.saturating_duration_since(clock::now())
    }
}

#[cfg(test)]
mod plain {
    use std::io;
    use std::time::Instant;

    use hyperscale_net::clock;

    /// Tokio's timer.
    #[derive(Debug)]
    pub(crate) struct Alarm;

    impl Alarm {
        pub(crate) fn new() -> io::Result<Self> {
            Ok(Self)
        }

        pub(crate) async fn at(&mut self, at: Instant) {
            clock::sleep_until(at).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use hyperscale_net::clock;

    use super::exact::Alarm;

    #[tokio::test]
    async fn a_cancelled_alarm_fires_at_its_next_time_and_not_before() {
        let mut alarm = Alarm::new().unwrap();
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
        let mut alarm = Alarm::new().unwrap();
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
