//! Handlers for jobs, their results, and the cluster.
//!
//! A request has been authorized by the time it gets here. Most handlers pass it to the gate, and
//! encode the reply as JSON. `operations.rs` has the route and the description of each.

use std::sync::Arc;

use axum::Json;
use axum::extract::{Extension, FromRequestParts, Path, Request, State};
use axum::http::request::Parts;
use axum::http::{StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use hyperscale_api::{
    Accepted, Cancellation, Directive, JobView, NodeRef, Problem, RequestErrorKind, Resize,
    Steering, Submission,
};
use hyperscale_gate::{Reply, Request as GateRequest};
use hyperscale_history::HistoryRequest;
use hyperscale_model::{ClientId, EndStatus, JobId, JobState, NodeId, Verdict};
use hyperscale_node::Component;
use hyperscale_results::{Annotation, JobResult, RunOutcome, notes_as_events};
use hyperscale_wire::StopMode;

use crate::query::is_set;
use crate::{Access, Api, Caller, body, metrics_response};

type HandlerResult = Result<Response, Problem>;

/// Extracts the job ID from the path.
pub(crate) struct JobPath(pub(crate) JobId);

impl<S: Send + Sync> FromRequestParts<S> for JobPath {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Problem> {
        let bad = |message: &str| Problem::new(StatusCode::BAD_REQUEST, "bad-job-id", message);
        let Path(text) = Path::<String>::from_request_parts(parts, state)
            .await
            .map_err(|error| bad(&error.body_text()))?;
        let job = text.parse();
        job.map(Self).map_err(|_which| bad(&format!("invalid job ID `{text}`")))
    }
}

/// The error for a reply that does not match its request, which would be a bug in the gate.
pub(crate) fn unexpected_reply() -> Problem {
    let message = "unexpected response from the gate; please report it";
    Problem::new(StatusCode::INTERNAL_SERVER_ERROR, "internal", message)
}

/// Submits a test that the client has compiled.
pub(crate) async fn submit(
    State(api): State<Api>,
    Extension(Caller { client, .. }): Extension<Caller>,
    request: Request,
) -> HandlerResult {
    let limits = &api.shared.limits;
    // The reservation lasts until the gate has accepted or rejected the submission.
    let (submission, _reservation) =
        body::read_large::<Submission<Box<serde_json::value::RawValue>>>(
            request,
            limits,
            &api.budget,
        )
        .await?;
    let Some(Submission { key, plan, blobs, secrets }) = submission else {
        let message = "the body is empty; expected a submission in JSON";
        return Err(Problem::new(StatusCode::UNPROCESSABLE_ENTITY, "bad-body", message));
    };

    let plan = crate::release::read_plan(&plan)?;
    // The validation of a plan does not know the protocols.
    hyperscale_protocol_http::check(&plan).map_err(|problem| {
        let message = format!("the plan is invalid: {problem}");
        Problem::new(StatusCode::UNPROCESSABLE_ENTITY, "bad-plan", &message)
    })?;
    submit_to_gate(&api, client, Submission { key, plan, blobs, secrets }).await
}

/// Passes a submission to the gate, and responds with the ID of its job.
pub(crate) async fn submit_to_gate(
    api: &Api,
    client: ClientId,
    submission: Submission,
) -> HandlerResult {
    let Submission { key, plan, blobs, secrets } = submission;
    let blobs = blobs.into_iter().map(|blob| blob.0.into()).collect();
    let plan = plan.to_bytes();
    match api.ask(client, GateRequest::Submit { key, plan, blobs, secrets }).await? {
        Reply::Accepted { job } => {
            Ok((StatusCode::CREATED, Json(Accepted { job })).into_response())
        }
        _ => Err(unexpected_reply()),
    }
}

pub(crate) async fn list(
    State(api): State<Api>,
    Extension(Caller { client, .. }): Extension<Caller>,
) -> HandlerResult {
    match api.ask(client, GateRequest::List).await? {
        Reply::Jobs(mut jobs) => {
            for view in &mut jobs {
                apply_late_verdict(&api, view).await;
            }
            Ok(Json(jobs).into_response())
        }
        _ => Err(unexpected_reply()),
    }
}

/// Replaces an inconclusive verdict if the job's client has decided it since the job ended.
///
/// A job that awaits its client's verdict ends as inconclusive in the ledger. The client's part
/// changes only the history.
async fn apply_late_verdict(api: &Api, view: &mut JobView) {
    let is_completed = view.state == JobState::Ended(EndStatus::Completed);
    if !is_completed || view.verdict != Some(Verdict::Inconclusive) {
        return;
    }

    let job = view.job;
    view.verdict = Some(match api.read_history(move |history| history.outcome(job)).await {
        Ok(Some(RunOutcome::Passed)) => Verdict::Passed,
        Ok(Some(RunOutcome::Failed)) => Verdict::Failed,
        Ok(Some(RunOutcome::Finished)) => Verdict::NotEvaluated,
        // `read_history` logs its errors. They must not keep users from finding a job to cancel.
        Ok(Some(RunOutcome::Inconclusive | RunOutcome::Stopped) | None) | Err(_) => return,
    });
}

/// Rejects clients that may not stop or steer a job, before their body is read.
pub(crate) async fn check_owner(api: &Api, caller: &Caller, job: JobId) -> Result<(), Problem> {
    match api.ask(caller.client.clone(), GateRequest::Get { job }).await? {
        Reply::Job(view) if view.client == caller.client || caller.access == Access::Admin => {
            Ok(())
        }
        Reply::Job(view) => {
            let owner = view.client.as_str();
            let message =
                format!("the job belongs to `{owner}`; use an `admin` token to change it");
            Err(Problem::new(StatusCode::FORBIDDEN, "not-yours", &message))
        }
        _ => Err(unexpected_reply()),
    }
}

/// Sends a request about a job, and responds with the job's resulting state.
async fn respond_with_job(api: &Api, client: ClientId, request: GateRequest) -> HandlerResult {
    match api.ask(client, request).await? {
        Reply::Job(mut view) => {
            apply_late_verdict(api, &mut view).await;
            Ok(Json(view).into_response())
        }
        _ => Err(unexpected_reply()),
    }
}

pub(crate) async fn job(
    State(api): State<Api>,
    Extension(Caller { client, .. }): Extension<Caller>,
    JobPath(job): JobPath,
) -> HandlerResult {
    respond_with_job(&api, client, GateRequest::Get { job }).await
}

pub(crate) async fn cancel(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    JobPath(job): JobPath,
    request: Request,
) -> HandlerResult {
    check_owner(&api, &caller, job).await?;
    let input = body::read::<Cancellation>(request, &api.shared.limits).await?;
    // An empty body means a graceful stop of the whole job.
    let Cancellation { workflow, now } = input.unwrap_or_default();
    let mode = if now { StopMode::Now } else { StopMode::Graceful };
    respond_with_job(&api, caller.client, GateRequest::Cancel { job, workflow, mode }).await
}

pub(crate) async fn steer(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    JobPath(job): JobPath,
    request: Request,
) -> HandlerResult {
    check_owner(&api, &caller, job).await?;
    let input = body::read::<Steering>(request, &api.shared.limits).await?;
    let Steering { pause, scale } = input.unwrap_or_default();
    if pause.is_none() && scale.is_empty() {
        let message = "no change requested; specify `pause`, `scale`, or both";
        return Err(Problem::new(StatusCode::UNPROCESSABLE_ENTITY, "bad-body", message));
    }
    let scale = scale.into_iter().collect();
    respond_with_job(&api, caller.client, GateRequest::Steer { job, pause, scale }).await
}

pub(crate) async fn direct(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    JobPath(job): JobPath,
    request: Request,
) -> HandlerResult {
    check_owner(&api, &caller, job).await?;
    let input = body::read::<Directive>(request, &api.shared.limits).await?;
    let Some(directive) = input.filter(|directive| directive.sequence > 0) else {
        let message = "a command needs a `sequence` of at least 1";
        return Err(Problem::new(StatusCode::UNPROCESSABLE_ENTITY, "bad-body", message));
    };
    respond_with_job(&api, caller.client, GateRequest::Direct { job, directive }).await
}

/// Responds with the result of a finished job. `?notes` adds the notes written after its end, and
/// `?interim` asks for the result of a running job so far.
pub(crate) async fn results(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    JobPath(job): JobPath,
    uri: Uri,
) -> HandlerResult {
    let wants = |name| is_set(uri.query().unwrap_or_default(), name);
    let client = caller.client.clone();
    let mut result = if wants("interim") {
        match api.ask(client, GateRequest::Interim { job }).await? {
            Reply::Results(result) => result,
            _ => return Err(unexpected_reply()),
        }
    } else if wants("notes") {
        result_with_notes(&api, client, job).await?
    } else {
        result_of(&api, client, job).await?
    };
    withhold_saved_values(&mut result, &caller);

    // `Json` has its own type of writer, for which all types of a result would be compiled again.
    let json = hyperscale_api::result_to_json(&result).map_err(|error| {
        Problem::new(StatusCode::INTERNAL_SERVER_ERROR, "internal", &error.to_string())
    })?;
    Ok(([(axum::http::header::CONTENT_TYPE, "application/json")], json).into_response())
}

/// Saved values, such as the tokens of test accounts, are only for the job's owner and for admins.
fn withhold_saved_values(result: &mut Arc<JobResult>, caller: &Caller) {
    let may_read = caller.access == Access::Admin || result.client.as_ref() == Some(&caller.client);
    if may_read || result.saved_rows.is_empty() {
        return;
    }

    for batch in Arc::make_mut(result).saved_rows.iter_mut().filter(|batch| batch.has_values()) {
        batch.withhold();
    }
}

/// Returns the result of a finished job, from this gate or else from the cluster's history.
pub(crate) async fn result_of(
    api: &Api,
    client: ClientId,
    job: JobId,
) -> Result<Arc<JobResult>, Problem> {
    let problem = match api.ask(client, GateRequest::Results { job }).await {
        Ok(Reply::Results(mut result)) => {
            // The history includes the verdicts of the run's client, but a result in memory does not.
            // Only this gate's history is read, so a verdict that has not reached it yet is missed.
            let verdicts = api.read_history(move |history| history.client_verdicts(job)).await?;
            if !verdicts.is_empty() {
                verdicts.add_to(Arc::make_mut(&mut result));
            }
            return Ok(result);
        }
        Ok(_) => return Err(unexpected_reply()),
        Err(problem) => problem,
    };

    let may_be_outdated =
        [RequestErrorKind::NotFound, RequestErrorKind::NotReady, RequestErrorKind::NotEnded];
    if !may_be_outdated.into_iter().any(|kind| problem.is(kind)) {
        return Err(problem);
    }
    // Another gate may have what this one has missed, or has not applied yet.
    let found = api.gate.query_result(job).await.map_err(|error| api.history_problem(error))?;
    found.map(Arc::new).ok_or(problem)
}

/// The results of a job, with the notes added after its end among the events.
async fn result_with_notes(
    api: &Api,
    client: ClientId,
    job: JobId,
) -> Result<Arc<JobResult>, Problem> {
    let mut result = result_of(api, client, job).await?;
    let notes: Vec<Annotation> = api.query_history(HistoryRequest::Notes(job)).await?;
    let notes: Vec<_> = notes_as_events(&notes, &result.events).collect();
    if !notes.is_empty() {
        Arc::make_mut(&mut result).events.extend(notes);
    }
    Ok(result)
}

pub(crate) async fn report(
    State(api): State<Api>,
    Extension(Caller { client, .. }): Extension<Caller>,
    JobPath(job): JobPath,
) -> HandlerResult {
    let result = result_with_notes(&api, client, job).await?;
    let page = tokio::task::spawn_blocking(move || hyperscale_page::html(&result)).await;
    let page = page.map_err(|_panicked| unexpected_reply())?;
    // Sent as a download: shown inline, the report would run in the origin of this gate.
    let headers = [
        (header::CONTENT_TYPE, "text/html; charset=utf-8".to_owned()),
        (header::CONTENT_DISPOSITION, format!("attachment; filename=\"{job}.html\"")),
    ];
    Ok((headers, page).into_response())
}

pub(crate) async fn datacenters(
    State(api): State<Api>,
    Extension(Caller { client, .. }): Extension<Caller>,
) -> HandlerResult {
    match api.ask(client, GateRequest::Datacenters).await? {
        Reply::Datacenters(views) => Ok(Json(views).into_response()),
        _ => Err(unexpected_reply()),
    }
}

pub(crate) async fn nodes(
    State(api): State<Api>,
    Extension(Caller { client, .. }): Extension<Caller>,
) -> HandlerResult {
    match api.ask(client, GateRequest::Nodes).await? {
        Reply::Nodes(views) => Ok(Json(views).into_response()),
        _ => Err(unexpected_reply()),
    }
}

pub(crate) async fn cluster(
    State(api): State<Api>,
    Extension(Caller { client, .. }): Extension<Caller>,
) -> HandlerResult {
    match api.ask(client, GateRequest::Cluster).await? {
        Reply::Cluster(view) => Ok(Json(view).into_response()),
        _ => Err(unexpected_reply()),
    }
}

pub(crate) async fn remove_node(
    State(api): State<Api>,
    Extension(Caller { client, .. }): Extension<Caller>,
    request: Request,
) -> HandlerResult {
    let node = node_in_body(request, &api).await?;
    match api.ask(client, GateRequest::Remove { node }).await? {
        Reply::Removed { node } => Ok(Json(NodeRef { node }).into_response()),
        _ => Err(unexpected_reply()),
    }
}

pub(crate) async fn resize(
    State(api): State<Api>,
    Extension(Caller { client, .. }): Extension<Caller>,
    request: Request,
) -> HandlerResult {
    let input = body::read::<Resize>(request, &api.shared.limits).await?.ok_or_else(|| {
        let message = "no number specified; set `voters`";
        Problem::new(StatusCode::UNPROCESSABLE_ENTITY, "bad-body", message)
    })?;
    match api.ask(client, GateRequest::Resize(input.clone())).await? {
        Reply::Resized => Ok((StatusCode::ACCEPTED, Json(input)).into_response()),
        _ => Err(unexpected_reply()),
    }
}

pub(crate) async fn drain_node(
    State(api): State<Api>,
    Extension(Caller { client, .. }): Extension<Caller>,
    request: Request,
) -> HandlerResult {
    let node = node_in_body(request, &api).await?;
    match api.ask(client, GateRequest::Drain { node }).await? {
        Reply::Draining { node } => {
            Ok((StatusCode::ACCEPTED, Json(NodeRef { node })).into_response())
        }
        _ => Err(unexpected_reply()),
    }
}

/// The node ID in the request body.
async fn node_in_body(request: Request, api: &Api) -> Result<NodeId, Problem> {
    let input = body::read::<NodeRef>(request, &api.shared.limits).await?;
    input.map(|NodeRef { node }| node).ok_or_else(|| {
        let message = "no node specified; set `node` to a node ID";
        Problem::new(StatusCode::UNPROCESSABLE_ENTITY, "bad-body", message)
    })
}

pub(crate) async fn health() -> StatusCode {
    StatusCode::OK
}

/// Serves the metrics. If the gate does not respond, those of jobs and datacenters are left out.
pub(crate) async fn metrics(State(api): State<Api>) -> Response {
    let jobs = jobs_for_metrics(&api).await;
    let mut text = api.shared.observer.prometheus_text();
    text += &api.shared.counts.prometheus_text(jobs.as_deref());

    // A gate that has not responded is not asked again.
    if jobs.is_some()
        && let Ok(Reply::Datacenters(views)) =
            api.ask(ClientId::from("metrics"), GateRequest::Datacenters).await
    {
        crate::counts::write_datacenters(&mut text, &views);
    }
    metrics_response(text)
}

/// Lists the gate's jobs, or logs why that is not possible.
async fn jobs_for_metrics(api: &Api) -> Option<Vec<JobView>> {
    match api.ask(ClientId::from("metrics"), GateRequest::List).await {
        Ok(Reply::Jobs(jobs)) => Some(jobs),
        Ok(_) => None,
        Err(Problem { kind, detail, .. }) => {
            let observer = &api.shared.observer;
            if let Some(held_back) = observer.record_error(Component::Web, "metrics", &kind) {
                tracing::warn!(
                    kind,
                    detail,
                    held_back,
                    "job metrics missing, gate did not respond"
                );
            }
            None
        }
    }
}
