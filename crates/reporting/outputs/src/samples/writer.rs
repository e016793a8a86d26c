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
use crate::samples::error::StartError;
use crate::samples::loss::{Loss, SampleCounters};
use crate::samples::pipeline::{Pipeline, QueuedBatch, now_ns};

/// Maximum size of the samples queued for an output. Outputs share their batches.
const QUEUE_BYTES_MAX: usize = 64 << 20;
const QUEUE_BATCHES_MAX: usize = 1 << 16;
const VU_SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// The tag that keeps the series of different writers apart. k6's Kubernetes operator uses the same
/// name.
const INSTANCE_TAG: &str = "instance_id";

/// The environment in which a writer runs.
#[derive(Debug, Clone, Default)]
pub struct WriterContext {
    /// The writer's name among the writers of a test, if there are several.
    pub instance: Option<String>,
    /// The backends that the writer may connect to.
    pub targets: Targets,
}

/// The outputs of one test, or of one attempt on a worker. Dropping it ends them at once.
#[derive(Debug)]
pub struct SampleWriter {
    distributor: Arc<Distributor>,
    /// One for each output, in the order of the distributor's queues.
    threads: Vec<OutputThread>,
    /// `None` once the writer is closed.
    vu_sampler: Option<VuSampler>,
}

impl SampleWriter {
    /// Creates the files and starts the threads.
    ///
    /// # Errors
    ///
    /// If an output cannot be opened, or a thread cannot be started.
    pub fn start(outputs: Vec<SampleOutput>, context: WriterContext) -> Result<Self, StartError> {
        let mut threads = Vec::new();
        let mut queues = Vec::new();
        for output in outputs {
            let counters = Arc::new(SampleCounters::new(output.name()));
            let (sender, batches) = mpsc::channel(QUEUE_BATCHES_MAX);
            let targets = context.targets.clone();
            threads.push(OutputThread::start(output, batches, Arc::clone(&counters), targets)?);
            queues.push(Queue { sender, counters });
        }

        let distributor = Arc::new(Distributor {
            queues,
            instance: context.instance,
            test: OnceLock::new(),
            vus: AtomicI64::new(0),
            vus_max: AtomicU64::new(0),
        });
        let vu_sampler = VuSampler::start(Arc::clone(&distributor)).map_err(StartError::Thread)?;
        Ok(Self { distributor, threads, vu_sampler: Some(vu_sampler) })
    }

    /// The sink to which cores pass their batches.
    #[must_use]
    pub fn sink(&self) -> Arc<dyn SampleSink> {
        Arc::<Distributor>::clone(&self.distributor)
    }

    /// Tells the outputs to finish within their time limit, without waiting for them. Call it after
    /// the last batch, and then poll [`Self::is_done`].
    pub fn close(&mut self, backend_time_limit: Duration, file_time_limit: Duration) {
        if let Some(vu_sampler) = self.vu_sampler.take() {
            vu_sampler.stop();
            // Report the final VU count, so that a sum over all writers drops this one's VUs.
            if self.distributor.instance.is_some() {
                self.distributor.sample_vus();
            }
        }

        for thread in &self.threads {
            let time_limit = if thread.is_file { file_time_limit } else { backend_time_limit };
            thread.end.send_replace(Some(time_limit));
        }
    }

    /// Whether all outputs have ended.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.threads.iter().all(|thread| thread.handle.is_finished())
    }

    /// The samples that are not known to be delivered by now.
    #[must_use]
    pub fn losses(&self) -> Vec<Loss> {
        let mut losses = Vec::new();
        for (queue, thread) in self.distributor.queues.iter().zip(&self.threads) {
            losses.extend(queue.counters.losses(thread.handle.is_finished()));
        }
        losses
    }
}

/// Puts each batch into the queue of every output. It runs on the cores that generate the load.
#[derive(Debug)]
struct Distributor {
    queues: Vec<Queue>,
    instance: Option<String>,
    /// Known from the first batch.
    test: OnceLock<Arc<SampledTest>>,
    vus: AtomicI64,
    vus_max: AtomicU64,
}

#[derive(Debug)]
struct Queue {
    sender: mpsc::Sender<QueuedBatch>,
    counters: Arc<SampleCounters>,
}

impl SampleSink for Distributor {
    /// Updates the VU counts, and queues a core's samples for every output that has room.
    fn take(&self, mut batch: SampleBatch) {
        // `sample_vus` reads these three. `vus_change` is the change in the core's active VUs since
        // its last batch, so the sum is the current number on all cores.
        self.test.get_or_init(|| Arc::clone(&batch.test));
        self.vus.fetch_add(batch.vus_change, Relaxed);
        // A core reports `vus_max` for the whole test, or 0 if it is unknown, so it is not summed.
        self.vus_max.fetch_max(batch.vus_max, Relaxed);

        // A batch may carry nothing but a change in the number of VUs.
        let received = batch.values.len() as u64;
        if received == 0 {
            return;
        }

        batch.values.retain(|sample| sample.value.is_finite());
        if let Some(instance) = &self.instance {
            for set in &mut batch.tags {
                set.tags.set(INSTANCE_TAG, instance);
            }
        }

        // The counters tell the user how many samples an output has lost, and why. The output's
        // thread subtracts `bytes` again when it has encoded the batch.
        let finite = batch.values.len() as u64;
        let bytes = batch.bytes();
        let batch = Arc::new(batch);
        for Queue { sender, counters } in &self.queues {
            counters.not_finite.fetch_add(received - finite, SeqCst);

            // Reserve the space first, because other cores add to the queue at the same time. A
            // full queue drops the batch instead of slowing the load.
            let has_room = counters.queued_bytes.fetch_add(bytes, Relaxed) < QUEUE_BYTES_MAX;
            if has_room && sender.try_send(QueuedBatch { batch: Arc::clone(&batch), bytes }).is_ok()
            {
                counters.queued.fetch_add(finite, SeqCst);
            } else {
                counters.queued_bytes.fetch_sub(bytes, Relaxed);
                counters.backlog.fetch_add(finite, SeqCst);
            }
        }
    }
}

impl Distributor {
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
        let at_ns = now_ns();
        for (metric, (name, value)) in values.into_iter().enumerate() {
            batch.metrics.push(SampleMetric {
                name: name.to_owned(),
                kind: MetricKind::Gauge,
                unit: SampleUnit::None,
            });
            batch.values.push(SampleValue { at_ns, value, metric, tags: 0 });
        }

        self.take(batch);
    }
}

#[derive(Debug)]
struct OutputThread {
    is_file: bool,
    /// Announces the end of the test, with the time limit for what is still queued.
    end: watch::Sender<Option<Duration>>,
    handle: JoinHandle<()>,
}

impl OutputThread {
    fn start(
        output: SampleOutput,
        batches: mpsc::Receiver<QueuedBatch>,
        counters: Arc<SampleCounters>,
        targets: Targets,
    ) -> Result<Self, StartError> {
        let is_file = output.file().is_some();
        let pipeline = Pipeline::open(output, counters)?;
        let (end, end_signal) = watch::channel(None);

        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(StartError::Thread)?;
        let run =
            move || LocalSet::new().block_on(&runtime, pipeline.run(batches, end_signal, targets));
        let handle =
            Builder::new().name("samples".to_owned()).spawn(run).map_err(StartError::Thread)?;
        Ok(Self { is_file, end, handle })
    }
}

/// The thread that samples the number of VUs.
#[derive(Debug)]
struct VuSampler {
    /// Nothing is sent on this channel. Dropping the sender wakes the thread and ends it.
    keep_running: SyncSender<()>,
    handle: JoinHandle<()>,
}

impl VuSampler {
    fn start(distributor: Arc<Distributor>) -> std::io::Result<Self> {
        let (keep_running, stopped) = sync_channel(0);
        let handle = Builder::new().name("samples".to_owned()).spawn(move || {
            while stopped.recv_timeout(VU_SAMPLE_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                distributor.sample_vus();
            }
        })?;
        Ok(Self { keep_running, handle })
    }

    fn stop(self) {
        drop(self.keep_running);
        if self.handle.join().is_err() {
            tracing::error!("the thread that samples VUs failed");
        }
    }
}
