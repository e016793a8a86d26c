//! Watching a job of a gate to its end, and showing its result.

use std::time::Duration;

use hyperscale_client::Api;
use hyperscale_k6::Script;
use hyperscale_model::JobId;
use hyperscale_terminal::Interrupt;

use crate::baseline::{Baseline, Kept};
use crate::console::say;
use crate::exit::{Exit, Failure};
use crate::flags::load::ScriptArgs;
use crate::flags::outputs::OutputArgs;
use crate::follow::Followed;
use crate::gate::refused;
use crate::stream::Streaming;
use crate::{baseline, follow, k6, output};

pub(crate) async fn finish(
    api: &Api,
    job: JobId,
    unheard: Duration,
    outputs: &OutputArgs,
    outs: Vec<output::Out>,
    baseline: Option<Baseline>,
    script: Option<(&Script, &ScriptArgs)>,
) -> Result<Exit, Failure> {
    let streaming = Streaming::start(&outs, api, job)?;
    let followed =
        follow::follow(api, job, outputs.display(), unheard, Interrupt::Detaches).await?;
    let gate = api.as_flag();
    let hints = format!(
        "  to watch it again: hyperscale watch {job}{gate}\n  to cancel it:      hyperscale \
         cancel {job}{gate}"
    );
    match followed {
        Followed::ToItsEnd => {}
        Followed::Detached => {
            say(&format!("detached: {job} continues\n{hints}"));
            return Ok(Exit::Interrupted);
        }
        Followed::Lost(failure) => {
            say(&format!("connection lost: {job} may continue\n{hints}"));
            return Err(failure);
        }
    }
    let result = api.results_of_ended(job).await;
    if let Some(streaming) = streaming {
        streaming.finish(result.as_ref().ok()).await?;
    }
    let mut result = result.map_err(|error| refused(&error))?;
    let compared = baseline::judge(baseline, &mut result, Kept::At(api)).await?;
    let no_color = outputs.is_colorless();
    let is_taken = script.is_some_and(|(script, _)| script.has_summary());
    let exit = output::finish_beside(is_taken, &outs, &result, no_color, Some(&results_of(api)))?;
    let exit = match script {
        Some((script, args)) => k6::finish(script, &result, args, no_color, exit)?,
        None => exit,
    };
    compared.show().map(|()| exit)
}

/// The command that shows results of a gate.
pub(crate) fn results_of(api: &Api) -> String {
    format!("hyperscale results{}", api.as_flag())
}
