//! Opens the sample outputs of a job on a worker, such as `k6-json` or `k6-influxdb`.
//!
//! Each attempt, which is one execution of a shard of a workflow's load, gets its own outputs.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use hyperscale_metrics::SampleSink;
use hyperscale_model::AttemptId;
use hyperscale_net::Targets;
use hyperscale_node::{LostSamples, SampleOutputs, SampleWriter, Sampling};
use hyperscale_outputs::{Loss, LossCause, SampleOutput, WriterContext};

/// Limit per job, because each output costs a thread.
const OUTPUTS_MAX: usize = 8;

/// Without a directory, the worker refuses jobs that write samples to files.
pub fn sampling(directory: Option<PathBuf>) -> Sampling {
    Sampling { outputs: Some(Arc::new(Outputs { directory })), sink: Arc::default() }
}

#[derive(Debug)]
struct Outputs {
    directory: Option<PathBuf>,
}

/// Why a worker cannot provide the sample outputs that a job asks for.
#[derive(Debug, thiserror::Error)]
enum OpenError {
    /// This has no source, because the parser's error could quote a credential.
    #[error("the settings of the job's sample outputs are invalid")]
    InvalidSettings,
    #[error("a job can have at most {OUTPUTS_MAX} sample outputs")]
    TooMany,
    #[error(
        "--out {kind}: this worker has no directory for sample files; start workers with \
         --samples-dir DIR"
    )]
    NoDirectory { kind: &'static str },
    #[error("cannot create {path}: {source}")]
    CreateDirectory { path: PathBuf, source: std::io::Error },
}

impl SampleOutputs for Outputs {
    fn open(
        &self,
        settings: &str,
        attempt: AttemptId,
        targets: &Targets,
    ) -> Result<Box<dyn SampleWriter>, Box<dyn std::error::Error + Send + Sync>> {
        // `settings` has the sample outputs of `--out`, which the client has sent with the job.
        let outputs: Vec<SampleOutput> =
            serde_json::from_str(settings).map_err(|_invalid| OpenError::InvalidSettings)?;
        if outputs.len() > OUTPUTS_MAX {
            return Err(OpenError::TooMany.into());
        }

        // This name is unique within the job, and keeps the data of its attempts apart. `part` is
        // the index of the datacenter, and `number` increases when a shard is placed again.
        let AttemptId { shard, number } = attempt;
        let instance =
            format!("{}-{}-{}-{}", shard.part.0, shard.workflow.0, shard.shard.0, number.0);

        // Only file outputs have an extension. The worker replaces their paths, so that a job
        // cannot write outside of its directory.
        let mut placed = Vec::new();
        for (index, output) in outputs.into_iter().enumerate() {
            placed.push(match output.extension() {
                Some(extension) => {
                    let directory = self.directory(attempt, output.kind())?;
                    output.with_file(directory.join(format!("{instance}.{index}.{extension}")))
                }
                None => output,
            });
        }

        // `targets` limits the metrics backends to which the outputs may connect.
        let site = WriterContext { instance: Some(instance), targets: targets.clone() };
        let writer = hyperscale_outputs::SampleWriter::start(placed, site)?;
        Ok(Box::new(Writer(writer)))
    }
}

impl Outputs {
    /// Creates the directory of a job. No part of a path comes from its submitter.
    fn directory(&self, attempt: AttemptId, kind: &'static str) -> Result<PathBuf, OpenError> {
        let root = self.directory.as_ref().ok_or(OpenError::NoDirectory { kind })?;
        let path = root.join(attempt.shard.job.to_string());
        match std::fs::create_dir_all(&path) {
            Ok(()) => Ok(path),
            Err(source) => Err(OpenError::CreateDirectory { path, source }),
        }
    }
}

struct Writer(hyperscale_outputs::SampleWriter);

impl SampleWriter for Writer {
    fn sink(&self) -> Arc<dyn SampleSink> {
        self.0.sink()
    }

    fn close(&mut self, within: Duration) {
        self.0.close(within, within);
    }

    fn is_done(&self) -> bool {
        self.0.is_done()
    }

    fn losses(&self) -> Vec<LostSamples> {
        let lost = |loss: Loss| LostSamples {
            reason: loss.reason(),
            is_pending: loss.cause == LossCause::Pending,
            samples: loss.samples,
            output: loss.output,
        };
        self.0.losses().into_iter().map(lost).collect()
    }
}
