//! The trait that each kind of broker implements.

use hyperscale_net::Failure;
use hyperscale_protocol::server_url::{Scheme, ServerUrl};
use hyperscale_protocol::spec::Spec;
use hyperscale_protocol::{Keys, Shared, Trace, VuContext};
use serde_json::Value;

use crate::broker::stamp::Stamper;
use crate::broker::state::{Delivery, Mailbox};
use crate::broker::step::{Message, Server, Step};

/// A VU's client for one kind of broker. A refusal by the broker has the outcome `rejected`.
pub(crate) trait Broker: Sized + 'static {
    const SPEC: Spec;
    const SCHEMES: &[Scheme];
    /// Broker-specific keys that identify a connection.
    type Login: Clone + PartialEq;
    /// The other broker-specific keys.
    type Options;

    /// Reads its own keys, and checks the common ones.
    fn read(
        keys: &Keys<'_>,
        url: &ServerUrl,
        step: &mut Step,
    ) -> Result<(Self::Login, Self::Options), String>;

    /// Whether several consumers divide the messages of this subscription.
    fn is_shared(topic: &str, options: &Self::Options) -> bool;

    /// Whether the broker sends again what a lost connection has not acknowledged.
    fn redelivers(_topic: &str, _options: &Self::Options) -> bool {
        false
    }

    /// Whether the subscription gets replies to the messages of its own connection.
    fn is_for_replies(_topic: &str) -> bool {
        false
    }

    /// Distinguishes subscriptions to the same topic.
    fn group(_options: &Self::Options) -> &str {
        ""
    }

    /// The number of messages that a step publishes.
    fn batch(_options: &Self::Options) -> u32 {
        1
    }

    async fn open(
        shared: &Shared,
        server: &Server<Self::Login>,
        mail: &Mailbox,
        vu: VuContext<'_>,
        trace: &Trace,
    ) -> Result<Self, Failure>;

    /// Subscribes to a topic, whose messages then go to this inbox of the mailbox.
    async fn subscribe(
        &mut self,
        topic: &str,
        inbox: usize,
        options: &Self::Options,
    ) -> Result<(), Failure>;

    /// Returns the reply, if the message asked for one. Keeps the effect in `trace` true.
    async fn publish(
        &mut self,
        message: &Message,
        options: &Self::Options,
        stamper: &mut Stamper,
        trace: &Trace,
    ) -> Result<Option<Delivery>, Failure>;

    /// Whether a step has an administrative operation.
    fn manages(_options: &Self::Options) -> bool {
        false
    }

    /// Performs that operation, and returns the response body.
    async fn manage(
        &mut self,
        _options: &Self::Options,
        _trace: &Trace,
    ) -> Result<Option<Value>, Failure> {
        Ok(None)
    }

    /// Acknowledges a message that a step has received from an inbox.
    fn acknowledge(&mut self, _inbox: usize, _delivery: &Delivery) -> Result<(), Failure> {
        Ok(())
    }

    async fn close(&mut self) -> Result<(), Failure>;
}
