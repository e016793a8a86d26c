//! Commands about jobs of a gate that runs elsewhere.

use std::time::Duration;

use hyperscale_gate::{JobView, NodeView};
use hyperscale_k6::Script;
use hyperscale_model::{JobId, JobState, WallTime};
use hyperscale_report::{JobResult, plain};
use hyperscale_web::{Cancellation, Steering};
use hyperscale_wire::NodeState;

use crate::api::{Api, ApiError, DEFAULT_GATE, refused};
use crate::args::{
    CancelArgs, GateArgs, JobArgs, JobsArgs, JobsCommand, ListArgs, OutputArgs, ScaleArgs,
    ScriptArgs, SubmitArgs, WatchArgs,
};
use crate::baseline::{self, Baseline, Kept};
use crate::console::{print, print_json, say};
use crate::exit::{Exit, Failure};
use crate::follow::Followed;
use crate::source::Test;
use crate::stream::Streaming;
use crate::terminal::Interrupt;
use crate::{follow, history, k6, output, run, source};

/// How long gates may take to hear of what others have decided: one that comes back at that moment
/// takes seconds.
const HEARD_WITHIN: Duration = Duration::from_secs(10);
/// So many jobs that have ended are listed.
const ENDED_SHOWN: usize = 20;

pub(crate) fn api(args: &GateArgs) -> Api {
    let usual = [DEFAULT_GATE.to_owned()];
    let gates = if args.gate.is_empty() { &usual[..] } else { &args.gate };
    api_of(gates, args.api_token.clone())
}

pub(crate) fn api_of(gates: &[String], token: Option<String>) -> Api {
    let plain = |gate: &String| gate.trim_start_matches("http://").trim_end_matches('/').to_owned();
    Api::new(gates.iter().map(plain).collect(), token)
}

fn parse(job: &str) -> Result<JobId, Failure> {
    job.parse().map_err(|_which| {
        let message = format!(
            "invalid job ID `{job}`; `hyperscale history` lists the runs on this machine, \
             `hyperscale jobs` those of a gate"
        );
        Failure::new(Exit::Invalid, message)
    })
}

/// The job that an argument names: an ID, or `last` for the last run on this machine, or at a gate if one is given.
pub(crate) async fn named(job: &str, at: &GateArgs) -> Result<JobId, Failure> {
    if job != "last" {
        return parse(job);
    }
    let last =
        if at.gate.is_empty() { history::last()? } else { history::last_at(&api(at)).await? };
    last.ok_or_else(|| Failure::new(Exit::Invalid, "nothing has run there yet"))
}

pub(crate) async fn submit(args: Box<SubmitArgs>) -> Result<Exit, Failure> {
    let Test { compiled, script } = source::of(&args.source, &args.load)?;
    let outs = output::parse_with(&args.outputs.outs, &compiled.outputs, &args.source)?;
    if args.load.script.console_output.is_some() {
        let message =
            "--console-output is for `run`: what a script logs is in the log of its workers";
        return Err(Failure::new(Exit::Invalid, message));
    }
    let baseline = Baseline::of(&args.outputs, Some(&compiled.plan))?;
    if !args.watch && baseline.as_ref().is_some_and(Baseline::is_strict) {
        let message = "--baseline=FILE and --tolerance need the result of the job; add --watch";
        return Err(Failure::new(Exit::Invalid, message));
    }
    for warning in &compiled.warnings {
        say(&format!("{warning}\n"));
    }
    let api = api(&args.gate);
    let job = run::submit(&api, compiled).await?;
    if !args.watch {
        if !outs.is_empty() {
            say("outputs are written with --watch only; later, `hyperscale results` writes files");
        }
        if baseline.is_some() {
            say("--baseline compares with --watch only; later, `hyperscale compare` does");
        }
        print(&job.to_string())?;
        return Ok(Exit::Passed);
    }
    say(&job.to_string());
    let script = script.as_ref().map(|script| (script, &args.load.script));
    finish(&api, job, HEARD_WITHIN, &args.outputs, outs, baseline, script).await
}

pub(crate) async fn watch(args: WatchArgs) -> Result<Exit, Failure> {
    let outs = output::parse(&args.outputs.outs)?;
    let job = parse(&args.job)?;
    let baseline = Baseline::of(&args.outputs, None)?;
    finish(&api(&args.gate), job, Duration::ZERO, &args.outputs, outs, baseline, None).await
}

async fn finish(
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
    let result = results_of_ended(api, job).await;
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

/// The results of a job that has ended, as one gate has said: another may hear of it a little later.
async fn results_of_ended(api: &Api, job: JobId) -> Result<JobResult, ApiError> {
    let limit = tokio::time::Instant::now() + HEARD_WITHIN;
    loop {
        match api.results(job).await {
            Err(error) if error.is_unheard() && tokio::time::Instant::now() < limit => {
                tokio::time::sleep(HEARD_WITHIN / 40).await;
            }
            answered => return answered,
        }
    }
}

/// Shows a result again: that of a local run, or else that of a gate.
pub(crate) async fn results(args: WatchArgs) -> Result<Exit, Failure> {
    let outs = output::parse(&args.outputs.outs)?;
    if outs.iter().any(output::Out::is_streaming) {
        let message = "figures only go to receivers while a test runs; results go to json, csv, html, and junit";
        return Err(Failure::new(Exit::Invalid, message));
    }
    let (job, no_color) = (named(&args.job, &args.gate).await?, args.outputs.is_colorless());
    let (baseline, api) = (Baseline::of(&args.outputs, None)?, api(&args.gate));
    let (mut result, kept, again) = match history::result(job)? {
        Some(result) => (result, Kept::Here, "hyperscale results".to_owned()),
        None => {
            let result = api.results(job).await.map_err(|error| refused(&error))?;
            (result, Kept::At(&api), results_of(&api))
        }
    };
    let compared = baseline::judge(baseline, &mut result, kept).await?;
    let exit = output::finish(&outs, &result, no_color, Some(&again))?;
    compared.show().map(|()| exit)
}

/// The command that shows results of a gate.
fn results_of(api: &Api) -> String {
    format!("hyperscale results{}", api.as_flag())
}

pub(crate) async fn jobs(args: JobsArgs) -> Result<Exit, Failure> {
    let paused = |pause| Steering { pause: Some(pause), ..Steering::default() };
    match args.command {
        None => list(args.list, args.all).await,
        Some(JobsCommand::Pause(JobArgs { job, list })) => steer(&list, &job, paused(true)).await,
        Some(JobsCommand::Resume(JobArgs { job, list })) => steer(&list, &job, paused(false)).await,
        Some(JobsCommand::Scale(ScaleArgs { job, scales, list })) => {
            let scale = scales.iter().map(|scale| {
                let pair = scale.rsplit_once('=').filter(|(workflow, _)| !workflow.is_empty());
                let (workflow, amount) = pair.ok_or_else(|| {
                    let message = format!("invalid amount `{scale}`; expected WORKFLOW=AMOUNT");
                    Failure::new(Exit::Invalid, &message)
                })?;
                Ok((workflow.to_owned(), amount.to_owned()))
            });
            let scale = scale.collect::<Result<_, Failure>>()?;
            steer(&list, &job, Steering { scale, ..Steering::default() }).await
        }
    }
}

async fn steer(args: &ListArgs, job: &str, steering: Steering) -> Result<Exit, Failure> {
    let path = format!("/jobs/{}/steer", parse(job)?);
    let job: JobView =
        api(&args.gate).post(&path, &steering).await.map_err(|error| refused(&error))?;
    if args.output == "json" {
        print_json(&job)?
    } else {
        print(&line(&job))?
    }
    Ok(Exit::Passed)
}

/// Those that live, and the newest of those that have ended.
fn without_old(mut jobs: Vec<JobView>) -> Vec<JobView> {
    let mut ended: Vec<WallTime> = jobs.iter().filter_map(|job| job.ended).collect();
    ended.sort_unstable_by(|a, b| b.cmp(a));
    if let Some(&oldest) = ended.get(ENDED_SHOWN - 1) {
        jobs.retain(|job| job.ended.is_none_or(|ended| ended >= oldest));
    }
    jobs
}

async fn list(args: ListArgs, all: bool) -> Result<Exit, Failure> {
    let jobs: Vec<JobView> = api(&args.gate).get("/jobs").await.map_err(|error| refused(&error))?;
    if args.output == "json" {
        print_json(&jobs)?;
        return Ok(Exit::Passed);
    }
    let known = jobs.len();
    let shown = if all { jobs } else { without_old(jobs) };
    for job in &shown {
        print(&line(job))?;
    }
    if shown.len() < known {
        say(&format!("{} older jobs: --all lists them", known - shown.len()));
    }
    Ok(Exit::Passed)
}

pub(crate) async fn nodes(args: ListArgs) -> Result<Exit, Failure> {
    let nodes: Vec<NodeView> =
        api(&args.gate).get("/nodes").await.map_err(|error| refused(&error))?;
    if args.output == "json" {
        print_json(&nodes)?;
        return Ok(Exit::Passed);
    }
    for view in &nodes {
        let place = view.datacenter.as_ref().map_or("-", |datacenter| datacenter.as_str());
        let cores = match view.cores {
            0 => String::new(),
            cores => format!("{} of {cores} cores free", view.free_cores),
        };
        let state = state_of(view.state);
        let stale = if view.is_fresh { "" } else { " (stale)" };
        let NodeView { node, role, software, name, .. } = view;
        let line = format!(
            "{node}  {name:<20} {role:<8} {place:<16} {state:<10} {cores:<20} {software}{stale}",
            role = role.as_str()
        );
        print(&plain(line.trim_end()))?;
    }
    Ok(Exit::Passed)
}

const fn state_of(state: NodeState) -> &'static str {
    match state {
        NodeState::Leading => "leading",
        NodeState::Following => "following",
        NodeState::Ready => "ready",
        NodeState::Draining => "draining",
        NodeState::Silent => "silent",
    }
}

pub(crate) async fn status(args: JobArgs) -> Result<Exit, Failure> {
    let path = format!("/jobs/{}", parse(&args.job)?);
    let job: JobView = api(&args.list.gate).get(&path).await.map_err(|error| refused(&error))?;
    if args.list.output == "json" {
        print_json(&job)?
    } else {
        print(&line(&job))?
    }
    Ok(Exit::Passed)
}

pub(crate) async fn cancel(args: CancelArgs) -> Result<Exit, Failure> {
    let path = format!("/jobs/{}/cancel", parse(&args.job)?);
    let cancellation = Cancellation { workflow: args.workflow, now: args.now };
    let job: JobView =
        api(&args.list.gate).post(&path, &cancellation).await.map_err(|error| refused(&error))?;
    if args.list.output == "json" {
        print_json(&job)?
    } else {
        print(&line(&job))?
    }
    Ok(Exit::Passed)
}

fn line(job: &JobView) -> String {
    let state = match &job.state {
        JobState::Accepted => "accepted".to_owned(),
        JobState::Queued => "queued".to_owned(),
        JobState::Running if job.paused => "paused".to_owned(),
        JobState::Running => "running".to_owned(),
        JobState::Stopping { why } => format!("stopping: {why}"),
        JobState::Ended(status) => status.as_str().to_owned(),
    };
    let partial = if job.partial { " (partial)" } else { "" };
    // One line, whatever the job's name or the reason of a stop holds.
    plain(&format!("{}  {:<24} {state}{partial}", job.job, job.name))
}

#[cfg(test)]
mod tests {
    use hyperscale_model::ClientId;

    use super::*;
    use crate::exit::for_terminal;

    fn job(number: u64, ended: Option<u64>) -> JobView {
        JobView {
            job: JobId::from_parts(number, 0),
            name: String::new(),
            client: ClientId::from("test"),
            state: JobState::Accepted,
            accepted: WallTime(number),
            started: None,
            ended: ended.map(WallTime),
            verdict: None,
            partial: false,
            datacenters: Vec::new(),
            paused: false,
        }
    }

    #[test]
    fn all_that_live_are_listed_and_the_last_that_ended() {
        // The oldest lives, the next one ended last.
        let mut jobs = vec![job(0, None), job(1, Some(900))];
        jobs.extend((2..40).map(|number| job(number, Some(100 + number))));

        let shown: Vec<u64> = without_old(jobs).iter().map(|job| job.accepted.0).collect();

        let expected: Vec<u64> = [0, 1].into_iter().chain(21..40).collect();
        assert_eq!(shown, expected);
        let few = vec![job(1, Some(3)), job(2, None)];
        assert_eq!(without_old(few.clone()), few);
    }

    #[test]
    fn names_of_others_cannot_act_on_a_terminal() {
        let mut named = job(1, None);
        named.name = "shop\u{1b}]0;owned\u{7}\u{9b}2J\njob_forged  ended".to_owned();
        named.state = JobState::Stopping { why: "asked by \u{1b}[2Jeve".to_owned() };

        let line = line(&named);

        assert!(!line.chars().any(char::is_control), "{line:?}");
        assert!(line.contains("shop ]0;owned"), "{line:?}");
        assert_eq!(for_terminal("first\r\n\u{1b}[2Jsecond\n"), "first \n [2Jsecond\n");
    }
}
