//! Turns the stamps that a subscription receives into latencies, losses, and duplicates.
//!
//! A stamp is a header with a message's time and its number in a stream, which is the sequence of
//! messages from one VU to one topic or partition. It also lists *void* numbers, whose publishing
//! has failed. Losses are counted in one of two ways:
//!
//! - If the publishing step has `receivers`, it has added the expected deliveries to
//!   `messages_lost`. Each arrival that is not void subtracts one, which is called a *credit*.
//! - Otherwise, gaps in the numbers are losses, provided that this consumer gets the whole stream.

use std::cell::OnceCell;
use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::broker::arrivals::Arrivals;
use crate::broker::delivery::Delivery;
use crate::broker::ledger::{Ledger, PublishOutcomes, STREAMS_MAX, locked};
use crate::broker::metrics::Metric;
use crate::broker::stamp::Stamp;

#[derive(Debug)]
pub(super) struct DeliveryCounter {
    /// Shared with the other producers and consumers on this worker.
    ledger: Arc<Ledger>,
    /// Set if several consumers divide the messages.
    group: Option<String>,
    streams: HashMap<u64, IncomingStream>,
}

#[derive(Debug)]
struct IncomingStream {
    /// A broker redelivers to any member of a group, so its cores share this. They wait for each
    /// other only if they count messages of one stream in the same instant.
    arrivals: Arc<Mutex<Arrivals>>,
    /// Present if the producer is on this worker, unless the ledger had already dropped the stream
    /// to limit its memory.
    outcomes: OnceCell<Option<Arc<PublishOutcomes>>>,
}

impl DeliveryCounter {
    pub(super) fn new(ledger: &Arc<Ledger>, group: Option<String>) -> Self {
        Self { ledger: Arc::clone(ledger), group, streams: HashMap::new() }
    }

    /// Adds the metric samples of a message, if this run has stamped it. Each sample is the index
    /// of a metric, and a value. The receiving step reports them.
    pub(super) fn count(&mut self, delivery: &Delivery, values: &mut Vec<(usize, f64)>) {
        let Self { ledger, group, streams } = self;
        let Some(stamp) = Stamp::find(&delivery.headers, ledger.run) else {
            return;
        };

        // With placeholders in the topic, every message can start a stream, so memory needs a
        // limit.
        if streams.len() > STREAMS_MAX {
            streams.clear();
        }
        let stream = streams.entry(stamp.stream).or_insert_with(|| IncomingStream {
            arrivals: match group {
                Some(group) => ledger.arrivals(group, stamp.stream),
                None => Arc::default(),
            },
            outcomes: OnceCell::new(),
        });

        // A credit was wrong if its message arrived before it was known to be void. `record`
        // returns the change in losses, or `None` for a duplicate.
        let mut arrivals = locked(&stream.arrivals);
        // `add_voids` returns the number of such credits.
        let wrong_credits = arrivals.add_voids(&stamp.voids);
        let Some(lost_in_gaps) = arrivals.record(stamp.number, delivery.assignment) else {
            values.push((Metric::Duplicated as usize, 1.0));
            return;
        };
        // Without this zero, a threshold on duplicates would have no data if there are none.
        values.push((Metric::Duplicated as usize, 0.0));

        let latency = Duration::from_micros(delivery.arrived_at.saturating_sub(stamp.sent_at));
        values.push((Metric::Latency as usize, latency.as_secs_f64()));

        // An assignment is a period in which no other consumer takes messages from this stream.
        let gets_whole_stream = delivery.assignment.is_some();
        if stamp.has_receivers {
            // A producer on this worker revokes wrong credits itself. A remote one cannot.
            // `claim_credit` is false only if the producer already knows that the number is void.
            let credit = match stream.outcomes.get_or_init(|| ledger.outcomes(stamp.stream)) {
                Some(outcomes) => f64::from(outcomes.claim_credit(stamp.number)),
                None => f64::from(!arrivals.is_void(stamp.number)) - wrong_credits,
            };
            // Unlike negation, subtraction never gives -0.
            values.push((Metric::Lost as usize, 0.0 - credit));
        } else if gets_whole_stream {
            // The value is -1 if a message arrives after it was counted as lost.
            values.push((Metric::Lost as usize, lost_in_gaps));
        }
    }
}

#[cfg(test)]
mod tests;
