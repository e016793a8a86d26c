//! Accepts batches from cores without ever blocking them, and distributes them to the outputs.

use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicI64, AtomicU64};
use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::sync::{Arc, OnceLock};
use std::thread::{Builder, JoinHandle};
use std::time::Duration;

use hyperscale_metrics::{
    MetricKind, SampleBatch, SampleMetric, SampleSink, SampleTags, SampleUnit, SampleValue,
    SampledTest, Tags,
};
use hyperscale_net::Targets;
use tokio::sync::{mpsc, watch};
use tokio::task::LocalSet;

use crate::samples::SampleOutput;
use crate::samples::lane::{Lane, Loss, Queued, SampleCounters, now_ns};

/// Maximum size of the samples queued for an output. Outputs share their batches.
const QUEUE_BYTES_MAX: usize = 64 << 20;
const QUEUE_BATCHES_MAX: usize = 1 << 16;
const VUS_EVERY: Duration = Duration::from_secs(1);
/// The tag that keeps the series of different writers apart, named as k6's operator for Kubernetes
/// names it.
const INSTANCE: &str = "instance_id";

/// The environment in which a writer runs.
#[derive(Debug, Clone, Default)]
pub struct Site {
    /// Its name among the writers of a test, if there are several.
    pub instance: Option<String>,
    /// The receivers that it may connect to.
    pub targets: Targets,
}

#[derive(Debug)]
struct Queues {
    lanes: Vec<(mpsc::Sender<Queued>, Arc<SampleCounters>)>,
    instance: Option<String>,
    /// Known from the first batch.
    test: OnceLock<Arc<SampledTest>>,
    vus: AtomicI64,
    vus_max: AtomicU64,
}

impl SampleSink for Queues {
    fn take(&self, mut batch: SampleBatch) {
        self.test.get_or_init(|| Arc::clone(&batch.test));
        self.vus.fetch_add(batch.vus_change, Relaxed);
        self.vus_max.fetch_max(batch.vus_max, Relaxed);
        let all = batch.values.len() as u64;
        if all == 0 {
            return;
        }
        batch.values.retain(|sample| sample.value.is_finite());
        if let Some(instance) = &self.instance {
            batch.tags.iter_mut().for_each(|set| set.tags.set(INSTANCE, instance));
        }
        let (samples, bytes, batch) = (batch.values.len() as u64, batch.bytes(), Arc::new(batch));
        for (queue, counters) in &self.lanes {
            counters.not_finite.fetch_add(all - samples, SeqCst);
            let has_room = counters.queued_bytes.fetch_add(bytes, Relaxed) < QUEUE_BYTES_MAX;
            if has_room && queue.try_send((Arc::clone(&batch), bytes)).is_ok() {
                counters.queued.fetch_add(samples, SeqCst);
            } else {
                counters.queued_bytes.fetch_sub(bytes, Relaxed);
                counters.backlog.fetch_add(samples, SeqCst);
            }
        }
    }
}

impl Queues {
    /// Adds the samples `vus` and `vus_max`, which no single core knows.
    #[expect(clippy::cast_precision_loss, reason = "counts")]
    fn sample_vus(&self) {
        let Some(test) = self.test.get() else { return };
        let mut batch = SampleBatch::new(Arc::clone(test));
        batch.tags.push(SampleTags { tags: test.tags.clone(), metadata: Tags::default() });
        let values = [
            ("vus", self.vus.load(Relaxed) as f64),
            ("vus_max", self.vus_max.load(Relaxed) as f64),
        ];
        let (at_ns, kind, unit) = (now_ns(), MetricKind::Gauge, SampleUnit::None);
        for (metric, (name, value)) in values.into_iter().enumerate() {
            batch.metrics.push(SampleMetric { name: name.to_owned(), kind, unit });
            batch.values.push(SampleValue { at_ns, value, metric, tags: 0 });
        }
        self.take(batch);
    }
}

#[derive(Debug)]
struct Running {
    is_file: bool,
    end: watch::Sender<Option<Duration>>,
    thread: JoinHandle<()>,
}

/// The outputs of one test, or of one attempt on a worker. Dropping it ends them at once.
#[derive(Debug)]
pub struct SampleWriter {
    queues: Arc<Queues>,
    lanes: Vec<Running>,
    /// The thread that samples VUs, which ends when the sender is dropped.
    vus: Option<(SyncSender<()>, JoinHandle<()>)>,
}

impl SampleWriter {
    /// Creates the files and starts the threads.
    ///
    /// # Errors
    ///
    /// If an output cannot be opened, or a thread cannot be started.
    pub fn start(outputs: Vec<SampleOutput>, site: Site) -> Result<Self, String> {
        let no_thread = |error| format!("cannot start a thread for samples: {error}");
        let (mut lanes, mut queues) = (Vec::new(), Vec::new());
        for output in outputs {
            let (kind, is_file) = (output.kind(), output.file().is_some());
            let counters = Arc::new(SampleCounters::new(output.name()));
            let lane = Lane::open(output, Arc::clone(&counters))
                .map_err(|why| format!("{kind}: {why}"))?;
            let (queue, batches) = mpsc::channel(QUEUE_BATCHES_MAX);
            let ((end, ended), targets) = (watch::channel(None), site.targets.clone());
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            let runtime = runtime.map_err(no_thread)?;
            let run = move || LocalSet::new().block_on(&runtime, lane.run(batches, ended, targets));
            let thread = Builder::new().name("samples".to_owned()).spawn(run).map_err(no_thread)?;
            lanes.push(Running { is_file, end, thread });
            queues.push((queue, counters));
        }
        let queues = Arc::new(Queues {
            lanes: queues,
            instance: site.instance,
            test: OnceLock::new(),
            vus: AtomicI64::new(0),
            vus_max: AtomicU64::new(0),
        });
        let ((running, stopped), sink) = (sync_channel(0), Arc::clone(&queues));
        let ticker = Builder::new().name("samples".to_owned()).spawn(move || {
            while stopped.recv_timeout(VUS_EVERY) == Err(RecvTimeoutError::Timeout) {
                sink.sample_vus();
            }
        });
        Ok(Self { queues, lanes, vus: Some((running, ticker.map_err(no_thread)?)) })
    }

    /// The sink to which cores pass their batches.
    #[must_use]
    pub fn sink(&self) -> Arc<dyn SampleSink> {
        Arc::<Queues>::clone(&self.queues)
    }

    /// Lets the outputs finish, each within its time; see [`Self::is_done`]. Call it after the last
    /// batch.
    pub fn close(&mut self, for_receivers: Duration, for_files: Duration) {
        if let Some((running, ticker)) = self.vus.take() {
            drop(running);
            if ticker.join().is_err() {
                tracing::error!("the thread that samples VUs failed");
            }
            // Report the final VU count, so that a sum over all writers drops this one's VUs.
            if self.queues.instance.is_some() {
                self.queues.sample_vus();
            }
        }
        for lane in &self.lanes {
            lane.end.send_replace(Some(if lane.is_file { for_files } else { for_receivers }));
        }
    }

    /// Whether all outputs have ended.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.lanes.iter().all(|lane| lane.thread.is_finished())
    }

    /// The samples that are not known to be delivered by now.
    #[must_use]
    pub fn losses(&self) -> Vec<Loss> {
        let lanes = self.queues.lanes.iter().zip(&self.lanes);
        lanes.flat_map(|((_, counters), lane)| counters.losses(lane.thread.is_finished())).collect()
    }
}
