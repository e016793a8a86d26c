use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use hyperscale_model::SplitMix;

use super::Audience::{Exactly, OtherVus, Subscribers};
use super::undelivered::Undelivered;
use super::*;
use crate::{Fixed, SeriesKey, SparseHistogram, Tags, Unit, Values};

/// A job whose senders and receivers are on different workers. Its times are in milliseconds.
#[derive(Default)]
struct Job {
    senders: DeliveryLog,
    receivers: DeliveryLog,
    times: SparseHistogram,
    route: u64,
}

impl Job {
    fn listen(mut self, count: i64, during: Range<u64>) -> Self {
        self.receivers.listeners.add(during.start * 1_000, count);
        self.receivers.listeners.add(during.end * 1_000, -count);
        self
    }

    /// Sends a message every 100 ms, which arrives `arrivals` times after 20 ms.
    fn send(mut self, audience: Audience, during: Range<u64>, arrivals: u32) -> Self {
        for millis in during.step_by(100) {
            let id = SplitMix::new(millis + self.route).next_u64();
            let sent = Some(SentMessage { at: millis * 1_000, route: self.route, audience });
            let sender_listens = audience == OtherVus;
            self.senders.add_message(id, TrackedMessage { sent, sender_listens, arrivals: 0 });

            if arrivals > 0 {
                self.receivers.add_message(id, TrackedMessage { arrivals, ..Default::default() });
                self.receivers.arrivals += u64::from(arrivals);
                self.times.record_many(Duration::from_millis(20).into(), arrivals.into());
            }
        }
        self
    }

    fn on_another_topic(self) -> Self {
        Self { route: self.route + 1, ..self }
    }

    /// The number of unknown values of the metric `delivery` or `lost`.
    fn unknown(&self, metric: &str) -> Option<f64> {
        let key = |name: &str| {
            Arc::new(SeriesKey { metric: name.into(), tags: Tags::default(), unit: Unit::NONE })
        };
        let series = vec![
            (key("delivery"), Values::Distribution(self.times.clone())),
            (key("lost"), Values::Counter(Fixed::default())),
        ];
        let mut log = self.receivers.clone();
        log.merge(&self.senders);
        log.metrics = ["delivery", "lost"].map(str::to_owned).into();
        let mut window = self.senders.clone();
        window.reduce_to_sends(&log);

        let mut counts = Vec::new();
        Undelivered::of(&log, &series, Duration::from_secs(10))?.count(&window, &mut counts);
        counts.iter().find_map(|(key, values)| match values {
            Values::Counter(count) if key.metric == metric => Some(count.get().round()),
            _ => None,
        })
    }
}

#[test]
fn a_lost_broadcast_is_missing_once_for_each_receiver() {
    let job = Job::default().listen(10, 0..10_000).send(OtherVus, 0..2_000, 9);

    let job = job.send(OtherVus, 2_000..8_000, 0);

    assert_eq!(job.unknown("delivery"), Some(60.0 * 9.0));
}

#[test]
fn a_broadcast_that_loses_most_of_its_receivers_is_missing_for_them() {
    let job = Job::default().listen(10, 0..10_000).send(OtherVus, 0..2_000, 9);

    let job = job.send(OtherVus, 2_000..8_000, 1);

    assert_eq!(job.unknown("delivery"), Some(60.0 * 8.0));
}

#[test]
fn receivers_that_have_left_are_not_missing() {
    let job = Job::default().listen(2, 0..10_000).listen(8, 0..2_000).send(OtherVus, 0..1_900, 9);

    let job = job.send(OtherVus, 2_000..8_000, 1);

    assert_eq!(job.unknown("delivery"), Some(0.0));
}

#[test]
fn messages_in_flight_at_the_end_are_not_missing() {
    for audience in [OtherVus, Subscribers, Exactly(9)] {
        let job = Job::default().listen(10, 0..10_000).send(audience, 0..9_800, 9);

        let job = job.send(audience, 9_800..10_000, 0);

        assert_eq!(job.unknown("delivery"), Some(0.0), "{audience:?}");
    }
}

#[test]
fn a_vu_that_is_alone_or_whose_receivers_are_joining_misses_nothing() {
    let job = Job::default().listen(1, 0..10_000).listen(1, 3_000..6_000);

    let job = job.send(OtherVus, 0..3_300, 0).send(OtherVus, 3_300..6_000, 1);
    let job = job.send(OtherVus, 6_000..10_000, 0);

    assert_eq!(job.unknown("delivery"), Some(0.0));
}

#[test]
fn a_topic_misses_nothing_until_it_has_subscribers() {
    let job = Job::default().listen(1, 0..10_000);

    let job = job.send(Subscribers, 0..4_000, 0).send(Subscribers, 4_000..6_000, 1);
    let job = job.on_another_topic().send(Subscribers, 0..10_000, 0);

    assert_eq!(job.unknown("delivery"), Some(0.0));
}

#[test]
fn only_losses_after_the_last_delivery_are_unknown_to_the_loss_counter() {
    let job = Job::default().listen(1, 0..10_000).send(Subscribers, 0..1_000, 1);

    let job = job.send(Subscribers, 1_000..2_000, 0).send(Subscribers, 2_000..3_000, 1);
    let job = job.on_another_topic().send(Subscribers, 3_000..5_000, 0);

    assert_eq!([job.unknown("delivery"), job.unknown("lost")], [Some(30.0), Some(20.0)]);
}

#[test]
fn each_declared_receiver_must_get_a_message_even_if_it_connects_later() {
    let job = Job::default().listen(3, 5_000..10_000).send(Exactly(3), 0..2_000, 1);

    assert_eq!([job.unknown("delivery"), job.unknown("lost")], [Some(40.0), Some(0.0)]);
}

#[test]
fn a_sample_estimates_the_losses_and_invents_none() {
    let healthy = Job::default().listen(2, 0..2_000_000).send(OtherVus, 0..1_000_000, 1);
    assert_eq!(healthy.unknown("delivery"), Some(0.0));

    let faulty = healthy.send(OtherVus, 1_000_000..2_000_000, 0);

    assert_eq!(faulty.senders.messages.len(), DeliveryLog::MESSAGES_MAX);
    assert!((8_000.0..12_000.0).contains(&faulty.unknown("delivery").unwrap()));
}

#[test]
fn nothing_is_missing_if_a_worker_does_not_report_its_arrivals() {
    let job = Job::default().listen(2, 0..10_000).send(OtherVus, 0..2_000, 1);
    let mut job = job.send(OtherVus, 2_000..4_000, 0);

    job.times.record_many(Duration::from_millis(20).into(), 20);

    assert_eq!(job.unknown("delivery"), None);
}

#[test]
fn rounded_listener_counts_do_not_depend_on_the_order_of_merging() {
    let mut many = ListenerChanges::default();
    (0..10_000).for_each(|at| many.add(at, 1));
    let mut few = ListenerChanges::default();
    few.add(20_001, -10_000);

    let mut few_first = few.clone();
    few_first.merge(&many);
    many.merge(&few);

    assert_eq!(few_first, many);
    assert_eq!(many.present_until(15_000, 10_000), 20_000);
}

#[test]
fn a_broadcast_that_reaches_few_says_how_many_were_listening() {
    let job = Job::default().listen(10, 0..10_000).send(OtherVus, 2_000..8_000, 1);
    let mut log = job.receivers.clone();
    log.merge(&job.senders);

    assert_eq!(log.reach(), Some(super::Reach { recipients: 1.0, listeners: 9.0 }));
}
