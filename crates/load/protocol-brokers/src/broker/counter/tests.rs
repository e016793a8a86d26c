use std::collections::BTreeSet;

use bytes::Bytes;
use proptest::prelude::*;

use super::*;
use crate::broker::stamp::{STAMP_HEADER, Stamper};
use crate::broker::step::Message;

const RUN: u64 = 7;
const MESSAGES: usize = 30;

/// Where the consumer is, relative to the producer.
enum Consumer {
    SameWorker,
    OtherWorker,
    OtherRun,
}

#[derive(Debug, PartialEq)]
struct Totals {
    lost: f64,
    duplicated: f64,
}

/// Publishes [`MESSAGES`] messages, of which the `void` ones are not confirmed. `arrivals` has the
/// index and the assignment of each message that reaches the consumer.
fn simulate(
    arrivals: &[(usize, Option<u64>)],
    void: &BTreeSet<usize>,
    receivers: Option<u32>,
    consumer: Consumer,
) -> Totals {
    let message = Message {
        topic: String::new(),
        payload: Bytes::new(),
        headers: Vec::new(),
        is_stamped: true,
        receivers,
    };
    let producer_ledger = Ledger::new(RUN);
    let mut stamper = Stamper::new(&producer_ledger);
    let consumer_ledger = match consumer {
        Consumer::SameWorker => producer_ledger,
        Consumer::OtherWorker => Ledger::new(RUN),
        Consumer::OtherRun => Ledger::new(RUN + 1),
    };
    let mut counter = DeliveryCounter::new(&consumer_ledger, None);

    let mut values = Vec::new();
    let mut stamps = Vec::new();
    let mut arrivals = arrivals.iter().peekable();
    for published in 0..MESSAGES {
        stamps.push(stamper.next_stamp(&message, 0).unwrap());
        // A message arrives as early as the order allows, so before its outcome is known.
        while let Some(&(index, assignment)) = arrivals.next_if(|(index, _)| *index <= published) {
            let headers = vec![(STAMP_HEADER.to_owned(), stamps[index].clone().into())];
            counter.count(&Delivery { headers, assignment, ..Delivery::default() }, &mut values);
        }
        let revoked_credits = stamper.settle(!void.contains(&published));
        values.push((Metric::Lost as usize, revoked_credits.into()));
    }

    Totals { lost: sum(&values, Metric::Lost), duplicated: sum(&values, Metric::Duplicated) }
}

fn sum(values: &[(usize, f64)], metric: Metric) -> f64 {
    values.iter().filter(|(index, _)| *index == metric as usize).map(|(_, value)| value).sum()
}

fn to_float(count: usize) -> f64 {
    u32::try_from(count).unwrap().into()
}

#[test]
fn messages_of_other_consumers_and_other_runs_are_not_losses() {
    let no_voids = &BTreeSet::new();

    let reassigned = [(3, Some(1)), (9, Some(2)), (11, Some(2))];
    let totals = simulate(&reassigned, no_voids, None, Consumer::OtherWorker);
    assert_eq!(totals, Totals { lost: 1.0, duplicated: 0.0 });

    let shared_queue = [(3, None), (9, None), (5, None), (9, None)];
    let totals = simulate(&shared_queue, no_voids, None, Consumer::OtherWorker);
    assert_eq!(totals, Totals { lost: 0.0, duplicated: 1.0 });

    let foreign = [(3, Some(1)), (9, Some(1)), (9, Some(1))];
    let totals = simulate(&foreign, no_voids, Some(1), Consumer::OtherRun);
    assert_eq!(totals, Totals { lost: 0.0, duplicated: 0.0 });
}

proptest! {
    #[test]
    fn counts_are_those_of_a_set_in_any_order(
        numbers in prop::collection::vec(0..MESSAGES, 1..60),
        void in prop::collection::btree_set(0..MESSAGES, 0..12),
    ) {
        let arrivals: Vec<_> = numbers.iter().map(|number| (*number, Some(0))).collect();
        let distinct: BTreeSet<usize> = numbers.iter().copied().collect();
        let last = *distinct.last().unwrap();
        let is_lost = |number: &usize| !distinct.contains(number) && !void.contains(number);
        let lost = to_float((numbers[0]..last).filter(is_lost).count());
        let duplicated = to_float(numbers.len() - distinct.len());
        let credits = to_float(distinct.difference(&void).count());

        let by_gaps = simulate(&arrivals, &void, None, Consumer::OtherWorker);
        let local = simulate(&arrivals, &void, Some(1), Consumer::SameWorker);
        let remote = simulate(&arrivals, &void, Some(1), Consumer::OtherWorker);

        prop_assert_eq!(by_gaps, Totals { lost, duplicated });
        prop_assert_eq!(local, Totals { lost: -credits, duplicated });
        // No later stamp reaches another worker to say that the last message was void.
        let remote_credits = credits + f64::from(void.contains(&last));
        prop_assert_eq!(remote, Totals { lost: -remote_credits, duplicated });
    }
}
