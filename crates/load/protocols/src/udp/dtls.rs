//! Datagrams over DTLS sessions.

use std::time::Duration;

use hyperscale_model::Outcome;
use hyperscale_net::{ConnectTimings, Dtls, Failure, Origin, Psk};
use hyperscale_protocol::{Answer, Shared};

use crate::udp::call::Call;

/// The sessions of a VU.
#[derive(Default)]
pub(super) struct Sessions(Vec<(Origin, Option<Psk>, Box<Dtls>)>);

/// Maximum open sessions per VU, which may use a different key in each iteration.
const OPEN_MAX: usize = 8;

impl Sessions {
    pub(super) async fn call(
        &mut self,
        shared: &Shared,
        call: &Call,
        answer: &mut Answer<'_>,
    ) -> Result<Outcome, Failure> {
        let scratch = &*shared.scratch;
        // Removed during the call: a reply to a cancelled call must not reach the next one.
        let found =
            self.0.iter().position(|(origin, psk, _)| *origin == call.origin && *psk == call.psk);
        let mut found = found.map(|found| self.0.remove(found));
        if let Some((.., session)) = &mut found
            && !session.is_open(scratch).await
        {
            found = None;
        }
        let (origin, psk, mut session) = match found {
            Some(found) => found,
            None => {
                let (session, took) =
                    Box::pin(shared.dialer.dtls(&call.origin, call.psk.as_ref(), scratch)).await?;
                answer.trace.opened(ConnectTimings { connect: Duration::ZERO, tls: Some(took) });
                (call.origin.clone(), call.psk.clone(), session)
            }
        };
        session.send(&call.send, scratch).await?;
        answer.trace.sent(call.send.len());
        if call.has_reply {
            let reply = session.receive(scratch).await?;
            answer.trace.received(reply.len());
            answer.keep_message("", &reply);
        }
        self.0.push((origin, psk, session));
        self.close_beyond(OPEN_MAX, shared).await;
        Ok(Outcome::Ok)
    }

    /// Closes the least recently used sessions until `kept` remain.
    pub(super) async fn close_beyond(&mut self, kept: usize, shared: &Shared) {
        while self.0.len() > kept {
            if let Err(failure) = self.0.remove(0).2.close(&shared.scratch).await {
                tracing::debug!(why = failure.message, "failed to close a DTLS session gracefully");
            }
        }
    }
}
