//! A high-resolution timer for iteration starts. Tokio's timer has a resolution of a millisecond,
//! and the delay of a start counts as latency.

#[cfg(not(test))]
pub(crate) use exact::Alarm;
// Only Tokio's timer follows the virtual time of tests.
#[cfg(test)]
pub(crate) use plain::Alarm;

mod exact {
    use std::io;
    use std::time::Instant;

    use hyperscale_net::clock;
    use hyperscale_system::Timer;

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
            while clock::now() < at {
                let fired = match self.arm(at) {
                    Ok(()) => self.fired().await,
                    Err(error) => Err(error),
                };
                if let Err(error) = fired {
                    tracing::error!(%error, "timer failed, iterations now start with millisecond precision");
                    return clock::sleep_until(at).await;
                }
            }
        }

        fn arm(&mut self, at: Instant) -> io::Result<()> {
            if self.armed_for == Some(at) {
                return Ok(());
            }
            self.timer.set(at.saturating_duration_since(clock::now()))?;
            self.armed_for = Some(at);
            Ok(())
        }

        async fn fired(&mut self) -> io::Result<()> {
            self.timer.fired().await?;
            self.armed_for = None;
            Ok(())
        }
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
}
