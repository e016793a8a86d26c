//! The trait that each kind of broker implements.

use hyperscale_net::{Failure, Origin};
use hyperscale_protocol::server_url::{Scheme, ServerUrl};
use hyperscale_protocol::spec::Spec;
use hyperscale_protocol::{Keys, PrepareError, Shared, Trace, VuContext};
use serde_json::Value;

use crate::broker::delivery::Delivery;
use crate::broker::stamp::Stamper;
use crate::broker::state::SharedState;
use crate::broker::step::{Message, Server, Step};

/// A VU's client for one kind of broker. A refusal by the broker has the outcome `rejected`.
pub(crate) trait Broker: Sized + 'static {
    const SPEC: Spec;
    const SCHEMES: &[Scheme];
    /// Broker-specific keys that identify a connection.
    type Login: Clone + PartialEq;
    /// The other broker-specific keys.
    type Options;

    /// Reads the broker-specific keys, and validates or adjusts the common ones in `step`.
    fn read_keys(
        keys: &Keys<'_>,
        url: &ServerUrl,
        step: &mut Step,
    ) -> Result<(Self::Login, Self::Options), PrepareError>;

    /// The servers that the step names in addition to the one in its URL.
    fn other_servers(_login: &Self::Login) -> &[Origin] {
        &[]
    }

    /// Whether the broker ends an open connection when it accepts the new login.
    fn takes_over(_new: &Self::Login, _open: &Self::Login) -> bool {
        false
    }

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
    fn subscription_name(_options: &Self::Options) -> &str {
        ""
    }

    /// The number of messages that a step publishes.
    fn batch_size(_options: &Self::Options) -> u32 {
        1
    }

    /// Connects and logs in. From then on, incoming messages and failures go to `state`.
    async fn open(
        shared: &Shared,
        server: &Server<Self::Login>,
        state: &SharedState,
        vu: VuContext<'_>,
        trace: &Trace,
    ) -> Result<Self, Failure>;

    /// Subscribes to a topic, whose messages then go to the inbox with this index.
    async fn subscribe(
        &mut self,
        topic: &str,
        inbox: usize,
        options: &Self::Options,
    ) -> Result<(), Failure>;

    /// Publishes a message, and returns the reply if the step asked for one.
    ///
    /// A timeout can cancel this at any `await`, so `trace.effect` must always say whether the
    /// broker may have the message.
    async fn publish(
        &mut self,
        message: &Message,
        options: &Self::Options,
        stamper: &mut Stamper,
        trace: &Trace,
    ) -> Result<Option<Delivery>, Failure>;

    /// Whether a step has an administrative operation, such as creating a topic or unsubscribing.
    fn has_admin_operation(_options: &Self::Options) -> bool {
        false
    }

    /// Performs the administrative operation, and returns the response body.
    async fn run_admin_operation(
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

    /// Waits until the server has processed all that was sent, before the VU moves to another.
    async fn prepare_move(&mut self) -> Result<(), Failure> {
        Ok(())
    }

    /// Disconnects gracefully.
    async fn close(&mut self) -> Result<(), Failure>;
}
