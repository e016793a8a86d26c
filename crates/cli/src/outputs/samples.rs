//! `--out k6-json=…` and others: single samples, which this process writes, or each worker of a
//! cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_metrics::Values;
use hyperscale_node::{SAMPLE_OUTPUTS, SAMPLED_REQUESTS, SAMPLES_LOST, SAMPLES_PENDING};
use hyperscale_outputs::{SampleOutput, SampleWriter, Site};
use hyperscale_results::{JobResult, pluralize};
use hyperscale_yaml::Compiled;
use tokio::time::{sleep, timeout};

use crate::console::print::say;
use crate::exit::{Exit, Failure};
use crate::outputs::files::Out;
use crate::system::signals::until_interrupted;

/// Maximum time to flush to network receivers at the end of a test. Files have no practical limit.
const RECEIVERS_WITHIN: Duration = Duration::from_secs(10);
const FILES_WITHIN: Duration = Duration::from_secs(24 * 3_600);
/// After this time, the command prints what it is waiting for.
const NOTICE_AFTER: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(2);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WorkerLifetime {
    Persistent,
    /// They are removed with their files when the test ends.
    Ephemeral,
}

/// Starts the outputs of a test that runs in this process, if it has any.
pub(crate) fn start_here(outs: &[Out]) -> Result<Option<SampleWriter>, Failure> {
    let outputs: Vec<SampleOutput> = Out::sampling(outs).cloned().collect();
    let writer = (!outputs.is_empty()).then(|| SampleWriter::start(outputs, Site::default()));
    writer.transpose().map_err(|why| Failure::new(Exit::Io, format!("--out {why}")))
}

/// Waits for the outputs of a test that has ended, and reports what they lack.
pub(crate) async fn finish_here(mut writer: SampleWriter) {
    writer.close(RECEIVERS_WITHIN, FILES_WITHIN);
    let done = async || {
        while !writer.is_done() {
            sleep(POLL_INTERVAL).await;
        }
    };
    if timeout(NOTICE_AFTER, done()).await.is_err() {
        say("waiting for the outputs of samples; Ctrl-C skips that");
        tokio::select! {
            () = done() => {}
            () = until_interrupted() => {}
        }
    }
    for loss in writer.losses() {
        warn_of_loss(&loss.output, loss.samples, &loss.reason());
    }
}

fn warn_of_loss(output: &str, samples: u64, reason: &str) {
    let missing = if samples == 0 { "its end".to_owned() } else { pluralize(samples, "sample") };
    say(&format!("warning: {output} lacks {missing}: {reason}"));
}

/// Adds the sample outputs to a test for a cluster, and prints where the samples will be.
pub(crate) fn attach_to_test(
    outs: &[Out],
    compiled: &mut Compiled,
    workers: WorkerLifetime,
) -> Result<(), Failure> {
    let outputs: Vec<&SampleOutput> = Out::sampling(outs).collect();
    for output in &outputs {
        let kind = output.kind();
        let refusal = match (output.file(), workers) {
            (Some(_), WorkerLifetime::Ephemeral) => "workers are removed with their files",
            (Some(path), WorkerLifetime::Persistent) if path.as_os_str() == "-" => {
                "workers cannot write to this standard output"
            }
            (Some(path), WorkerLifetime::Persistent) => {
                say(&format!(
                    "--out {kind}: each worker writes its own files to JOB/ in its --samples-dir; {} is not written",
                    path.display()
                ));
                continue;
            }
            (None, _) => {
                if output.is_loopback() {
                    say(&format!(
                        "warning: --out {}: each worker sends to its own machine",
                        output.name()
                    ));
                }
                continue;
            }
        };
        let message = format!(
            "--out {kind}: each worker writes its own samples, and {refusal}; use k6-influxdb, \
             k6-prometheus, or k6-opentelemetry"
        );
        return Err(Failure::new(Exit::Invalid, message));
    }
    if !outputs.is_empty() {
        let json = serde_json::to_string(&outputs)
            .map_err(|error| Failure::internal("cannot write the outputs of samples", &error))?;
        compiled.secrets.0.insert(SAMPLE_OUTPUTS.to_owned(), json);
    }
    Ok(())
}

/// Rejects sample outputs for a job that has already been submitted.
pub(crate) fn refuse_late(outs: &[Out]) -> Result<(), Failure> {
    Out::sampling(outs).next().map_or(Ok(()), |output| {
        let message = format!(
            "--out {}: workers record samples only if the job asks for them; give this output to \
             `hyperscale submit`",
            output.kind()
        );
        Err(Failure::new(Exit::Invalid, message))
    })
}

/// Reports the samples that workers have lost, and the requests that no worker has accounted for.
pub(crate) fn report_worker_losses(result: &JobResult) {
    let (mut requests, mut confirmed, mut lost) = (0, 0, BTreeMap::<_, u64>::new());
    for point in &result.series {
        requests += point.stats.requests();
        for (key, values) in &point.stats.series {
            let Values::Counter(sum) = values else { continue };
            #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "counts")]
            let count = sum.get() as u64;
            let tag = |name| key.tags.get(name).unwrap_or("unknown");
            match key.metric.as_str() {
                SAMPLED_REQUESTS => confirmed += count,
                metric @ (SAMPLES_LOST | SAMPLES_PENDING) => {
                    *lost.entry((metric, tag("output"), tag("reason"))).or_default() += count;
                }
                _ => {}
            }
        }
    }
    for ((metric, output, reason), samples) in lost {
        match metric {
            SAMPLES_LOST => warn_of_loss(output, samples, reason),
            _ => say(&format!(
                "warning: {output} lacks {} at the end of the load: {reason}; workers try for \
                 another 10 s, and log what they lose",
                pluralize(samples, "sample")
            )),
        }
    }
    if requests > confirmed {
        say(&format!(
            "warning: the samples of {} may be missing: their worker was lost, or its release \
             has no outputs of samples",
            pluralize(requests - confirmed, "request")
        ));
    }
}
