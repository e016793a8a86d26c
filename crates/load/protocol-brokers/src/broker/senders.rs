//! Finds the step whose message a broker refuses after that step has ended.

use hyperscale_net::Failure;
use hyperscale_plan::StepIndex;
use hyperscale_protocol::contract::{Late, LateResults};

use crate::broker::metrics::Metric;
use crate::broker::step::Message;

/// A step that does not wait for confirmations, with the target of its last message.
#[derive(Debug)]
struct Sender {
    step: StepIndex,
    exchange: String,
    topic: String,
    receivers: Option<u32>,
}

#[derive(Debug, Default)]
pub(crate) struct Senders {
    /// The one that has published last is the last.
    all: Vec<Sender>,
    pub(super) late: LateResults,
}

impl Senders {
    pub(crate) fn note(&mut self, step: StepIndex, exchange: &str, message: &Message) {
        let at = self.all.iter().rposition(|known| known.step == step).unwrap_or_else(|| {
            let (exchange, topic, receivers) = Default::default();
            self.all.push(Sender { step, exchange, topic, receivers });
            self.all.len() - 1
        });
        let sender = &mut self.all[at];
        exchange.clone_into(&mut sender.exchange);
        sender.topic.clone_from(&message.topic);
        sender.receivers = message.receivers;
        self.all[at..].rotate_left(1);
    }

    /// Counts a refusal for the step whose target is most like the refused one: placeholders may
    /// have changed it since. The message was neither sent, then, nor is it due.
    pub(crate) fn blame(&self, exchange: &str, topic: &str, failure: Failure) {
        let likeness = |sender: &&Sender| {
            let common = sender.topic.bytes().zip(topic.bytes()).take_while(|(a, b)| a == b);
            (sender.exchange == exchange, sender.topic == topic, common.count())
        };
        let Some(Sender { step, receivers, .. }) = self.all.iter().max_by_key(likeness) else {
            return;
        };
        let lost = receivers.map(|each| (Metric::Lost.spec(), -f64::from(each)));
        let values = lost.into_iter().chain([(Metric::Sent.spec(), -1.0)]).collect();
        self.late.push(Late { step: *step, failure: Some(failure), values });
    }
}
