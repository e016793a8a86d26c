//! Watching a job of a gate to its end, and showing its result.

use std::time::Duration;

use hyperscale_client::Api;
use hyperscale_k6::{Dialect, Script};
use hyperscale_model::JobId;
use hyperscale_terminal::Interrupt;

use crate::console::print::say;
use crate::exit::{Exit, Failure};
use crate::gate::refused;
use crate::outputs::baseline::{Baseline, HistoryLocation};
use crate::outputs::ending::ViewOptions;
use crate::outputs::stream::Streaming;
use crate::outputs::{baseline, ending, files};
use crate::running::follow;
use crate::running::follow::FollowOutcome;

pub(crate) async fn finish(
    api: &Api,
    job: JobId,
    unknown_grace: Duration,
    viewing: ViewOptions,
    outs: Vec<files::Out>,
    baseline: Option<Baseline>,
    script: Option<&Script>,
) -> Result<Exit, Failure> {
    let streaming = Streaming::start(&outs, api, job)?;
    // A pipeline that ends k6 expects the load to end too.
    let interrupt = match script.map(|script| script.settings.dialect) {
        Some(Dialect::K6) => Interrupt::Stops,
        Some(Dialect::Own) | None => Interrupt::Detaches,
    };
    let followed = follow::follow(api, job, viewing.display, unknown_grace, interrupt).await?;
    let gate = api.as_flag();
    let hints = format!(
        "  to watch it again: hyperscale watch {job}{gate}\n  to cancel it:      hyperscale \
         cancel {job}{gate}"
    );
    match followed {
        FollowOutcome::Ended => {}
        FollowOutcome::Detached => {
            say(&format!("detached: {job} continues\n{hints}"));
            return Ok(Exit::Interrupted);
        }
        FollowOutcome::Lost(failure) => {
            say(&format!("connection lost: {job} may continue\n{hints}"));
            return Err(failure);
        }
    }
    let result = api.results_of_ended(job).await;
    if let Some(streaming) = streaming {
        streaming.finish(result.as_ref().ok()).await?;
    }
    let mut result = result.map_err(|error| refused(&error))?;
    let compared = baseline::judge(baseline, &mut result, HistoryLocation::Gate(api)).await?;
    let exit = ending::show(script, &result, &outs, viewing, Some(&results_of(api)))?;
    compared.show().map(|()| exit)
}

/// The command that shows results of a gate.
pub(crate) fn results_of(api: &Api) -> String {
    format!("hyperscale results{}", api.as_flag())
}
