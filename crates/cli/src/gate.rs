//! The gate and the job that the flags of a command name.

use hyperscale_client::{Api, CONNECTED_GATE, DEFAULT_GATE};
use hyperscale_model::JobId;
use hyperscale_plan::RunSettings;
use hyperscale_provision::kubernetes::forward_to_service;
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_runner::outputs::history;

use crate::connection::{self, Connection};
use crate::flags::gate::GateArgs;

/// The Service that `--gate kubernetes://NAMESPACE` refers to.
const DEFAULT_SERVICE: &str = "hyperscale-api";

/// Creates a client for the gates that the flags name, or else for the cluster that this machine has
/// connected to, or else for the default gate.
pub(crate) fn api(args: &GateArgs) -> Result<Api, Failure> {
    let is_named = args.gate == [CONNECTED_GATE];
    if let Some(path) = connection::default_path().filter(|_| is_named || args.gate.is_empty())
        && let Some(connection) = Connection::read(&path)?
    {
        let api = connection.api(Some(path), args.api_token.clone());
        return Ok(api.reconnecting_for(args.reconnect_for));
    }
    if is_named {
        return Err(Failure::invalid(
            "this machine is not connected to a cluster; paste the command that `hyperscale cluster \
             token create --client NAME` prints",
        ));
    }
    Ok(api_of_flags(args))
}

fn api_of_flags(args: &GateArgs) -> Api {
    let default = [DEFAULT_GATE.to_owned()];
    let gates = if args.gate.is_empty() { &default[..] } else { &args.gate };
    let addresses: Vec<String> = gates
        .iter()
        .map(|gate| match gate.as_str() {
            // The error about the missing host quotes the address.
            "http://" | "https://" => gate.clone(),
            _ => gate.trim_start_matches("http://").trim_end_matches('/').to_owned(),
        })
        .collect();

    let mut api = Api::new(addresses.clone(), args.api_token.clone())
        .with_ca_file(args.gate_ca.clone())
        .reconnecting_for(args.reconnect_for);
    if !args.gate.is_empty() {
        api = api.chosen_by_user();
    }

    for address in addresses {
        if let Some(path) = address.strip_prefix("kubernetes://") {
            let (namespace, service) = path.split_once('/').unwrap_or((path, DEFAULT_SERVICE));
            let tunnel = forward_to_service(namespace, service);
            api = api.with_tunnel(address, tunnel);
        }
    }
    api
}

pub(crate) fn job_id(job: &str) -> Result<JobId, Failure> {
    job.parse().map_err(|_malformed| {
        let message = format!(
            "invalid job ID `{job}`; `hyperscale history` lists the runs on this machine, \
             `hyperscale jobs` those of a gate"
        );
        Failure::invalid(message)
    })
}

/// The job that an argument names: an ID, or `last` for the last run on this machine, or at a gate
/// if one is given.
pub(crate) async fn resolve_job(job: &str, args: &GateArgs) -> Result<JobId, Failure> {
    if job != "last" {
        return job_id(job);
    }
    let last =
        if args.gate.is_empty() { history::last()? } else { history::last_at(&api(args)?).await? };
    last.ok_or_else(|| Failure::invalid("nothing has run there yet"))
}

/// Writes `--workers` into the plan. `cores_flag` is the flag that has set the plan's cores.
pub(crate) fn request_workers(
    run: &mut RunSettings,
    workers: Option<u32>,
    cores_flag: &str,
) -> Result<(), Failure> {
    if let (Some(cores), Some(workers)) = (run.cores, workers)
        && cores < workers
    {
        let message =
            format!("{cores_flag} {cores} is too few for --workers {workers}: each needs one");
        return Err(Failure::new(Exit::Invalid, message));
    }

    run.workers = workers;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_suggested_command_repeats_even_the_default_gate() {
        let mut args = GateArgs {
            gate: Vec::new(),
            gate_ca: None,
            api_token: None,
            reconnect_for: std::time::Duration::ZERO,
        };
        assert_eq!(api_of_flags(&args).as_flag(), "");

        args.gate.push(DEFAULT_GATE.to_owned());
        assert_eq!(api_of_flags(&args).as_flag(), " --gate 127.0.0.1:7780");
    }
}
