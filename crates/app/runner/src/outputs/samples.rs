//! Sample outputs, such as `--out k6-json=…`, which record each single measurement.
//!
//! In a local run, this process writes the samples. In a cluster, each worker writes its own, and
//! reports only counts of what it has lost.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_k6::Dialect;
use hyperscale_metrics::Values;
use hyperscale_node::{SAMPLE_OUTPUTS, SAMPLED_REQUESTS, SAMPLES_LOST, SAMPLES_PENDING};
use hyperscale_outputs::{Loss, LossCause, SampleOutput, SampleWriter, WriterContext};
use hyperscale_results::{JobResult, pluralize};
use hyperscale_yaml::Compiled;
use tokio::time::{sleep, timeout};

use crate::exit::{Exit, Failure};
use crate::frontend::{frontend, say};
use crate::outputs::files::Out;
use crate::signals::until_interrupted;

/// Maximum time to flush to metrics backends at the end of a test. Files have no practical limit.
const BACKEND_FLUSH_MAX: Duration = Duration::from_secs(10);
const FILE_FLUSH_MAX: Duration = Duration::from_secs(24 * 3_600);
/// After this time, the command prints what it is waiting for.
const NOTICE_AFTER: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// How long the workers of a cluster exist.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WorkerLifetime {
    /// They and their files outlive the test.
    Persistent,
    /// They are removed with their files when the test ends.
    Ephemeral,
}

/// Starts the outputs of a test that runs in this process, if it has any.
pub(crate) fn start_here(outs: &[Out]) -> Result<Option<SampleWriter>, Failure> {
    let outputs: Vec<SampleOutput> = Out::sampling(outs).cloned().collect();
    if outputs.is_empty() {
        return Ok(None);
    }

    let writer = SampleWriter::start(outputs, WriterContext::default())
        .map_err(|error| Failure::new(Exit::Io, format!("--out {error}")))?;
    Ok(Some(writer))
}

/// Waits for the outputs of a test that has ended, and reports what they lack. Returns whether they
/// have lost samples.
pub(crate) async fn finish_here(mut writer: SampleWriter) -> bool {
    writer.close(BACKEND_FLUSH_MAX, FILE_FLUSH_MAX);

    let done = async || {
        while !writer.is_done() {
            sleep(POLL_INTERVAL).await;
        }
    };
    if timeout(NOTICE_AFTER, done()).await.is_err() {
        say("waiting for the sample outputs; Ctrl-C skips that");
        tokio::select! {
            () = done() => {}
            () = until_interrupted() => {}
        }
    }

    let losses = writer.losses();
    for loss in &losses {
        warn_of_loss(&loss.output, loss.samples, &loss.reason());
    }
    // Samples are only pending if the user has skipped the wait, and no output can store a NaN.
    losses.iter().any(|loss| !matches!(loss.cause, LossCause::Pending | LossCause::NotFinite))
}

/// With 0 `samples`, the output has taken all samples, but could not be finished.
fn warn_of_loss(output: &str, samples: u64, reason: &str) {
    let missing = if samples == 0 { "its end".to_owned() } else { pluralize(samples, "sample") };
    say(&format!("warning: {output} lacks {missing}: {reason}"));
}

/// Adds the sample outputs to a test for a cluster, and prints where the samples will be.
pub fn attach_to_test(
    outs: &[Out],
    compiled: &mut Compiled,
    workers: WorkerLifetime,
) -> Result<(), Failure> {
    let outputs: Vec<&SampleOutput> = Out::sampling(outs).collect();
    if outputs.is_empty() {
        return Ok(());
    }
    for output in &outputs {
        check_for_cluster(output, workers)?;
    }

    // The settings reach the workers as a secret, because they can contain credentials.
    let json = serde_json::to_string(&outputs)
        .map_err(|error| Failure::internal("cannot write the sample outputs", &error))?;
    compiled.secrets.0.insert(SAMPLE_OUTPUTS.to_owned(), json);
    Ok(())
}

/// Refuses an output whose samples could never reach the user. If they go somewhere else than in a
/// local run, prints where.
fn check_for_cluster(output: &SampleOutput, workers: WorkerLifetime) -> Result<(), Failure> {
    // An output without a file sends its samples to a metrics backend.
    let Some(path) = output.file() else {
        if output.is_loopback() {
            say(&format!("warning: --out {}: each worker sends to its own machine", output.name()));
        }
        return Ok(());
    };

    let dialect = frontend().dialect();
    let kind = kind_as_written(output.kind(), dialect);
    let backends = backend_kinds(dialect);
    let refuse = |reason: &str| {
        Err(Failure::invalid(format!(
            "--out {kind}: each worker writes its own samples, and {reason}; use {backends}"
        )))
    };
    if workers == WorkerLifetime::Ephemeral {
        return refuse("workers are removed with their files");
    }
    if path.as_os_str() == "-" {
        return refuse("workers cannot write to this standard output");
    }

    say(&format!(
        "--out {kind}: each worker writes its own files to JOB/ in its --samples-dir; {} is not \
         written",
        path.display()
    ));
    Ok(())
}

/// The name of a file output on the user's command line.
fn kind_as_written(kind: &str, dialect: Dialect) -> &str {
    match dialect {
        Dialect::K6 => kind.trim_start_matches("k6-"),
        Dialect::Own => kind,
    }
}

/// The sample outputs that need no file, by the names that the user's command accepts.
pub const fn backend_kinds(dialect: Dialect) -> &'static str {
    match dialect {
        Dialect::K6 => "influxdb, experimental-prometheus-rw, or opentelemetry",
        Dialect::Own => "k6-influxdb, k6-prometheus, or k6-opentelemetry",
    }
}

/// Rejects sample outputs for a job that has already been submitted.
pub fn refuse_late(outs: &[Out]) -> Result<(), Failure> {
    let Some(output) = Out::sampling(outs).next() else { return Ok(()) };
    Err(Failure::invalid(format!(
        "--out {}: workers record samples only if the job asks for them; give this output to \
         `hyperscale submit`",
        output.kind()
    )))
}

/// Reports the samples that workers have lost, and the requests that no worker has accounted for.
/// Returns whether any samples are lost, or were left with an output that is failing.
pub(crate) fn report_worker_losses(result: &JobResult) -> bool {
    let SampleCounts { requests, confirmed, lost, pending } = SampleCounts::of(result);
    let has_lost_samples = lost.keys().any(|(_, reason)| *reason != Loss::NOT_FINITE)
        || pending.keys().any(|(_, reason)| *reason != Loss::ON_THEIR_WAY);

    for ((output, reason), samples) in lost {
        warn_of_loss(output, samples, reason);
    }
    for ((output, reason), samples) in pending {
        say(&format!(
            "warning: {output} lacks {} at the end of the load: {reason}; workers try for another \
             10 s, and log what they lose",
            pluralize(samples, "sample")
        ));
    }

    if requests > confirmed {
        say(&format!(
            "warning: the samples of {} may be missing: their worker was lost, or its release \
             has no sample outputs",
            pluralize(requests - confirmed, "request")
        ));
    }
    has_lost_samples
}

/// The totals of the counters through which workers report on their sample outputs.
#[derive(Default)]
struct SampleCounts<'a> {
    /// All requests of the job.
    requests: u64,
    /// Requests whose worker had sample outputs, and has closed them.
    confirmed: u64,
    /// Lost samples, by output and reason.
    lost: BTreeMap<(&'a str, &'a str), u64>,
    /// Samples that workers were still trying to deliver, by output and reason.
    pending: BTreeMap<(&'a str, &'a str), u64>,
}

impl<'a> SampleCounts<'a> {
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "counts")]
    fn of(result: &'a JobResult) -> Self {
        let mut counts = Self::default();
        for point in &result.series {
            counts.requests += point.stats.requests();

            for (key, values) in &point.stats.series {
                let Values::Counter(sum) = values else { continue };
                let tag = |name| key.tags.get(name).unwrap_or("unknown");
                let total = match key.metric.as_str() {
                    SAMPLED_REQUESTS => &mut counts.confirmed,
                    SAMPLES_LOST => counts.lost.entry((tag("output"), tag("reason"))).or_default(),
                    SAMPLES_PENDING => {
                        counts.pending.entry((tag("output"), tag("reason"))).or_default()
                    }
                    _ => continue,
                };
                *total += sum.get() as u64;
            }
        }
        counts
    }
}
