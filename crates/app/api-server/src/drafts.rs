//! Handlers for drafts (tests as text): validation, resource estimates, and submission.

pub(crate) mod compiler;

use std::time::Duration;

use axum::Json;
use axum::extract::{Extension, Request, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use compiler::{Outcome, Test, compile};
use hyperscale_api::{Accepted, Checked, DatacenterView, Draft, KnownTest, Needed, Problem};
use hyperscale_gate::{Reply, Request as GateRequest};
use hyperscale_model::JobId;
use hyperscale_plan::{Datacenters, Plan, Split};
use hyperscale_report::{Assumptions, outline};
use hyperscale_results::{ChartPlan, Share};
use hyperscale_yaml::TEMPLATES;

use crate::handlers::unexpected;
use crate::{Api, Caller, body};

/// Assumed request latency, for estimating the number of cores.
const LATENCY: Duration = Duration::from_millis(100);
/// Maximum number of recent tests that are offered.
const RECENT_MAX: usize = 20;

type HandlerResult = Result<Response, Problem>;

/// The datacenters that a test would use, with their shares of the load.
fn needed(plan: &Plan, cores: u32, known: &[DatacenterView]) -> Vec<Needed> {
    let mut views: Vec<&DatacenterView> = known.iter().filter(|view| view.is_fresh).collect();
    match &plan.run.datacenters {
        Datacenters::All => {}
        Datacenters::Choose(most) => {
            views.sort_by_key(|view| std::cmp::Reverse(view.free_cores));
            views.truncate(usize::from(*most));
        }
        Datacenters::Named(names) => {
            views.retain(|view| names.iter().any(|name| name == view.datacenter.as_str()));
        }
    }
    let weight = |view: &DatacenterView| match &plan.run.split {
        Split::Weighted => f64::from(view.free_cores),
        Split::Even | Split::Each => 1.0,
        Split::Shares(shares) => {
            let own = shares.iter().find(|(name, _)| name.as_str() == view.datacenter.as_str());
            own.map_or(0.0, |(_, share)| f64::from(*share))
        }
    };
    let all: f64 = views.iter().map(|view| weight(view)).sum();
    let of = |view: &&DatacenterView| {
        let share = if all > 0.0 { weight(view) / all } else { 0.0 };
        let part = if plan.run.split == Split::Each { 1.0 } else { share };
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "at most all cores"
        )]
        let cores = (f64::from(cores) * part).ceil().max(1.0) as u32;
        let name = view.datacenter.as_str().to_owned();
        Needed { name, share, cores, free_cores: view.free_cores }
    };
    views.iter().map(of).collect()
}

fn checked(Outcome { test, problems, variables }: Outcome, known: &[DatacenterView]) -> Checked {
    let mut checked = Checked {
        problems,
        variables,
        plan: None,
        requests: 0,
        is_exact: false,
        datacenters: Vec::new(),
    };
    if let Ok(Test { plan, .. }) = test {
        let outline = outline(&plan, Assumptions::new(LATENCY, 1));
        (checked.requests, checked.is_exact) = (outline.requests.count, outline.requests.exact);
        checked.datacenters = needed(&plan, outline.cores, known);
        let views = checked.datacenters.iter();
        let shares =
            views.map(|view| Share { name: view.name.clone(), share: view.share }).collect();
        // The client has the text already.
        let plan = ChartPlan::of(JobId::from_u128(0), &plan, None, shares);
        checked.plan = Some(ChartPlan { file: None, ..plan });
    }
    checked
}

async fn read(request: Request, api: &Api) -> Result<(Draft, body::Reservation), Problem> {
    let (draft, held) = body::read_large::<Draft>(request, &api.shared.limits, &api.budget).await?;
    let message = "the body is empty; set `text` to a test file";
    let missing = || Problem::new(StatusCode::UNPROCESSABLE_ENTITY, "bad-body", message);
    Ok((draft.ok_or_else(missing)?, held))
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

pub(crate) async fn list(State(api): State<Api>) -> HandlerResult {
    let recent = api.read_history(|history| history.files(RECENT_MAX)).await?;
    let recent = recent.into_iter().map(|(name, text)| KnownTest { name, about: None, text });
    let templates = TEMPLATES.iter().map(|template| KnownTest {
        name: template.name.to_owned(),
        about: Some(template.about.to_owned()),
        text: template.text.to_owned(),
    });
    Ok(Json(recent.chain(templates).collect::<Vec<_>>()).into_response())
}

pub(crate) async fn check(
    State(api): State<Api>,
    Extension(Caller { client, .. }): Extension<Caller>,
    request: Request,
) -> HandlerResult {
    let (draft, _reservation) = read(request, &api).await?;
    let outcome = compile(draft, api.compiler).await?;
    let Reply::Datacenters(known) = api.ask(client, GateRequest::Datacenters).await? else {
        return Err(unexpected());
    };
    Ok(Json(run_blocking(move || checked(outcome, &known)).await?).into_response())
}

pub(crate) async fn submit(
    State(api): State<Api>,
    Extension(Caller { client, .. }): Extension<Caller>,
    request: Request,
) -> HandlerResult {
    let (draft, _reservation) = read(request, &api).await?;
    let key = draft.key.clone();
    if key.is_empty() {
        let message = "set `key` to something that no other submission has";
        return Err(Problem::new(StatusCode::UNPROCESSABLE_ENTITY, "bad-body", message));
    }
    let Test { plan, blobs, secrets } =
        compile(draft, api.compiler).await?.test.map_err(|errors| {
            Problem::new(StatusCode::UNPROCESSABLE_ENTITY, "bad-plan", errors.trim())
        })?;
    let blobs = blobs.into_iter().map(|blob| blob.0.into()).collect();
    match api
        .ask(client, GateRequest::Submit { key, plan: plan.to_bytes(), blobs, secrets })
        .await?
    {
        Reply::Accepted { job } => {
            Ok((StatusCode::CREATED, Json(Accepted { job })).into_response())
        }
        _ => Err(unexpected()),
    }
}
