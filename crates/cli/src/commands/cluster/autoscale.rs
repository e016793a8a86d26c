//! `hyperscale cluster autoscale`: scales a Deployment of workers to the demand of jobs.

use std::collections::VecDeque;
use std::time::Duration;

use hyper::Method;
use hyperscale_api::DatacenterView;
use hyperscale_client::Api;
use hyperscale_results::pluralize;
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_runner::signals::Signals;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::json;
use tokio::time::Instant;

use crate::console::print::{for_terminal, say};
use crate::flags::gate::GateArgs;
use crate::flags::values;
use crate::gate;
use crate::nodes::announce;
use crate::system::pod::{ApiServer, Call, object_name};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const GROUP: &str = "apis/apps/v1";

/// Flags of `cluster autoscale`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  hyperscale cluster autoscale --deployment workers --datacenter eu --worker-cores 4 --max 20")]
pub(crate) struct AutoscaleArgs {
    /// Deployment of the workers, in the namespace of this pod
    #[arg(long, value_name = "NAME", value_parser = object_name)]
    deployment: String,
    // A field named `datacenter` would count as the setting of that name in the configuration.
    /// Datacenter of the workers
    #[arg(long = "datacenter", value_name = "NAME")]
    place: String,
    /// Cores of each worker
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    worker_cores: u32,
    /// Minimum number of workers
    #[arg(long, value_name = "N", default_value_t = 0)]
    min: u32,
    /// Maximum number of workers
    #[arg(long, value_name = "N")]
    max: u32,
    /// How long a worker must be idle before it is stopped
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = values::duration)]
    idle: Duration,
    #[command(flatten)]
    gate: GateArgs,
}

/// The subresource `scale`, in which Kubernetes leaves out 0.
#[derive(Deserialize)]
struct Scale {
    spec: Replicas,
}

#[derive(Deserialize)]
struct Replicas {
    #[serde(default)]
    replicas: u32,
}

pub(super) async fn autoscale(args: AutoscaleArgs) -> Result<Exit, Failure> {
    if args.min > args.max {
        let message = format!("--min {} is more than --max {}", args.min, args.max);
        return Err(Failure::new(Exit::Invalid, message));
    }

    let server =
        ApiServer::of_this_pod("scale by the metric `hyperscale_datacenter_cores_wanted`")?;
    let mut signals = Signals::new()?;
    let scaler =
        Scaler { api: gate::api(&args.gate)?, server, args, demand: DemandHistory::default() };

    tokio::select! {
        () = scaler.run() => {}
        () = signals.next() => {}
    }
    Ok(Exit::Passed)
}

struct Scaler {
    args: AutoscaleArgs,
    api: Api,
    server: ApiServer,
    demand: DemandHistory,
}

impl Scaler {
    /// Never returns: errors are retried, because outages of gates and the API server are
    /// temporary.
    async fn run(mut self) {
        let began = Instant::now();
        let mut last_error = None;
        loop {
            let error = self.scale(began.elapsed()).await.err().map(|error| error.to_string());
            if let Some(error) = &error {
                // Jobs may have needed any number of workers meanwhile.
                self.demand = DemandHistory::default();
                if last_error.as_ref() != Some(error) {
                    say(&for_terminal(&format!("workers stay as they are: {error}")));
                }
            }
            last_error = error;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Sets the replicas of the Deployment once. `now` is the time since the scaler started.
    async fn scale(&mut self, now: Duration) -> Result<(), Failure> {
        let AutoscaleArgs { deployment, worker_cores, min, max, idle, .. } = &self.args;
        let view = self.fetch_datacenter().await?;

        let failure = &format!("cannot scale the Deployment `{deployment}`");
        let path = &format!("deployments/{deployment}/scale");
        let call = |method, body| Call { failure, method, group: GROUP, path, body };
        let Some(Scale { spec }) = self.server.call(call(Method::GET, "")).await? else {
            return Err(Failure::new(Exit::Io, format!("{failure}: it does not exist")));
        };

        let needed = workers_needed(&view, *worker_cores);
        let replicas = self.demand.replicas(now, *idle, spec.replicas, needed).clamp(*min, *max);
        if replicas != spec.replicas {
            let body = json!({"spec": {"replicas": replicas}}).to_string();
            self.server.call::<IgnoredAny>(call(Method::PATCH, &body)).await?;
            let wanted = pluralize(view.demand.cores_wanted.into(), "core");
            announce(&format!(
                "scaled {deployment} from {} to {replicas}; jobs want {wanted}",
                spec.replicas
            ));
        }
        Ok(())
    }

    /// Returns the gate's report on the workers' datacenter, unless it is outdated.
    async fn fetch_datacenter(&self) -> Result<DatacenterView, Failure> {
        let name = &self.args.place;
        let views: Vec<DatacenterView> = self
            .api
            .get("/datacenters")
            .await
            .map_err(|error| hyperscale_runner::gate::api_failure(&error))?;

        let current =
            views.into_iter().find(|view| view.datacenter.as_str() == name && view.is_fresh);
        current.ok_or_else(|| {
            let message = format!("the gate has no current report of the datacenter `{name}`");
            Failure::new(Exit::Refused, message)
        })
    }
}

fn workers_needed(view: &DatacenterView, worker_cores: u32) -> u32 {
    let demand = &view.demand;
    let for_cores = demand.cores_wanted.div_ceil(worker_cores);

    // A job that waits for a number of workers cannot use those without a free core.
    let is_waiting = demand.workers_wanted > 0 && !demand.waiting.is_empty();
    let busy_cores = view.cores.saturating_sub(view.free_cores);
    let full_workers = if is_waiting { busy_cores / worker_cores } else { 0 };

    for_cores.max(demand.workers_wanted.saturating_add(full_workers))
}

/// The maximum of the recent demand for workers, over a sliding window.
#[derive(Debug, Default)]
struct DemandHistory {
    /// Oldest first. Each peak is higher than all later ones, so the first is the maximum.
    peaks: VecDeque<Peak>,
}

#[derive(Debug)]
struct Peak {
    workers: u32,
    last_seen: Duration,
}

impl DemandHistory {
    /// Workers are added at once, and removed once they have not been needed for `idle`.
    fn replicas(&mut self, now: Duration, idle: Duration, current: u32, needed: u32) -> u32 {
        // Without a history, assume that all current workers were needed until now.
        if self.peaks.is_empty() {
            self.peaks.push_back(Peak { workers: current, last_seen: now });
        }
        self.peaks
            .retain(|peak| peak.workers > needed && now.saturating_sub(peak.last_seen) < idle);
        self.peaks.push_back(Peak { workers: needed, last_seen: now });

        // Past demand keeps existing workers, but only present demand starts new ones.
        let recent_max = self.peaks.front().map_or(needed, |peak| peak.workers);
        recent_max.min(current).max(needed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn workers_are_added_at_once_and_removed_after_the_idle_time() {
        let mut demand = DemandHistory::default();
        let mut current = 2;
        // Time in seconds, workers needed, expected replicas.
        for (at, needed, replicas) in [
            (0, 0, 2),
            (59, 0, 2),
            (60, 0, 0),
            (61, 5, 5),
            (70, 3, 5),
            (120, 0, 5),
            (121, 0, 3),
            (130, 0, 0),
        ] {
            current =
                demand.replicas(Duration::from_secs(at), Duration::from_secs(60), current, needed);

            assert_eq!(current, replicas, "at {at} s");
        }
    }

    #[test]
    fn a_job_that_waits_for_workers_gets_them_beside_the_full_ones() {
        let needed = |held: u32, cores_wanted: u32, workers_wanted: u32, waits: bool| {
            let job = json!({"job": hyperscale_model::JobId::from_parts(1, 1), "cores": 3, "wait_ms": null});
            let view = json!({
                "datacenter": "eu", "is_fresh": true, "workers": 3, "cores": 12, "free_cores": 12 - held,
                "health": "healthy", "reason": null, "cores_wanted": cores_wanted,
                "workers_wanted": workers_wanted, "waiting": Vec::from_iter(waits.then_some(job)),
            });
            workers_needed(&serde_json::from_value(view).unwrap(), 4)
        };

        assert_eq!([needed(0, 0, 0, false), needed(4, 5, 0, true)], [0, 2]);
        assert_eq!([needed(4, 7, 3, true), needed(7, 7, 3, false)], [4, 3]);
    }
}
