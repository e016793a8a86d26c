//! The gate's API client, and the conversion of its errors to command failures.

use hyperscale_client::{Api, ApiError, DEFAULT_GATE, SubmitError};
use hyperscale_model::JobId;
use hyperscale_plan::RunSettings;
use hyperscale_provision::kubernetes::forward_to_service;
use hyperscale_yaml::Compiled;

use crate::console::print::say;
use crate::exit::{Exit, Failure};
use crate::flags::gate::GateArgs;
use crate::input::uploads::{total_of, uploads_of};

/// The Service that `--gate kubernetes://NAMESPACE` refers to.
const DEFAULT_SERVICE: &str = "hyperscale-api";

/// Creates a client for the gates that the flags name, or for the default gate.
pub(crate) fn api(args: &GateArgs) -> Api {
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

/// Converts any error of a request to the gate.
pub(crate) fn api_failure(error: &ApiError) -> Failure {
    match error {
        ApiError::Unreachable { source, .. } => {
            Failure::new(Exit::Refused, format!("{error}: {source}"))
        }
        ApiError::NotHttp { .. } => Failure::new(Exit::Refused, error.to_string()),
        ApiError::Authority { .. } => Failure::invalid(error),
        ApiError::Refused(problem) => Failure::new(Exit::Refused, problem.detail.clone()),
        ApiError::Broken(_)
        | ApiError::Silent
        | ApiError::NoResponse(_)
        | ApiError::Unreadable(_) => {
            Failure::caused(Exit::Refused, "the request to the gate failed", error)
        }
    }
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

/// Prints the number and size of the files to upload, and submits the test.
pub(crate) async fn submit(api: &Api, test: Compiled) -> Result<JobId, Failure> {
    announce_uploads(&test)?;

    let job = Box::pin(api.submit(test.plan, test.blobs, test.secrets)).await;
    job.map_err(|error| not_submitted(&error))
}

pub(crate) fn announce_uploads(test: &Compiled) -> Result<(), Failure> {
    let uploads = uploads_of(test)?;
    if !uploads.is_empty() {
        say(&format!(
            "uploading {}; `hyperscale plan` lists the files of a test",
            total_of(&uploads)
        ));
    }
    Ok(())
}

pub(crate) fn not_submitted(error: &SubmitError) -> Failure {
    match error {
        SubmitError::Invalid(why) => Failure::invalid(why),
        SubmitError::Refused(error) => api_failure(error),
        SubmitError::NoKey(cause) => Failure::internal("the system gives no random numbers", cause),
    }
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
        assert_eq!(api(&args).as_flag(), "");

        args.gate.push(DEFAULT_GATE.to_owned());
        assert_eq!(api(&args).as_flag(), " --gate 127.0.0.1:7780");
    }
}
