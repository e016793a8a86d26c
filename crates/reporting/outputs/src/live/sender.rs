//! The task of one live output: it takes one-second batches from a queue, encodes them, and
//! delivers the messages.

use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Poll;
use std::time::Duration;

use hyperscale_net::{Dialer, Targets};
use hyperscale_plan::{NetSettings, Secrets};
use serde_json::Value;
use tokio::sync::{mpsc, watch};

use crate::delivery::connection::{Connection, Duplicates};
use crate::delivery::failure::Failure;
use crate::delivery::stats::DeliveryStats;
use crate::delivery::transport::Transport;
use crate::live::backlog::{Backlog, Message, mark_done};
use crate::live::batch::Batch;
use crate::live::format::{Format, messages_to_send};

/// Number of refusals after which an extension counts as unsupported.
const EXTENSION_REFUSALS_MAX: u32 = 3;
/// Maximum number of batches that are taken from the queue at once when catching up.
const CATCH_UP_BATCHES_MAX: usize = 60;
/// Maximum size of a merged message. By default, nginx refuses a body of more than 1 MiB.
const MERGED_BYTES_MAX: usize = 1_000_000;
/// Maximum number of connections for a format that needs parallel requests.
const PARALLEL_REQUESTS_MAX: usize = 64;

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

/// The backend has refused the format, but may accept this one.
struct Fallback(Box<dyn Format>);

pub(crate) struct Sender {
    format: Box<dyn Format>,
    /// Whether the backend has accepted a message in this format.
    is_format_proven: bool,
    connection: Connection,
    /// These replace `connection` if the format needs parallel requests. Each opens on first use.
    parallel_connections: Vec<Connection>,
    /// This limit shrinks when the backend refuses a message as too large.
    merged_bytes_max: usize,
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
        let duplicates =
            if format.accumulates() { Duplicates::CountTwice } else { Duplicates::Replace };
        let connection = Connection::new(transport, Rc::new(dialer), duplicates);

        let mut parallel_connections = Vec::new();
        if format.needs_parallel_requests() {
            let connections = std::iter::from_fn(|| connection.parallel_connection());
            parallel_connections.extend(connections.take(PARALLEL_REQUESTS_MAX));
        }

        // A client that collects batches writes whole files, and would rewrite them for each part.
        let merged_bytes_max = if batches_per_send > 1 { usize::MAX } else { MERGED_BYTES_MAX };
        Self {
            format,
            is_format_proven: false,
            connection,
            parallel_connections,
            merged_bytes_max,
            batches_per_send,
            extension,
            stats,
        }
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
            let mut backlog = self.encode_batches(&batches);
            let is_out_of_time = tokio::select! {
                () = self.deliver_in_accepted_format(&batches, &mut backlog) => false,
                () = &mut deadline => true,
            };

            let incomplete = backlog.incomplete_batches();
            self.stats.sent.fetch_add(count - incomplete, Relaxed);
            self.stats.dropped.fetch_add(incomplete, Relaxed);
            if is_out_of_time {
                self.stats.dropped.fetch_add(queue.len() as u64, Relaxed);
                // This reason is used only if no more specific error was recorded.
                self.stats.record_fallback_error("the backend is too slow");
                return;
            }
        }

        // Some formats end with a message, such as a webhook or Prometheus's stale markers.
        // `Exporter::finish` sets `end` before it closes the queue, so there is no need to wait.
        let summary = end.borrow().as_ref().and_then(|end| end.summary.clone());
        let Some(summary) = summary else { return };
        let messages = self.format.encode_end(&summary);
        let mut backlog = Backlog::default();
        backlog.add_batch(&*self.format, messages);
        tokio::select! {
            _ = self.deliver(&backlog) => {}
            () = &mut deadline => {}
        }
        self.stats.has_lost_end.store(backlog.incomplete_batches() > 0, Relaxed);
    }

    /// Waits for the batches to send together. Returns `None` once the queue is closed and empty.
    async fn next_batches(
        &self,
        queue: &mut mpsc::Receiver<Arc<Batch>>,
    ) -> Option<Vec<Arc<Batch>>> {
        // A backend that has fallen behind gets the queued batches in fewer messages.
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

    fn encode_batches(&mut self, batches: &[Arc<Batch>]) -> Backlog {
        let mut backlog = Backlog::default();
        for batch in batches {
            let messages = messages_to_send(&mut *self.format, batch);
            backlog.add_batch(&*self.format, messages);
        }

        if matches!(self.extension, Extension::Unsupported) {
            backlog.extended.clear();
        }
        backlog
    }

    /// Delivers the `backlog` of some batches, and encodes them anew if the backend needs another format.
    async fn deliver_in_accepted_format(&mut self, batches: &[Arc<Batch>], backlog: &mut Backlog) {
        while let Err(Fallback(format)) = self.deliver(backlog).await {
            self.format = format;
            *backlog = self.encode_batches(batches);
        }
    }

    /// Sends the messages, and marks those that the backend accepts. A rejected message does not
    /// block the others.
    async fn deliver(&mut self, backlog: &Backlog) -> Result<(), Fallback> {
        if self.parallel_connections.is_empty() {
            self.send_in_order(&backlog.ordinary).await?;
        } else {
            self.send_in_parallel(&backlog.ordinary).await;
        }

        // A backend that rejects ordinary messages reveals nothing about the extension.
        let mut extended = backlog.extended.as_slice();
        if let Extension::Untried { warning } = self.extension
            && !extended.is_empty()
            && backlog.ordinary.iter().all(|message| !message.is_missing.get())
        {
            let (first, rest) = extended.split_at(1);
            self.extension = self.probe_extension(&first[0].bytes, warning).await;
            mark_done(first);
            extended = rest;
        }
        match self.extension {
            Extension::Supported => self.send_in_order(extended).await?,
            Extension::Untried { .. } | Extension::Unsupported => mark_done(extended),
        }

        self.stats.is_failing.store(backlog.incomplete_batches() > 0, Relaxed);
        Ok(())
    }

    /// Sends the messages in as few requests as the format and the backend allow.
    async fn send_in_order(&mut self, mut messages: &[Message]) -> Result<(), Fallback> {
        while !messages.is_empty() {
            let (group, rest) = messages.split_at(self.mergeable_count(messages));

            match self.send_merged(group).await {
                Ok(()) => {
                    self.is_format_proven = true;
                    mark_done(group);
                }
                Err(Failure::TooLarge(why)) if group.len() > 1 => {
                    tracing::debug!(output = self.stats.output_name, why, "splitting a request");
                    let bytes: usize = group.iter().map(|message| self.size_of(message)).sum();
                    self.merged_bytes_max = bytes / 2;
                    continue;
                }
                Err(failure) => match self.format.fallback(&failure) {
                    Some(format) if !self.is_format_proven => {
                        let why = failure.to_string();
                        tracing::debug!(
                            output = self.stats.output_name,
                            why,
                            "changing the format"
                        );
                        return Err(Fallback(format));
                    }
                    Some(_) | None => self.stats.record_error(&failure.to_string()),
                },
            }
            messages = rest;
        }
        Ok(())
    }

    fn size_of(&self, message: &Message) -> usize {
        self.format.uncompressed_bytes(&message.bytes)
    }

    /// Returns how many of the first messages fit into one request. That is at least one.
    fn mergeable_count(&self, messages: &[Message]) -> usize {
        if !self.format.can_join() {
            return 1;
        }

        let mut bytes = 0;
        for (index, message) in messages.iter().enumerate() {
            bytes += self.size_of(message);
            if bytes > self.merged_bytes_max {
                return index.max(1);
            }
        }
        messages.len()
    }

    async fn send_merged(&mut self, group: &[Message]) -> Result<(), Failure> {
        if let [message] = group {
            return self.connection.send_with_retries(&message.bytes, &self.stats, None).await;
        }

        let parts: Vec<_> = group.iter().map(|message| message.bytes.as_slice()).collect();
        let merged = self.format.join(&parts)?;
        self.connection.send_with_retries(&merged, &self.stats, None).await
    }

    /// Sends the messages of one second, with one request at a time on each connection.
    async fn send_in_parallel(&mut self, messages: &[Message]) {
        let stats = &*self.stats;

        for round in messages.chunks(self.parallel_connections.len()) {
            let mut requests = Vec::new();
            for (connection, message) in self.parallel_connections.iter_mut().zip(round) {
                requests.push(Box::pin(async move {
                    match connection.send_with_retries(&message.bytes, stats, None).await {
                        Ok(()) => message.is_missing.set(false),
                        Err(failure) => stats.record_error(&failure.to_string()),
                    }
                }));
            }

            let all_done = std::future::poll_fn(|context| {
                requests.retain_mut(|request| request.as_mut().poll(context).is_pending());
                if requests.is_empty() { Poll::Ready(()) } else { Poll::Pending }
            });
            all_done.await;
        }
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
