//! The task of one live output: it takes one-second batches from a queue, encodes them, and
//! delivers the messages.

use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use hyperscale_net::{Dialer, Targets};
use hyperscale_plan::{NetSettings, Secrets};
use serde_json::Value;
use tokio::sync::{mpsc, watch};

use crate::delivery::connection::Connection;
use crate::delivery::stats::DeliveryStats;
use crate::delivery::transport::Transport;
use crate::live::batch::Batch;
use crate::live::format::{Format, messages_to_send};

/// Number of refusals after which an extension counts as unsupported.
const EXTENSION_REFUSALS_MAX: u32 = 3;
/// Maximum number of batches that are taken from the queue at once when catching up.
const CATCH_UP_BATCHES_MAX: usize = 60;

/// Tells the senders that the test has ended.
pub(crate) struct TestEnd {
    /// Time limit for sending what is still queued.
    pub(crate) time_limit: Duration,
    /// The summary of the test, if it is known.
    pub(crate) summary: Option<Arc<Value>>,
}

/// Whether the backend supports the optional last message of a format, such as the request with
/// Prometheus's native histograms.
#[derive(Clone, Copy)]
enum Extension {
    /// The last message is sent like any other. This also applies to formats without an extension.
    Supported,
    Untried {
        warning: &'static str,
    },
    Unsupported,
}

pub(crate) struct Sender {
    format: Box<dyn Format>,
    connection: Connection,
    /// Number of batches to wait for while the test runs.
    batches_per_send: usize,
    extension: Extension,
    stats: Arc<DeliveryStats>,
}

impl Sender {
    pub(crate) fn new(
        format: Box<dyn Format>,
        transport: Transport,
        stats: Arc<DeliveryStats>,
    ) -> Self {
        let extension = match format.extension_warning() {
            Some(warning) => Extension::Untried { warning },
            None => Extension::Supported,
        };
        let batches_per_send = match &transport {
            Transport::Custom(client) => client.batches_per_send(),
            _ => 1,
        };

        let dialer = Dialer::new(
            stats.output_name.clone(),
            &NetSettings::default(),
            &Secrets::default(),
            &Rc::new(Targets::default()),
        );
        let connection = Connection::new(transport, dialer);
        Self { format, connection, batches_per_send, extension, stats }
    }

    /// Sends batches until the queue closes, and then the messages for the end of the test. Gives
    /// up when the time limit in `end` expires. `sent` and `dropped` count batches. The exporter
    /// reads them and `has_lost_end` to tell the user what the output has lost.
    pub(crate) async fn run(
        mut self,
        mut queue: mpsc::Receiver<Arc<Batch>>,
        end: watch::Receiver<Option<TestEnd>>,
    ) {
        let mut deadline = std::pin::pin!(wait_for_deadline(end.clone()));

        while let Some(batches) = self.next_batches(&mut queue).await {
            let count = batches.len() as u64;
            let messages = self.encode_batches(batches);
            let is_delivered = tokio::select! {
                is_delivered = self.deliver(&messages) => is_delivered,
                () = &mut deadline => {
                    self.stats.dropped.fetch_add(count + queue.len() as u64, Relaxed);
                    // This reason is used only if no more specific error was recorded.
                    self.stats.record_fallback_error("the backend is too slow");
                    return;
                }
            };

            let counter = if is_delivered { &self.stats.sent } else { &self.stats.dropped };
            counter.fetch_add(count, Relaxed);
        }

        // Some formats end with a message, such as a webhook or Prometheus's stale markers.
        // `Exporter::finish` sets `end` before it closes the queue, so there is no need to wait.
        let summary = end.borrow().as_ref().and_then(|end| end.summary.clone());
        let Some(summary) = summary else { return };
        let messages = self.format.encode_end(&summary);
        if !messages.is_empty() {
            let is_delivered = tokio::select! {
                is_delivered = self.deliver(&messages) => is_delivered,
                () = &mut deadline => false,
            };
            self.stats.has_lost_end.store(!is_delivered, Relaxed);
        }
    }

    /// Waits for the batches to send together. Returns `None` once the queue is closed and empty.
    async fn next_batches(
        &self,
        queue: &mut mpsc::Receiver<Arc<Batch>>,
    ) -> Option<Vec<Arc<Batch>>> {
        // A backend that has fallen behind gets the queued batches in one message.
        let limit = if self.format.can_join() { CATCH_UP_BATCHES_MAX } else { 1 };

        let mut batches = Vec::new();
        while batches.len() < self.batches_per_send {
            let is_closed = queue.recv_many(&mut batches, limit).await == 0;
            if is_closed {
                break;
            }
        }
        if batches.is_empty() { None } else { Some(batches) }
    }

    fn encode_batches(&mut self, batches: Vec<Arc<Batch>>) -> Vec<Vec<u8>> {
        let mut messages = Vec::new();
        for batch in batches {
            messages.extend(messages_to_send(&mut *self.format, &batch));
        }
        if self.format.can_join() { vec![messages.concat()] } else { messages }
    }

    /// Returns whether the backend accepted all messages that it supports. A rejected message does
    /// not block the others.
    async fn deliver(&mut self, messages: &[Vec<u8>]) -> bool {
        let mut all_accepted = true;

        for (index, message) in messages.iter().enumerate() {
            if message.is_empty() {
                continue;
            }

            let is_last = index + 1 == messages.len();
            match self.extension {
                Extension::Unsupported if is_last => {}
                Extension::Untried { warning } if is_last => {
                    // A backend that rejects ordinary messages reveals nothing about the extension.
                    if all_accepted {
                        self.extension = self.probe_extension(message, warning).await;
                    }
                }
                _ => all_accepted &= self.connection.deliver(message, &self.stats).await,
            }
        }

        self.stats.is_failing.store(!all_accepted, Relaxed);
        all_accepted
    }

    async fn probe_extension(&mut self, message: &[u8], warning: &str) -> Extension {
        let refusals_max = Some(EXTENSION_REFUSALS_MAX);
        match self.connection.send_with_retries(message, &self.stats, refusals_max).await {
            Ok(()) => Extension::Supported,
            Err(failure) => {
                let why = failure.to_string();
                tracing::warn!(output = self.stats.output_name, why, "{warning}");
                Extension::Unsupported
            }
        }
    }
}

/// Completes when the test has ended and the time limit has passed. There is no limit if the
/// exporter was dropped without announcing an end.
async fn wait_for_deadline(mut end: watch::Receiver<Option<TestEnd>>) {
    let time_limit = match end.wait_for(Option::is_some).await {
        Ok(end) => end.as_ref().map(|end| end.time_limit),
        Err(_dropped) => None,
    };

    match time_limit {
        Some(time_limit) => tokio::time::sleep(time_limit).await,
        None => std::future::pending().await,
    }
}
