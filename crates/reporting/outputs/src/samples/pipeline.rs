//! The thread of one sample output, which moves samples from a queue through an encoder to a file
//! or a backend.

use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::time::Duration;

use hyperscale_metrics::SampleBatch;
use hyperscale_net::{Dialer, Targets, clock};
use hyperscale_plan::NetSettings;
use tokio::sync::{mpsc, watch};
use tokio::time::MissedTickBehavior;

use crate::delivery::connection::{Connection, Duplicates};
use crate::delivery::failure::Failure;
use crate::delivery::stats::DeliveryStats;
use crate::delivery::transport::Transport;
use crate::samples::backend::Backend;
use crate::samples::encoder::Encoder;
use crate::samples::error::{SettingsError, StartError};
use crate::samples::file::SampleFile;
use crate::samples::loss::SampleCounters;
use crate::samples::{Destination, Format, SampleOutput};

const INTERVAL_MIN: Duration = Duration::from_millis(10);

pub(super) struct QueuedBatch {
    pub(super) batch: Arc<SampleBatch>,
    /// The size that was added to [`SampleCounters::queued_bytes`] for this batch.
    pub(super) bytes: usize,
}

/// Holds `None` while the test runs, and then the time limit for sending what is still queued.
pub(super) type EndSignal = watch::Receiver<Option<Duration>>;

/// An output that is ready for its thread.
pub(super) struct Pipeline {
    encoder: Box<dyn Encoder>,
    sink: Sink<PreparedBackend>,
    interval: Duration,
    counters: Arc<SampleCounters>,
}

/// Where the messages go. A connection cannot move between threads, so `B` is a
/// [`PreparedBackend`] at first, and becomes [`Connections`] on the output's thread.
enum Sink<B> {
    File(SampleFile),
    Backend(Box<B>),
}

impl Pipeline {
    /// Creates the output's file, or checks the settings of its backend.
    pub(super) fn open(
        output: SampleOutput,
        counters: Arc<SampleCounters>,
    ) -> Result<Self, StartError> {
        let kind = output.kind();
        let invalid = |source| StartError::Settings { kind, source };
        let SampleOutput { interval, destination, format } = output;

        let sink = match destination {
            Destination::File(path) => match SampleFile::create(&path) {
                Ok(file) => Sink::File(file),
                Err(source) => return Err(StartError::CreateFile { kind, path, source }),
            },
            Destination::Backend(backend) => {
                Sink::Backend(Box::new(PreparedBackend::new(*backend, &format).map_err(invalid)?))
            }
        };

        let encoder = format.encoder().map_err(invalid)?;
        Ok(Self { encoder, sink, interval: interval.max(INTERVAL_MIN), counters })
    }

    /// Runs until the test ends, and then until the queue is empty or the time limit expires.
    /// `targets` restricts the addresses that the output may connect to.
    pub(super) async fn run(
        self,
        queue: mpsc::Receiver<QueuedBatch>,
        end: EndSignal,
        targets: Targets,
    ) {
        let Self { encoder, sink, interval, counters } = self;
        let stats = &counters.delivery;
        let sink = match sink {
            Sink::File(file) => Sink::File(file),
            Sink::Backend(backend) => {
                Sink::Backend(Box::new(backend.into_connections(&stats.output_name, targets)))
            }
        };

        let mut sender = Sender { encoder, sink, counters: &counters, buffered_samples: 0 };
        tokio::select! {
            () = sender.send_all(queue, interval, end.clone()) => {}
            () = wait_for_deadline(end) => {}
        }

        // A gzip file needs its trailer even if the time ran out.
        // `finish` returns false on an error. The flag makes the writer report that as a loss.
        if let Sink::File(file) = &mut sender.sink
            && !file.finish(stats)
        {
            stats.has_lost_end.store(true, SeqCst);
        }
    }
}

/// Waits for the end of the test, and returns the time limit. It is zero if the writer was dropped
/// without announcing an end.
async fn wait_for_end(mut end: EndSignal) -> Duration {
    match end.wait_for(Option::is_some).await {
        Ok(time_limit) => time_limit.unwrap_or_default(),
        Err(_dropped) => Duration::ZERO,
    }
}

async fn wait_for_deadline(end: EndSignal) {
    let time_limit = wait_for_end(end).await;
    tokio::time::sleep(time_limit).await;
}

struct PreparedBackend {
    backend: Backend,
    samples: Transport,
    /// Only InfluxDB needs a request that creates its database.
    create_database: Option<Transport>,
}

impl PreparedBackend {
    fn new(backend: Backend, format: &Format) -> Result<Self, SettingsError> {
        let mut create_database = None;
        if let Format::Influxdb(settings) = format {
            let query = Backend { url: settings.create_database_url.clone(), ..backend.clone() };
            create_database = Some(query.transport(format.protocol())?);
        }

        let samples = backend.transport(format.protocol())?;
        Ok(Self { backend, samples, create_database })
    }

    fn into_connections(self, output_name: &str, targets: Targets) -> Connections {
        let settings = NetSettings { tls: self.backend.tls(), ..NetSettings::default() };
        let secrets = self.backend.secrets();
        let targets = Rc::new(targets);

        let connection = |transport| {
            let dialer = Dialer::new(output_name.to_owned(), &settings, &secrets, &targets);
            // All of these formats send totals, or points that their timestamps identify.
            Connection::new(transport, Rc::new(dialer), Duplicates::Replace)
        };
        Connections {
            samples: connection(self.samples),
            create_database: self.create_database.map(connection),
        }
    }
}

struct Connections {
    samples: Connection,
    create_database: Option<Connection>,
}

impl Connections {
    /// A refusal is only logged, because a user who may only write cannot create a database. If the
    /// database really is missing, the writes will report that.
    async fn try_to_create_database(&mut self, stats: &DeliveryStats) {
        let Some(mut connection) = self.create_database.take() else { return };

        let refusals_max = Some(1);
        if let Err(failure) = connection.send_with_retries(&[], stats, refusals_max).await {
            let why = failure.to_string();
            tracing::debug!(output = stats.output_name, why, "database not created");
        }
    }
}

/// A running pipeline.
struct Sender<'a> {
    encoder: Box<dyn Encoder>,
    sink: Sink<Connections>,
    counters: &'a SampleCounters,
    /// The number of samples that the encoder has accepted since the last flush.
    buffered_samples: u64,
}

impl Sender<'_> {
    /// Encodes batches as they arrive, and flushes the encoder after each `interval`. After the
    /// test has ended, it drains the queue. The caller enforces the time limit for that.
    async fn send_all(
        &mut self,
        mut queue: mpsc::Receiver<QueuedBatch>,
        interval: Duration,
        end: EndSignal,
    ) {
        if let Sink::Backend(connections) = &mut self.sink {
            connections.try_to_create_database(&self.counters.delivery).await;
        }

        // The writer keeps its end of the queue open after the test, so this task must close it.
        let mut test_ended = std::pin::pin!(wait_for_end(end));
        let mut ticks = tokio::time::interval(interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);

        loop {
            tokio::select! {
                // A closed queue still yields the batches that it contains.
                _ = &mut test_ended, if !queue.is_closed() => queue.close(),
                _ = ticks.tick() => {
                    self.flush().await;
                    // A backend that is slower than the interval must leave time for the queue.
                    ticks.reset();
                }
                queued = queue.recv() => {
                    let Some(queued) = queued else { break };
                    self.add_batch(queued);

                    let takes_backlog = !queue.is_empty() && self.encoder.has_room_for_backlog();
                    if self.encoder.is_full() && !takes_backlog {
                        self.flush().await;
                        ticks.reset();
                    }
                    // File writes never yield, so timers would never fire.
                    tokio::task::yield_now().await;
                }
            }
        }

        self.flush().await;
        self.send_end().await;
    }

    fn add_batch(&mut self, QueuedBatch { batch, bytes }: QueuedBatch) {
        let over_limit = self.encoder.add(&batch);
        self.buffered_samples += batch.values.len() as u64 - over_limit;
        self.counters.over_series_limit.fetch_add(over_limit, SeqCst);
        self.counters.queued_bytes.fetch_sub(bytes, Relaxed);
    }

    async fn flush(&mut self) {
        let messages = self.encoder.take(now_ns());
        let samples = std::mem::take(&mut self.buffered_samples);

        let stats = &self.counters.delivery;
        let counter = if self.deliver(messages).await { &stats.sent } else { &stats.dropped };
        counter.fetch_add(samples, SeqCst);
    }

    /// Sends what follows the last samples, such as Prometheus's stale markers.
    async fn send_end(&mut self) {
        let messages = self.encoder.end(now_ns());
        let has_lost_end = &self.counters.delivery.has_lost_end;

        // The end counts as lost until it has arrived, because the time limit may cancel this call.
        has_lost_end.store(messages.iter().any(|message| !message.is_empty()), SeqCst);
        let is_delivered = self.deliver(messages).await;
        has_lost_end.store(!is_delivered, SeqCst);
    }

    /// Returns whether all messages have arrived.
    async fn deliver(&mut self, messages: Vec<Vec<u8>>) -> bool {
        let stats = &self.counters.delivery;

        let mut all_arrived = true;
        let mut unsent: VecDeque<_> =
            messages.into_iter().filter(|message| !message.is_empty()).collect();
        while let Some(message) = unsent.pop_front() {
            let connection = match &mut self.sink {
                Sink::Backend(connections) => &mut connections.samples,
                Sink::File(file) => {
                    all_arrived &= file.write(&message, stats);
                    continue;
                }
            };
            let Err(failure) = connection.send_with_retries(&message, stats, None).await else {
                continue;
            };

            if matches!(failure, Failure::TooLarge(_))
                && let Some([first, second]) = self.encoder.split_message(&message)
            {
                tracing::debug!(output = stats.output_name, "splitting a request");
                unsent.push_front(second);
                unsent.push_front(first);
            } else {
                stats.record_error(&failure.to_string());
                all_arrived = false;
            }
        }
        all_arrived
    }
}

/// Returns the Unix time in the unit of samples.
pub(super) fn now_ns() -> u64 {
    clock::wall_millis().saturating_mul(1_000_000)
}
