//! Runs a case on a paused clock, in one thread.
//!
//! The YAML compiler and runtime, the HTTP client, the engine, and all roles with their ledgers are
//! the real ones. Connections to the target are socket pairs, and messages between nodes take no
//! time. A gate or manager that is drained stops at once, as if it were killed.

mod cluster;
mod disk;
mod gate;
mod manager;
mod paused_clock;
mod process;
mod worker;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyperscale_analysis::compare::{ComparedRun, compare};
use hyperscale_api::RequestErrorKind;
use hyperscale_gate::{Reply, Request};
use hyperscale_metrics::WindowStats;
use hyperscale_model::JobId;
use hyperscale_results::JobResult;
use hyperscale_yaml::CompileOptions;

use self::cluster::VirtualCluster;
use self::process::WALL_AT_ZERO;
use crate::case::{Case, Deed, Language, Placement, Role, Server};
use crate::director::{Director, Order};
use crate::error::LabError;
use crate::languages::write_test;
use crate::log::Log;
use crate::observation::{Observation, Outputs};
use crate::target::RunningTarget;

/// No connection goes to this address.
const URL: &str = "http://127.0.0.1:8080";
/// The interval at which the director looks at the log.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The time for which a client waits for a gate, before it asks again.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// The seconds after which a case counts as hanging.
const RUN_LIMIT: f64 = 600.0;

/// A change to the metrics of each window, on their way from an engine to its worker.
pub type Tampering = fn(&mut WindowStats);

/// Runs a case in virtual time. The same case always gives the same observation.
///
/// # Errors
///
/// If the case needs a real run, or if its job does not end.
pub fn run_virtual(case: &Case) -> Result<Observation, LabError> {
    run_virtual_with(case, |_| {})
}

/// Like [`run_virtual`], with a deliberate bug in what the engine records.
///
/// # Errors
///
/// As for [`run_virtual`].
pub fn run_virtual_with(case: &Case, tampering: Tampering) -> Result<Observation, LabError> {
    let has_chat = case.test.main().chat.is_some();
    if case.language != Language::Yaml || case.target.server != Server::Model || has_chat {
        return Err(LabError::Unsupported("this case needs a real run"));
    }

    let (log, mut result) = paused_clock::block_on(run_job(case, tampering))??;
    if let Some(target) = &case.baseline {
        // Another seed gives the earlier run its own noise.
        let earlier = Case { seed: !case.seed >> 16, target: target.clone(), ..case.clone() };
        let (_, baseline) = paused_clock::block_on(run_job(&earlier, |_| {}))??;
        let comparison =
            compare(ComparedRun::Result(&baseline), ComparedRun::Result(&result), None, &[]);
        result.summary.comparison = Some(comparison);
    }
    Ok(Observation { log, outputs: Outputs::of(&result)? })
}

async fn run_job(case: &Case, tampering: Tampering) -> Result<(Log, JobResult), LabError> {
    let target = RunningTarget::start(case, WALL_AT_ZERO.as_millis() as f64 / 1_000.0);
    let mut cluster = VirtualCluster::start(case, &target, tampering)?;
    let mut director = Director::new(case, &target);
    let mut job = None;
    cluster.run_until_ready().await?;

    let result = loop {
        match director.next_order(job.is_some()) {
            Some(Order::Submit) => job = Some(submit(&mut cluster, case).await?),
            Some(Order::Restart(name)) => {
                cluster.run_until_exited(&name).await?;
                cluster.restart(&name)?;
                director.note_restarted();
            }
            Some(Order::Perform(deed)) => {
                let victim = perform(&mut cluster, &director, deed, job).await?;
                director.note_performed(deed, victim);
            }
            None => cluster.run_for(POLL_INTERVAL).await?,
        }

        if let Some(result) = cluster.take_result() {
            break Arc::unwrap_or_clone(result);
        }
        if target.now() > RUN_LIMIT {
            return Err(LabError::Hang(RUN_LIMIT));
        }
    };

    // The last attempts end when the target notices that their connections are closed.
    drop(cluster);
    tokio::time::sleep(POLL_INTERVAL).await;
    Ok((target.finish(), result))
}

async fn submit(cluster: &mut VirtualCluster, case: &Case) -> Result<JobId, LabError> {
    let test = write_test(case, URL);
    let options = CompileOptions {
        name: test.file_name,
        sets: &test.overrides,
        environment: &|_| None,
        read_file: &|_, _| Err("a case has no files".into()),
        read_script: &hyperscale_yaml::no_scripts,
        protocols: Default::default(),
    };
    let mut compiled = hyperscale_yaml::compile(test.text.as_bytes(), &options)
        .map_err(|diagnostics| LabError::Compile(diagnostics.to_string()))?;

    match case.cluster.placement {
        Placement::Workers(count) => compiled.plan.run.workers = Some(count),
        Placement::Cores(count) => compiled.plan.run.cores = Some(count),
        Placement::Anywhere | Placement::Datacenters { .. } => {}
    }

    let request = Request::Submit {
        key: "lab".to_owned(),
        plan: compiled.plan.to_bytes(),
        blobs: compiled.blobs.into_iter().map(|(_, bytes)| Bytes::from(bytes)).collect(),
        secrets: compiled.secrets,
    };
    match ask(cluster, request).await? {
        Reply::Accepted { job } => Ok(job),
        other => Err(LabError::Refused(format!("{other:?}"))),
    }
}

/// Returns the node that was hit.
async fn perform(
    cluster: &mut VirtualCluster,
    director: &Director<'_>,
    deed: &Deed,
    job: Option<JobId>,
) -> Result<Option<String>, LabError> {
    let (pause, scale) = match deed {
        Deed::Pause => (Some(true), Vec::new()),
        Deed::Resume => (Some(false), Vec::new()),
        Deed::Scale { workflow, factor } => {
            (None, vec![(workflow.clone(), format!("{:.0}%", factor * 100.0))])
        }
        Deed::Hit(hit) => {
            let victim = match hit.role {
                Role::Worker => director.busy_worker(),
                role => cluster.run_until_in_charge(role).await?,
            };
            cluster.hit(&victim, hit.signal)?;
            return Ok(Some(victim));
        }
    };

    let job = job.ok_or(LabError::Unsupported("a command cannot precede the submission"))?;
    ask(cluster, Request::Steer { job, pause, scale }).await?;
    Ok(None)
}

/// Repeats a request until a gate is ready for it, as a client does.
async fn ask(cluster: &mut VirtualCluster, request: Request) -> Result<Reply, LabError> {
    use RequestErrorKind::{NoDatacenter, NotReady};

    while cluster.seconds() < RUN_LIMIT {
        match cluster.request(request.clone(), RESPONSE_TIMEOUT).await? {
            Some(Reply::Error(error)) if !matches!(error.kind, NotReady | NoDatacenter) => {
                return Err(LabError::Refused(format!("{error:?}")));
            }
            Some(Reply::Error(_)) | None => cluster.run_for(POLL_INTERVAL).await?,
            Some(reply) => return Ok(reply),
        }
    }
    Err(LabError::Hang(RUN_LIMIT))
}
