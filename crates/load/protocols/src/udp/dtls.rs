//! Datagrams over DTLS sessions.

use hyperscale_model::Outcome;
use hyperscale_net::{ConnectTimings, Dtls, Failure, Origin, Psk};
use hyperscale_protocol::{Answer, Shared};

use crate::udp::call::Call;

/// The open DTLS sessions of a virtual user (VU).
#[derive(Default)]
pub(super) struct Sessions {
    /// Least recently used first.
    open: Vec<OpenSession>,
}

/// Calls share a session if they have the same server and the same pre-shared key.
struct OpenSession {
    origin: Origin,
    psk: Option<Psk>,
    dtls: Box<Dtls>,
}

/// Maximum open sessions per VU, which may use a different key in each iteration.
const OPEN_MAX: usize = 8;

impl Sessions {
    /// Sends the call's datagram, after a handshake if necessary, and reads any expected reply.
    pub(super) async fn call(
        &mut self,
        shared: &Shared,
        call: &Call,
        answer: &mut Answer<'_>,
    ) -> Result<Outcome, Failure> {
        // `scratch` is the read buffer that all VUs of a core share.
        let scratch = &*shared.scratch;
        let mut reusable = self.take_session(call);
        // `is_open` also discards the messages that have arrived, which cannot be the reply.
        if let Some(session) = &mut reusable
            && !session.dtls.is_open(scratch).await
        {
            reusable = None;
        }

        let mut session = match reusable {
            Some(session) => session,
            None => {
                // Boxing keeps the state of the handshake out of the future of every call.
                let (dtls, handshake) =
                    Box::pin(shared.dialer.dtls(&call.origin, call.psk.as_ref(), scratch)).await?;
                // UDP has no connect phase, so all of the time belongs to the handshake.
                answer
                    .trace
                    .opened(ConnectTimings { tls: Some(handshake), ..ConnectTimings::default() });
                OpenSession { origin: call.origin.clone(), psk: call.psk.clone(), dtls }
            }
        };

        session.dtls.send(&call.send, scratch).await?;
        answer.trace.sent(call.send.len());
        if call.expects_reply {
            let reply = session.dtls.receive(scratch).await?;
            answer.trace.received(reply.len());
            // This is the response that checks and captures read. `""` means no headers.
            answer.keep_message("", &reply);
        }

        self.open.push(session);
        self.close_beyond(OPEN_MAX, shared).await;
        Ok(Outcome::Ok)
    }

    /// Removes the session that a call can reuse. If the call is cancelled, the session is dropped,
    /// so that a late reply cannot reach the next call.
    fn take_session(&mut self, call: &Call) -> Option<OpenSession> {
        let index =
            self.open.iter().position(|open| open.origin == call.origin && open.psk == call.psk)?;
        Some(self.open.remove(index))
    }

    /// Closes the least recently used sessions until `kept` remain.
    pub(super) async fn close_beyond(&mut self, kept: usize, shared: &Shared) {
        while self.open.len() > kept {
            if let Err(failure) = self.open.remove(0).dtls.close(&shared.scratch).await {
                tracing::debug!(why = failure.message, "failed to close a DTLS session gracefully");
            }
        }
    }
}
