//! Keeps a JetStream consumer pulling across a change of its leader.
//!
//! In a cluster, open pull requests vanish with the leader, while the connection to another server
//! stays open. Pulls therefore expire there, and a background task replaces them.

use std::cell::Cell;
use std::rc::Rc;
use std::time::{Duration, Instant};

use hyperscale_net::clock;
use watermelon_proto::headers::HeaderMap;
use watermelon_proto::proto::{ClientOp, FramedEncoder};
use watermelon_proto::{MessageBase, Subject};

use crate::broker::state::SharedState;

const PULL_LIFETIME: Duration = Duration::from_secs(1);

/// Builds the pull requests of a consumer.
pub(super) struct Pulls {
    pub(super) subject: Subject,
    /// The subject to which the server sends the messages.
    pub(super) deliver_to: Subject,
    /// The number of messages that steps have received since the last pull.
    pub(super) consumed: Cell<u32>,
    /// When the last pull expires, or `None` if pulls do not expire.
    pub(super) expires_at: Cell<Option<Instant>>,
}

impl Pulls {
    pub(super) fn request(&self, count: u32) -> ClientOp {
        self.consumed.set(0);
        let body = if self.expires_at.get().is_some() {
            self.expires_at.set(Some(clock::now() + PULL_LIFETIME));
            format!("{{\"batch\":{count},\"expires\":{}}}", PULL_LIFETIME.as_nanos())
        } else {
            format!("{{\"batch\":{count}}}")
        };

        ClientOp::Publish {
            message: MessageBase {
                subject: self.subject.clone(),
                reply_subject: Some(self.deliver_to.clone()),
                headers: HeaderMap::new(),
                payload: body.into(),
            },
        }
    }

    /// Whenever all pulls have expired, asks for enough messages to fill the inbox to `prefetch`.
    pub(super) async fn renew(self: Rc<Self>, state: SharedState, inbox: usize, prefetch: u32) {
        let mut encoder = FramedEncoder::new();
        while let Some(expires_at) = self.expires_at.get() {
            clock::sleep_until(expires_at).await;
            if self.expires_at.get() != Some(expires_at) {
                continue;
            }

            let state = &mut *state.borrow_mut();
            if state.has_ended {
                return;
            }
            let queued = u32::try_from(state.inboxes[inbox].message_count()).unwrap_or(u32::MAX);
            if queued < prefetch && !state.is_full() {
                let pull = self.request(prefetch - queued);
                state.send_buffer.extend_from_slice(&encoder.encode(&pull));
                state.wake_readers();
            } else {
                self.expires_at.set(Some(clock::now() + PULL_LIFETIME));
            }
        }
    }
}
