//! Turns the stamps that a subscription receives into latencies, losses, and duplicates.

use std::cell::OnceCell;
use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::broker::arrivals::Arrivals;
use crate::broker::ledger::{Ledger, STREAMS_MAX, Source, locked};
use crate::broker::metrics::Metric;
use crate::broker::stamp::Stamp;
use crate::broker::state::Delivery;

#[derive(Debug)]
struct Stream {
    /// A broker redelivers to any member of a group, so its cores share this. They wait for each
    /// other only if they count messages of one stream in the same instant.
    arrivals: Arc<Mutex<Arrivals>>,
    /// Present if the producer is on this worker.
    source: OnceCell<Option<Arc<Source>>>,
}

#[derive(Debug)]
pub(super) struct Tally {
    ledger: Arc<Ledger>,
    /// Set if several consumers divide the messages.
    group: Option<String>,
    streams: HashMap<u64, Stream>,
}

impl Tally {
    pub(super) fn new(ledger: &Arc<Ledger>, group: Option<String>) -> Self {
        Self { ledger: Arc::clone(ledger), group, streams: HashMap::new() }
    }

    /// Adds the metric samples of a message, if this run has stamped it.
    pub(super) fn count(&mut self, delivery: &Delivery, values: &mut Vec<(usize, f64)>) {
        let Self { ledger, group, streams } = self;
        let Some(stamp) = Stamp::find(&delivery.headers, ledger.run) else {
            return;
        };
        if streams.len() > STREAMS_MAX {
            streams.clear();
        }
        let stream = streams.entry(stamp.stream).or_insert_with(|| Stream {
            arrivals: group
                .as_ref()
                .map(|it| ledger.arrivals(it, stamp.stream))
                .unwrap_or_default(),
            source: OnceCell::new(),
        });
        let mut arrivals = locked(&stream.arrivals);
        let wrongly_credited = arrivals.learn(&stamp.voids);
        let change = arrivals.take(stamp.number, delivery.assignment);
        values.push((Metric::Duplicated as usize, change.is_none().into()));
        let Some(change) = change else { return };
        let latency = Duration::from_micros(delivery.arrived.saturating_sub(stamp.sent));
        values.push((Metric::Latency as usize, latency.as_secs_f64()));
        let credit = || match stream.source.get_or_init(|| ledger.source(stamp.stream)) {
            Some(source) => f64::from(source.credits(stamp.number)),
            None => f64::from(!arrivals.is_void(stamp.number)) - wrongly_credited,
        };
        let lost = if stamp.is_expected {
            Some(0.0 - credit())
        } else {
            delivery.assignment.map(|_| change)
        };
        values.extend(lost.map(|lost| (Metric::Lost as usize, lost)));
    }
}

#[cfg(test)]
#[expect(clippy::float_cmp, reason = "counts are whole numbers")]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;
    use crate::broker::stamp::{STAMP, Stamper};
    use crate::broker::step::Message;

    /// Lost and duplicated messages of 30, if those with these numbers arrive at a consumer, and the
    /// `void` ones were not confirmed. With `is_local`, it is on the producer's worker.
    fn counted(
        arrivals: &[(usize, Option<u64>)],
        void: &BTreeSet<usize>,
        receivers: Option<u32>,
        (run, is_local): (u64, bool),
    ) -> [f64; 2] {
        let (topic, payload, headers) = Default::default();
        let (message, ledger) =
            (Message { topic, payload, headers, is_stamped: true, receivers }, Ledger::new(7));
        let mut stamper = Stamper::new(&ledger);
        let (mut tally, mut values) =
            (Tally::new(&if is_local { ledger } else { Ledger::new(run) }, None), Vec::new());
        let (mut stamps, mut arrivals) = (Vec::<String>::new(), arrivals.iter().peekable());
        for number in 0..30 {
            stamps.extend(stamper.next(&message, 0));
            // A message arrives as early as the order allows, so before its outcome is known.
            while let Some(&(at, assignment)) = arrivals.next_if(|it| it.0 <= number) {
                let headers = vec![(STAMP.to_owned(), stamps[at].clone().into())];
                tally.count(&Delivery { headers, assignment, ..Delivery::default() }, &mut values);
            }
            values.push((Metric::Lost as usize, stamper.settle(!void.contains(&number)).into()));
        }
        [Metric::Lost, Metric::Duplicated]
            .map(|metric| values.iter().filter(|it| it.0 == metric as usize).map(|it| it.1).sum())
    }

    #[test]
    fn messages_of_other_consumers_and_other_runs_are_not_losses() {
        let of =
            |arrivals, receivers, run| counted(arrivals, &BTreeSet::new(), receivers, (run, false));
        assert_eq!(of(&[(3, Some(1)), (9, Some(2)), (11, Some(2))], None, 7), [1.0, 0.0]);
        assert_eq!(of(&[(3, None), (9, None), (5, None), (9, None)], None, 7), [0.0, 1.0]);
        assert_eq!(of(&[(3, Some(1)), (9, Some(1)), (9, Some(1))], Some(1), 8), [0.0, 0.0]);
    }

    proptest! {
        #[test]
        fn counts_are_those_of_a_set_in_any_order(
            numbers in prop::collection::vec(0..30_usize, 1..60),
            void in prop::collection::btree_set(0..30_usize, 0..12),
        ) {
            let set: BTreeSet<usize> = numbers.iter().copied().collect();
            let (count, last) = (|count: usize| f64::from(u32::try_from(count).unwrap()), *set.last().unwrap());
            let lost = (numbers[0]..last).filter(|it| !set.contains(it) && !void.contains(it)).count();
            let (duplicated, due) = (count(numbers.len() - set.len()), count(set.difference(&void).count()));
            let arrivals: Vec<_> = numbers.iter().map(|number| (*number, Some(0))).collect();

            prop_assert_eq!(counted(&arrivals, &void, None, (7, false)), [count(lost), duplicated]);
            prop_assert_eq!(counted(&arrivals, &void, Some(1), (7, true)), [-due, duplicated]);
            // No later stamp reaches another worker to say that the last one was void.
            let elsewhere = due + f64::from(void.contains(&last));
            prop_assert_eq!(counted(&arrivals, &void, Some(1), (7, false)), [-elsewhere, duplicated]);
        }
    }
}
