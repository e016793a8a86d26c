//! Finds the step whose message a broker refuses after that step has ended.

use hyperscale_net::Failure;
use hyperscale_plan::StepIndex;
use hyperscale_protocol::contract::{LateResult, LateResults};

use crate::broker::metrics::Metric;
use crate::broker::step::Message;

/// A step that does not wait for confirmations, with the target of its last message.
#[derive(Debug)]
struct Sender {
    step: StepIndex,
    /// Empty, except in AMQP.
    exchange: String,
    topic: String,
    /// The expected number of deliveries of each message.
    receivers: Option<u32>,
}

/// The steps that have published on a connection without waiting for confirmations.
#[derive(Debug, Default)]
pub(crate) struct Senders {
    /// Ordered by last publish, oldest first.
    steps: Vec<Sender>,
    /// Takes the results that become known after their step has ended.
    pub(super) late: LateResults,
}

impl Senders {
    pub(crate) fn record_publish(&mut self, step: StepIndex, exchange: &str, message: &Message) {
        let index =
            self.steps.iter().rposition(|sender| sender.step == step).unwrap_or_else(|| {
                self.steps.push(Sender {
                    step,
                    exchange: String::new(),
                    topic: String::new(),
                    receivers: None,
                });
                self.steps.len() - 1
            });

        // This runs for every message, so it reuses the strings' allocations.
        let sender = &mut self.steps[index];
        exchange.clone_into(&mut sender.exchange);
        sender.topic.clone_from(&message.topic);
        sender.receivers = message.receivers;
        self.steps[index..].rotate_left(1);
    }

    /// Counts a refusal for the step whose last target is most like the refused one. There may be
    /// no exact match, because placeholders change the target. In a tie, the most recent step wins.
    pub(crate) fn report_refusal(&self, exchange: &str, topic: &str, failure: Failure) {
        let similarity = |sender: &&Sender| {
            let common_prefix = sender.topic.bytes().zip(topic.bytes()).take_while(|(a, b)| a == b);
            (sender.exchange == exchange, sender.topic == topic, common_prefix.count())
        };
        let Some(sender) = self.steps.iter().max_by_key(similarity) else { return };

        // The step has counted the message as sent, and its deliveries as lost until they arrive.
        // Negative samples undo both.
        let lost = sender.receivers.map(|receivers| (Metric::Lost.spec(), -f64::from(receivers)));
        let values = lost.into_iter().chain([(Metric::Sent.spec(), -1.0)]).collect();
        self.late.push(LateResult { step: sender.step, failure: Some(failure), values });
    }
}
