//! Streams the metrics of running tests to external systems.
//!
//! An output is a module that encodes metrics, plus an entry in `destinations::ALL`. A separate thread sends
//! them, so a slow receiver loses metrics, which is counted, but never slows the load.
//!
//! Per-second percentiles have an error of up to 6 %, as in charts; counts are exact. A second is
//! sent again when late data updates it; receivers that accumulate get only the increase.
//!
//! For outputs of individual samples in k6's formats, see [`SampleOutput`].

mod delivery;
mod destinations;
mod live;
mod samples;

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;
use std::time::Duration;

pub use hyperscale_plan::redact_credentials;
use hyperscale_results::{ChartPlan, ChartWindow, Summary, job_time, pluralize};
use serde_json::Value;
use tokio::sync::{mpsc, watch};

use crate::delivery::send;
use crate::delivery::send::{End, Stats, Transport};
use crate::destinations::{ALL, template};
use crate::live::batch::{Batch, Windows};
pub use crate::samples::SampleOutput;
pub use crate::samples::lane::{Loss, LossCause};
pub use crate::samples::variables::Variables;
pub use crate::samples::writer::{SampleWriter, Site};

/// Maximum number of one-second batches queued per output (15 minutes).
const WAITING_MAX: usize = 900;

/// Encodes metrics for an output. It may keep state about what it has already sent.
trait Format: Send {
    /// The messages for a second: requests, datagrams, or parts of a file.
    fn encode(&mut self, batch: &Batch) -> Vec<Vec<u8>>;

    /// The messages for the end of a test, from the same summary that goes into files.
    fn end(&mut self, _summary: &Value) -> Vec<Vec<u8>> {
        Vec::new()
    }

    /// If the last message of each batch is an extension that not all receivers support: the
    /// warning for those.
    fn extension(&self) -> Option<&'static str> {
        None
    }

    /// Whether the receiver adds up what it gets, so that it must not get a second twice.
    fn adds(&self) -> bool {
        false
    }

    /// Whether messages can be concatenated into one.
    fn can_join(&self) -> bool {
        false
    }
}

/// The encoding and the transport of an output.
type OutputParts = (Box<dyn Format>, Transport);

/// An entry of [`ALL`].
struct OutputKind {
    name: &'static str,
    /// Parses the destination.
    open: fn(&str) -> Result<OutputParts, String>,
}

/// A configured destination for live metrics.
pub struct Output {
    /// `KIND=DESTINATION`, with credentials redacted.
    name: String,
    format: Box<dyn Format>,
    transport: Transport,
}

impl std::fmt::Debug for Output {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Output").field("name", &self.name).finish_non_exhaustive()
    }
}

impl Output {
    /// The names of all kinds.
    pub fn kinds() -> impl Iterator<Item = &'static str> {
        ALL.iter().map(|known| known.name)
    }

    /// Whether the argument of this kind is a file with a user-written request template.
    #[must_use]
    pub fn reads_file(kind: &str) -> bool {
        [template::HTTP.name, template::WEBHOOK.name].contains(&kind)
    }

    /// Whether it writes to a file.
    #[must_use]
    pub fn is_file(&self) -> bool {
        match &self.transport {
            Transport::Custom(receiver) => receiver.is_file(),
            transport => matches!(transport, Transport::File(_) | Transport::Stdout),
        }
    }

    /// Parses `KIND=DESTINATION`; `None` for an unknown kind.
    ///
    /// # Errors
    ///
    /// If the destination is invalid. The message contains no credentials.
    pub fn parse(kind: &str, destination: &str) -> Option<Result<Self, String>> {
        let known = ALL.iter().find(|known| known.name == kind)?;
        // Errors quote the destination, so redact its password.
        let shown = redact_credentials(destination);
        let opened = (known.open)(destination).map_err(|why| why.replace(destination, &shown));
        Some(opened.map(|(format, transport)| Self {
            name: format!("{kind}={shown}"),
            format,
            transport,
        }))
    }
}

/// Delivery statistics of one output.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Delivery {
    /// `KIND=DESTINATION`, with credentials redacted.
    pub name: String,
    /// Number of one-second batches delivered.
    pub sent: u64,
    /// Number of one-second batches lost.
    pub dropped: u64,
    /// Whether its end-of-test message was lost.
    pub has_lost_end: bool,
    /// The last error, if any.
    pub error: Option<String>,
}

impl Delivery {
    /// Whether something is missing.
    #[must_use]
    pub const fn is_partial(&self) -> bool {
        self.dropped > 0 || self.has_lost_end
    }
}

impl std::fmt::Display for Delivery {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { name, sent, dropped, has_lost_end, error } = self;
        if *has_lost_end && *dropped == 0 {
            write!(f, "{name} did not hear that the test has ended")?;
        } else {
            write!(f, "{name} did not get the figures of {dropped} of {} seconds", sent + dropped)?;
        }
        error.iter().try_for_each(|why| write!(f, ": {why}"))
    }
}

struct Lane {
    name: String,
    /// Whether it was failing at the last call of [`Exporter::news`].
    fails: bool,
    adds: bool,
    batches: mpsc::Sender<Arc<Batch>>,
    stats: Arc<Stats>,
}

/// Sends the metrics of one job to its outputs.
pub struct Exporter {
    windows: Option<Windows>,
    lanes: Vec<Lane>,
    end: watch::Sender<Option<End>>,
    thread: JoinHandle<()>,
}

impl std::fmt::Debug for Exporter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Exporter").field("outputs", &self.lanes.len()).finish_non_exhaustive()
    }
}

impl Exporter {
    /// Starts the sender thread.
    ///
    /// # Errors
    ///
    /// If the thread or its runtime cannot be created.
    pub fn start(outputs: Vec<Output>) -> std::io::Result<Self> {
        let (end, ends) = watch::channel(None);
        let (mut lanes, mut tasks) = (Vec::new(), Vec::new());
        for Output { name, format, transport } in outputs {
            let ((batches, waiting), stats) = (mpsc::channel(WAITING_MAX), Arc::<Stats>::default());
            let ends = ends.clone();
            lanes.push(Lane {
                name: name.clone(),
                fails: false,
                adds: format.adds(),
                batches,
                stats: Arc::clone(&stats),
            });
            tasks.push(move || send::run(name, format, transport, waiting, stats, ends));
        }
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let thread = std::thread::Builder::new().name("outputs".to_owned()).spawn(move || {
            let all = async move {
                let tasks: Vec<_> =
                    tasks.into_iter().map(|task| tokio::task::spawn_local(task())).collect();
                for task in tasks {
                    if let Err(error) = task.await {
                        tracing::error!(%error, "an output failed");
                    }
                }
            };
            tokio::task::LocalSet::new().block_on(&runtime, all);
        })?;
        Ok(Self { windows: None, lanes, end, thread })
    }

    /// Sets the job's plan. Windows are ignored until then.
    pub fn plan(&mut self, plan: &ChartPlan) {
        self.windows.get_or_insert_with(|| Windows::of(plan));
    }

    /// Sets the job times within which the export of a previous owner gate has ended. Receivers that
    /// accumulate get nothing from before their end, so that they count nothing twice.
    pub fn inherit(&mut self, last_sent: Range<Duration>) {
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        if let Some(known) = &mut self.windows {
            known.sent_until_ms = millis(last_sent.end);
            known.doubtful_from_ms = millis(last_sent.start);
        }
    }

    /// Adds a window, and sends the seconds that it completes or updates.
    pub fn window(&mut self, window: &ChartWindow) {
        let batches = self.windows.as_mut().map(|known| known.take(window));
        self.send(batches.unwrap_or_default());
    }

    fn send(&self, batches: Vec<Batch>) {
        for batch in batches.into_iter().map(Arc::new) {
            for lane in &self.lanes {
                if lane.batches.try_send(Arc::clone(&batch)).is_err() {
                    lane.stats.dropped.fetch_add(1, Ordering::Relaxed);
                }
            }
        }
    }

    /// A message for each output that has started failing or recovered since the last call, or that
    /// may have lost figures in a takeover.
    pub fn news(&mut self) -> Vec<String> {
        let doubt = self.windows.as_mut().and_then(Windows::take_doubt);
        let adding = self.lanes.iter().filter(|lane| lane.adds).filter_map(|Lane { name, .. }| {
            let (times, requests) = doubt.as_ref()?;
            Some(format!(
                "{name} may lack {} from {} to {}: the gate that was sending them was lost, and \
                 sending them again could count them twice",
                pluralize(*requests, "request"),
                job_time(times.start),
                job_time(times.end),
            ))
        });
        let doubts: Vec<String> = adding.collect();
        let news = self.lanes.iter_mut().filter_map(|Lane { name, stats, fails, .. }| {
            let now = stats.fails.load(Ordering::Relaxed);
            if std::mem::replace(fails, now) == now {
                return None;
            }
            Some(match stats.error().filter(|_| now) {
                Some(why) => format!("{name} gets no figures: {why}"),
                None => format!("{name} gets figures again"),
            })
        });
        doubts.into_iter().chain(news).collect()
    }

    /// Waits at most `within` for queued metrics to be sent. Some outputs also send the `summary`.
    #[must_use]
    pub fn finish(mut self, summary: Option<&Summary>, within: Duration) -> Vec<Delivery> {
        let rest = self.windows.as_mut().map(Windows::rest);
        self.send(rest.unwrap_or_default());
        let Self { lanes, end, thread, .. } = self;
        let summary = summary.map(serde_json::to_value).transpose().unwrap_or_else(|error| {
            tracing::error!(%error, "cannot write the summary for outputs");
            None
        });
        let summary = summary.map(Arc::new);
        end.send_replace(Some(End { within, summary }));
        let stats: Vec<_> =
            lanes.into_iter().map(|Lane { name, stats, .. }| (name, stats)).collect();
        if thread.join().is_err() {
            tracing::error!("the thread of the outputs failed");
        }
        let delivery = |(name, stats): (String, Arc<Stats>)| Delivery {
            name,
            sent: stats.sent.load(Ordering::Relaxed),
            dropped: stats.dropped.load(Ordering::Relaxed),
            has_lost_end: stats.has_lost_end.load(Ordering::Relaxed),
            error: stats.error(),
        };
        stats.into_iter().map(delivery).collect()
    }
}

#[cfg(test)]
mod tests;
