//! Handlers for drafts (tests as text): validation, resource estimates, and submission.

pub(crate) mod compiler;
pub(crate) mod stored;

use std::time::Duration;

use axum::Json;
use axum::extract::{Extension, Request, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use compiler::{Outcome, Test, compile};
use hyperscale_api::{Checked, DatacenterView, Draft, KnownTest, Needed, Problem, Submission};
use hyperscale_gate::{Reply, Request as GateRequest};
use hyperscale_model::JobId;
use hyperscale_plan::{Datacenters, Plan, Split};
use hyperscale_report::{Assumptions, outline};
use hyperscale_results::{ChartPlan, Share};
use hyperscale_yaml::TEMPLATES;

use crate::handlers::{submit_to_gate, unexpected_reply};
use crate::{Api, Caller, body};

/// Assumed request latency, for estimating the number of cores.
const ASSUMED_LATENCY_MS: u64 = 100;
/// Maximum number of recent tests that are offered.
const RECENT_MAX: usize = 20;

type HandlerResult = Result<Response, Problem>;

/// Predicts the datacenters that a test would use, each with its fraction of the load and the cores
/// that it needs. `total_cores` is the estimate for the whole load.
fn estimate_datacenters(plan: &Plan, total_cores: u32, known: &[DatacenterView]) -> Vec<Needed> {
    let views = select_datacenters(&plan.run.datacenters, known);
    let split = &plan.run.split;
    let total_weight: f64 = views.iter().map(|view| load_weight(split, view)).sum();

    let mut estimates = Vec::new();
    for view in views {
        let share = if total_weight > 0.0 { load_weight(split, view) / total_weight } else { 0.0 };
        // With `Each`, the load is not divided: every datacenter runs all of it.
        let fraction_of_cores = if *split == Split::Each { 1.0 } else { share };
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "at most all cores"
        )]
        let cores = (f64::from(total_cores) * fraction_of_cores).ceil().max(1.0) as u32;
        let name = view.datacenter.as_str().to_owned();
        estimates.push(Needed { name, share, cores, free_cores: view.free_cores });
    }
    estimates
}

/// Selects among the datacenters that the gate has current data about. If the test gives only a
/// number, this assumes that the gate will choose those with the most free cores.
fn select_datacenters<'a>(
    wanted: &Datacenters,
    known: &'a [DatacenterView],
) -> Vec<&'a DatacenterView> {
    let mut views: Vec<&DatacenterView> = known.iter().filter(|view| view.is_fresh).collect();
    match wanted {
        Datacenters::All => {}
        Datacenters::Choose(count) => {
            views.sort_by_key(|view| std::cmp::Reverse(view.free_cores));
            views.truncate(usize::from(*count));
        }
        Datacenters::Named(names) => {
            views.retain(|view| names.iter().any(|name| name == view.datacenter.as_str()));
        }
    }
    views
}

/// How much of the load a datacenter gets, relative to the others.
fn load_weight(split: &Split, view: &DatacenterView) -> f64 {
    match split {
        Split::Weighted => f64::from(view.free_cores),
        Split::Even | Split::Each => 1.0,
        Split::Shares(weights) => {
            weights.get(view.datacenter.as_str()).copied().map_or(0.0, f64::from)
        }
    }
}

/// Builds the response to a check: the draft's problems and, if it is valid, its planned load.
/// `known` lists the cluster's datacenters with their free cores.
fn check_response(
    Outcome { test, problems, variables }: Outcome,
    known: &[DatacenterView],
) -> Checked {
    let mut checked = Checked {
        problems,
        variables,
        targets: Vec::new(),
        has_other_targets: false,
        plan: None,
        requests: 0,
        is_exact: false,
        assumed_latency_ms: ASSUMED_LATENCY_MS,
        datacenters: Vec::new(),
    };

    if let Ok(Test { plan, .. }) = test {
        let named = hyperscale_protocol_http::named_origins(&plan);
        checked.targets = named.origins.into_iter().collect();
        checked.has_other_targets = named.has_others;

        // An outline estimates the requests and cores of a test without running it. The 1 is the
        // number of cores per worker; the resulting number of workers is not used here.
        let outline =
            outline(&plan, Assumptions::new(Duration::from_millis(ASSUMED_LATENCY_MS), 1));
        checked.requests = outline.requests.count;
        // The count is exact if it does not depend on the target.
        checked.is_exact = outline.requests.exact;
        checked.datacenters = estimate_datacenters(&plan, outline.cores, known);

        let views = checked.datacenters.iter();
        let shares =
            views.map(|view| Share { name: view.name.clone(), share: view.share }).collect();
        // A `ChartPlan` has what the client needs to draw the planned load. The job does not exist
        // yet, so it has a placeholder ID and no start time. The client has the file already.
        let plan = ChartPlan::of(JobId::from_u128(0), &plan, None, shares);
        checked.plan = Some(ChartPlan { file: None, repeat: None, ..plan });
    }
    checked
}

async fn read_draft(request: Request, api: &Api) -> Result<(Draft, body::Reservation), Problem> {
    let (draft, reservation) =
        body::read_large::<Draft>(request, &api.shared.limits, &api.budget).await?;
    let message = "the body is empty; set `text` to a test file";
    let missing = || Problem::new(StatusCode::UNPROCESSABLE_ENTITY, "bad-body", message);
    Ok((draft.ok_or_else(missing)?, reservation))
}

async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Problem> {
    tokio::task::spawn_blocking(work).await.map_err(|error| internal(&error))
}

fn internal(error: &dyn std::error::Error) -> Problem {
    tracing::error!(%error, "failed to compile a test");
    let message = "the gate failed to compile the test; see its log";
    Problem::new(StatusCode::INTERNAL_SERVER_ERROR, "internal", message)
}

/// Lists the test files that ran last, followed by the templates.
pub(crate) async fn list(State(api): State<Api>) -> HandlerResult {
    let recent = api.read_history(|history| history.recent_test_sources(RECENT_MAX)).await?;
    let recent = recent.into_iter().map(|(name, text, job)| KnownTest {
        name,
        about: None,
        text: hyperscale_migrate::source_with_blanks(&text),
        job: Some(job),
    });
    let templates = TEMPLATES.iter().map(|template| KnownTest {
        name: template.name.to_owned(),
        about: Some(template.about.to_owned()),
        text: template.text.to_owned(),
        job: None,
    });
    Ok(Json(recent.chain(templates).collect::<Vec<_>>()).into_response())
}

/// Compiles a draft without running it. An invalid draft also gets a successful response.
pub(crate) async fn check(
    State(api): State<Api>,
    Extension(Caller { client, .. }): Extension<Caller>,
    request: Request,
) -> HandlerResult {
    let (draft, _reservation) = read_draft(request, &api).await?;
    let outcome = compile(draft, api.compiler).await?;
    let Reply::Datacenters(known) = api.ask(client, GateRequest::Datacenters).await? else {
        return Err(unexpected_reply());
    };
    Ok(Json(run_blocking(move || check_response(outcome, &known)).await?).into_response())
}

/// Compiles a draft, and submits it as a job. Its idempotency `key` makes a retry safe.
pub(crate) async fn submit(
    State(api): State<Api>,
    Extension(Caller { client, .. }): Extension<Caller>,
    request: Request,
) -> HandlerResult {
    let (draft, _reservation) = read_draft(request, &api).await?;
    let key = draft.key.clone();
    if key.is_empty() {
        let message = "set `key` to something that no other submission has";
        return Err(Problem::new(StatusCode::UNPROCESSABLE_ENTITY, "bad-body", message));
    }

    let outcome = compile(draft, api.compiler).await?;
    let Test { plan, blobs, secrets } = outcome.test.map_err(|invalid| {
        Problem::new(StatusCode::UNPROCESSABLE_ENTITY, "bad-plan", invalid.rendered_errors.trim())
    })?;
    submit_to_gate(&api, client, Submission { key, plan, blobs, secrets }).await
}
