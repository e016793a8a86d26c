//! Decides which of the messages that never arrived are unknown outcomes.
//!
//! A healthy test has such messages too: some are in flight at its end, and others are sent while
//! no VU listens. So the *age* of a message is the time for which a receiver was there to get it,
//! and like an interrupted request, the message counts only if that age is unusual.
#![expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::{Audience, DeliveryLog, SentMessage, TrackedMessage};
use crate::ordinary_duration::ordinary_duration;
use crate::series::{AllSeries, entry};
use crate::{MetricKind, SeriesKey, SparseHistogram, Values};

/// The time that a new connection may need to log in and join its room.
const JOINING_MICROS: u64 = 1_000_000;

/// A broadcast lacks receivers if an earlier one reached over this many times as many. The members of
/// a room come and go, so a smaller difference is normal.
const DROP_FACTOR: u32 = 2;

/// The overdue messages of a job's [`DeliveryLog`], and the series that lack their values.
#[derive(Debug, Clone)]
pub(crate) struct Undelivered {
    messages: BTreeMap<u64, MissingMessage>,
    /// Each series of delivery times, with its fraction of all deliveries. It is unknown which step
    /// would have received a missing message, so the series share them in this proportion.
    time_series: Vec<(Arc<SeriesKey>, f64)>,
    loss_counters: Vec<Arc<SeriesKey>>,
}

#[derive(Debug, Clone, Copy)]
struct MissingMessage {
    age: Duration,
    /// The estimated number of missing deliveries that it stands for.
    deliveries: f64,
    /// Whether a loss counter has overlooked it, because no later message revealed the gap.
    is_uncounted_loss: bool,
}

impl Undelivered {
    /// Finds the overdue messages. Returns `None` if the log cannot tell, or if no delivery time was
    /// recorded, in which case a threshold fails for lack of data.
    pub(crate) fn of(
        log: &DeliveryLog,
        series: &AllSeries<SparseHistogram>,
        load_duration: Duration,
    ) -> Option<Self> {
        let mut times = SparseHistogram::default();
        let mut time_series = Vec::new();
        let mut loss_counters = Vec::new();
        for (key, values) in series.iter().filter(|(key, _)| log.metrics.contains(&key.metric)) {
            if let Values::Distribution(recorded) = values {
                times.merge(recorded);
                time_series.push((Arc::clone(key), recorded.len() as f64));
            } else {
                loss_counters.push(Arc::clone(key));
            }
        }
        for (_, fraction) in &mut time_series {
            *fraction /= times.len() as f64;
        }

        // Without the arrival of each delivery, any message could be one that came.
        if times.len() > log.arrivals {
            return None;
        }

        let history = DeliveryHistory::of(log);
        let mut messages = BTreeMap::new();
        let mut ages = SparseHistogram::default();
        for (id, message) in &log.messages {
            if let Some(missing) = history.missing_deliveries(message) {
                ages.record_many(missing.age.into(), 1);
                messages.insert(*id, missing);
            }
        }

        let ordinary = ordinary_duration(&times, times.len(), &ages, load_duration)?;
        messages.retain(|_, message| message.age > ordinary);
        Some(Self { messages, time_series, loss_counters })
    }

    /// Counts the missing deliveries of the messages that were sent in a subset of the job.
    pub(crate) fn count(&self, subset: &DeliveryLog, counts: &mut AllSeries<SparseHistogram>) {
        let mut deliveries = 0.0;
        let mut uncounted_losses = 0.0;
        let sent = subset.messages.iter().filter(|(_, message)| message.sent.is_some());
        for missing in sent.filter_map(|(id, _)| self.messages.get(id)) {
            deliveries += missing.deliveries;
            if missing.is_uncounted_loss {
                uncounted_losses += missing.deliveries;
            }
        }

        for (key, fraction) in &self.time_series {
            entry(counts, key, MetricKind::Counter).record(Duration::ZERO, deliveries * fraction);
        }
        for key in &self.loss_counters {
            entry(counts, key, MetricKind::Counter).record(Duration::ZERO, uncounted_losses);
        }
    }
}

/// What the messages that arrived say about those that did not. All times are times of sending.
struct DeliveryHistory<'a> {
    log: &'a DeliveryLog,
    /// The first message of each route.
    first_sent: BTreeMap<u64, u64>,
    /// The first message of each route that arrived.
    first_delivered: BTreeMap<u64, u64>,
    /// The last message of any route that arrived.
    last_delivered: u64,
    /// The fraction of the listeners that a delivered message reached, on average.
    reach: f64,
    /// For each route, the earliest of the messages that reached the most receivers.
    widest: BTreeMap<u64, WidestMessage>,
}

#[derive(Debug, Clone, Copy)]
struct WidestMessage {
    sent_at: u64,
    arrivals: u32,
}

impl<'a> DeliveryHistory<'a> {
    fn of(log: &'a DeliveryLog) -> Self {
        let mut first_sent = BTreeMap::new();
        let mut first_delivered = BTreeMap::new();
        let mut widest = BTreeMap::new();
        let mut last_delivered = 0;

        for (_, message) in &log.messages {
            let Some(sent) = message.sent else { continue };
            keep_earliest(&mut first_sent, sent);
            if message.arrivals > 0 {
                keep_earliest(&mut first_delivered, sent);
                last_delivered = last_delivered.max(sent.at);

                let own = WidestMessage { sent_at: sent.at, arrivals: message.arrivals };
                let known = widest.entry(sent.route).or_insert(own);
                if (own.arrivals, known.sent_at) > (known.arrivals, own.sent_at) {
                    *known = own;
                }
            }
        }

        let reach = log.reach().map_or(0.0, |reach| reach.recipients / reach.listeners);
        Self { log, first_sent, first_delivered, last_delivered, reach, widest }
    }

    /// Returns `None` if the message has arrived, or if no VU was meant to receive it.
    fn missing_deliveries(&self, message: &TrackedMessage) -> Option<MissingMessage> {
        let sent = message.sent?;
        let listeners = &self.log.listeners;

        let (deliveries, awaited_until) = match sent.audience {
            Audience::Exactly(count) if message.arrivals >= count => return None,
            Audience::Exactly(count) => ((count - message.arrivals).into(), listeners.last_seen()),
            _ if message.arrivals > 0 => {
                let widest = self.wider_message_before(sent, message.arrivals)?;
                let listening = listeners.count_at(widest.sent_at);
                (
                    (widest.arrivals - message.arrivals).into(),
                    listeners.present_until(sent.at, listening),
                )
            }
            Audience::Subscribers if self.lacked_subscribers(sent) => return None,
            Audience::OtherVus if self.receivers_were_joining(sent) => return None,
            Audience::Subscribers | Audience::OtherVus => {
                let receivers = self.reach * self.log.other_listeners(message, sent);
                let needed = 1 + i64::from(message.sender_listens);
                (receivers.max(1.0), listeners.present_until(sent.at, needed))
            }
        };

        Some(MissingMessage {
            age: Duration::from_micros(awaited_until.saturating_sub(sent.at)),
            deliveries: deliveries * self.log.sample_weight(),
            is_uncounted_loss: sent.audience == Audience::Subscribers
                && sent.at > self.last_delivered,
        })
    }

    /// An earlier message of the same route that shows how many more receivers this one should have.
    fn wider_message_before(&self, sent: SentMessage, arrivals: u32) -> Option<WidestMessage> {
        let widest = *self.widest.get(&sent.route)?;
        let has_dropped = widest.arrivals > arrivals.saturating_mul(DROP_FACTOR);
        (has_dropped && widest.sent_at < sent.at).then_some(widest)
    }

    /// Whether no VU appears to have subscribed to the message's topic yet.
    fn lacked_subscribers(&self, sent: SentMessage) -> bool {
        match self.first_delivered.get(&sent.route) {
            Some(first) => sent.at < *first,
            // The topic delivered nothing, even while the broker was delivering other messages.
            None => self.first_sent[&sent.route] < self.last_delivered,
        }
    }

    /// Whether VUs were connecting at that time, and no VU had received the sender's messages yet.
    fn receivers_were_joining(&self, sent: SentMessage) -> bool {
        let before = self.log.listeners.count_at(sent.at.saturating_sub(JOINING_MICROS));
        let after = self.log.listeners.count_at(sent.at.saturating_add(JOINING_MICROS));

        let of_route = self.first_delivered.get(&sent.route);
        let first_delivered = of_route.or_else(|| self.first_delivered.values().min());
        (before == 0 || after > before) && first_delivered.is_some_and(|first| sent.at < *first)
    }
}

fn keep_earliest(times_by_route: &mut BTreeMap<u64, u64>, sent: SentMessage) {
    let earliest = times_by_route.entry(sent.route).or_insert(sent.at);
    *earliest = sent.at.min(*earliest);
}
