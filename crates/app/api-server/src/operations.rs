//! The table of all API operations, which defines their routes, permissions, limits, metrics, and
//! documentation.

use axum::routing::{MethodRouter, get, post};
use hyperscale_model::PriorityClass;

use crate::tokens::Access;
use crate::{
    Api, backups, drafts, events, handlers, letters, openapi, probes, runs, token_handlers,
};

/// An HTTP method at a path, with the rules for calling it.
pub(crate) struct Operation {
    /// Identifies the operation in metrics and in the OpenAPI document.
    pub(crate) id: &'static str,
    pub(crate) method: &'static str,
    /// The whole path, with `{job}` for a job's id.
    pub(crate) path: &'static str,
    /// The required access. Only health probes need none.
    pub(crate) needs: Option<Access>,
    /// Rate limits apply. They never do to operations that stop load, or to health checks.
    pub(crate) is_limited: bool,
    /// Priority for load shedding.
    pub(crate) class: PriorityClass,
    pub(crate) summary: &'static str,
    /// Query parameters: names and descriptions.
    pub(crate) query: &'static [(&'static str, &'static str)],
    /// The schema of the request's body.
    pub(crate) body: Option<&'static str>,
    pub(crate) response: Success,
    pub(crate) handler: fn() -> MethodRouter<Api>,
}

impl Operation {
    /// Whether it may use the reserved connections: true for operations that control the system,
    /// and for health checks.
    pub(crate) fn is_vital(&self) -> bool {
        self.needs > Some(Access::View) || !self.is_limited
    }
}

/// The response to a successful request.
pub(crate) struct Success {
    pub(crate) status: u16,
    pub(crate) content: Content,
    pub(crate) text: &'static str,
}

/// The body of a response.
pub(crate) enum Content {
    Nothing,
    /// A JSON value with the named schema.
    Json(&'static str),
    /// A JSON array of the named schema.
    List(&'static str),
    /// Another content type.
    Other(&'static str),
}

pub(crate) const OPERATIONS: &[Operation] = &[
    Operation {
        id: "submit_job",
        method: "post",
        path: "/api/v1/jobs",
        needs: Some(Access::Run),
        is_limited: true,
        class: PriorityClass::Dispatch,
        summary: "Submit a compiled test. Submitting again with the same key returns the same job.",
        query: &[],
        body: Some("Submission"),
        response: Success {
            status: 201,
            content: Content::Json("Accepted"),
            text: "The accepted job.",
        },
        handler: || post(handlers::submit),
    },
    Operation {
        id: "list_jobs",
        method: "get",
        path: "/api/v1/jobs",
        needs: Some(Access::View),
        is_limited: true,
        class: PriorityClass::Progress,
        summary: "List running and recently finished jobs.",
        query: &[],
        body: None,
        response: Success {
            status: 200,
            content: Content::List("JobView"),
            text: "Jobs, newest first.",
        },
        handler: || get(handlers::list),
    },
    Operation {
        id: "get_job",
        method: "get",
        path: "/api/v1/jobs/{job}",
        needs: Some(Access::View),
        is_limited: true,
        class: PriorityClass::Progress,
        summary: "Show the status of a job.",
        query: &[],
        body: None,
        response: Success { status: 200, content: Content::Json("JobView"), text: "The job." },
        handler: || get(handlers::job),
    },
    Operation {
        id: "cancel_job",
        method: "post",
        path: "/api/v1/jobs/{job}/cancel",
        needs: Some(Access::Run),
        is_limited: false,
        class: PriorityClass::Control,
        summary: "Cancel a job or one of its workflows. For a finished job, the response contains \
                  its final status.",
        query: &[],
        body: Some("Cancellation"),
        response: Success {
            status: 200,
            content: Content::Json("JobView"),
            text: "The job, after the gates have committed the cancellation.",
        },
        handler: || post(handlers::cancel),
    },
    Operation {
        id: "steer_job",
        method: "post",
        path: "/api/v1/jobs/{job}/steer",
        needs: Some(Access::Run),
        is_limited: false,
        class: PriorityClass::Control,
        summary: "Pause, resume, or scale the load of a running job. While the load is paused, no \
                  iterations start and its timer stops; the job's deadline still applies.",
        query: &[],
        body: Some("Steering"),
        response: Success {
            status: 200,
            content: Content::Json("JobView"),
            text: "The job, after the gates have committed the change. Workers apply it within two \
                   seconds.",
        },
        handler: || post(handlers::steer),
    },
    Operation {
        id: "direct_job",
        method: "post",
        path: "/api/v1/jobs/{job}/direct",
        needs: Some(Access::Run),
        is_limited: false,
        class: PriorityClass::Control,
        summary: "Set the number of VUs of a directed job, or end it normally. Unlike scaling, \
                  these commands define the planned load.",
        query: &[],
        body: Some("Directive"),
        response: Success {
            status: 200,
            content: Content::Json("JobView"),
            text: "The job, after the gates have committed this command or a later one.",
        },
        handler: || post(handlers::direct),
    },
    Operation {
        id: "exchange_letters",
        method: "post",
        path: "/api/v1/jobs/{job}/letters",
        needs: Some(Access::Run),
        is_limited: false,
        class: PriorityClass::Progress,
        summary: "Send letters to the Python processes of a locustfile, as its coordinator does. \
                  Without any, wait up to a second for letters from them.",
        query: &[],
        body: Some("Letters"),
        response: Success {
            status: 200,
            content: Content::Json("Letters"),
            text: "The letters that have arrived; none if the request has sent some.",
        },
        handler: || post(letters::exchange),
    },
    Operation {
        id: "get_results",
        method: "get",
        path: "/api/v1/jobs/{job}/results",
        needs: Some(Access::View),
        is_limited: true,
        class: PriorityClass::Progress,
        summary: "Show the results of a finished job. Responds with 409 while the job is running.",
        query: &[
            ("notes", "Include the notes written after the job's end in `events`."),
            (
                "interim",
                "Of a running job, show the inconclusive results that it would have if its gate were lost now. Only the gate that owns the job can.",
            ),
        ],
        body: None,
        response: Success {
            status: 200,
            content: Content::Json("JobResult"),
            text: "All results that a report contains.",
        },
        handler: || get(handlers::results),
    },
    Operation {
        id: "get_test",
        method: "get",
        path: "/api/v1/jobs/{job}/test",
        needs: Some(Access::View),
        is_limited: true,
        class: PriorityClass::Progress,
        summary: "Show the YAML test of a finished job with its overrides, in order to run it again.",
        query: &[],
        body: None,
        response: Success {
            status: 200,
            content: Content::Json("StoredTest"),
            text: "The fields of a draft that repeats the run.",
        },
        handler: || get(drafts::stored::show),
    },
    Operation {
        id: "get_report",
        method: "get",
        path: "/api/v1/jobs/{job}/report",
        needs: Some(Access::View),
        is_limited: true,
        class: PriorityClass::Progress,
        summary: "Download the report of a finished job: one HTML file that needs no network.",
        query: &[],
        body: None,
        response: Success {
            status: 200,
            content: Content::Other("text/html"),
            text: "The report.",
        },
        handler: || get(handlers::report),
    },
    Operation {
        id: "follow_events",
        method: "get",
        path: "/api/v1/jobs/{job}/events",
        needs: Some(Access::View),
        is_limited: true,
        class: PriorityClass::Progress,
        summary: "Follow a job through server-sent events: `event` (EventRecord), `view` \
                  (LiveView), `end` (job ID), and `problem` (Problem). To resume a stream, send \
                  the `Last-Event-ID` header. With `?charts`, the stream also contains `plan` \
                  (ChartPlan), `window` (ChartWindow; a repeated one replaces the first), `target` \
                  (TargetMetrics so far), and, once \
                  the job has ended, `exchanges` (list of Exchange), `texts` (metrics and notes in \
                  words), and `summary` (Summary).",
        query: &[
            ("charts", "Also send what charts are drawn from."),
            ("metrics", "With `charts`: add custom metrics to each window."),
        ],
        body: None,
        response: Success {
            status: 200,
            content: Content::Other("text/event-stream"),
            text: "Events until the job ends.",
        },
        handler: || get(events::follow),
    },
    Operation {
        id: "list_history",
        method: "get",
        path: "/api/v1/history",
        needs: Some(Access::View),
        is_limited: true,
        class: PriorityClass::Progress,
        summary: "List finished runs, the newest first, with what tests ran last.",
        query: &[
            ("test", "Only runs of tests with this name."),
            (
                "outcome",
                "Only runs that ended like this: `passed`, `failed`, `finished`, or `stopped`.",
            ),
            (
                "find",
                "Only runs with these words in their name, client, ID, labels, or datacenters.",
            ),
            ("before", "Only runs older than this job ID: the last one of the page before."),
            ("limit", "Number of runs, at most 200."),
        ],
        body: None,
        response: Success { status: 200, content: Content::Json("HistoryPage"), text: "Runs." },
        handler: || get(runs::list),
    },
    Operation {
        id: "compare_runs",
        method: "get",
        path: "/api/v1/jobs/{job}/compare",
        needs: Some(Access::View),
        is_limited: true,
        class: PriorityClass::Progress,
        summary: "Compare a finished run with the baseline of its test, or with the run before it.",
        query: &[
            ("with", "Job ID of another run to compare it with."),
            (
                "tolerance",
                "How much a latency may grow: `10%` (in a URL, `10%25`), `10ms`, or both with a comma. Default: 5 % to 10 %, depending on the noise.",
            ),
        ],
        body: None,
        response: Success {
            status: 200,
            content: Content::Json("Comparison"),
            text: "Changes beyond the tolerance; `null` if there is no earlier run.",
        },
        handler: || get(runs::compare),
    },
    Operation {
        id: "set_baseline",
        method: "post",
        path: "/api/v1/jobs/{job}/baseline",
        needs: Some(Access::Run),
        is_limited: true,
        class: PriorityClass::Control,
        summary: "Compare later runs of this test with this one. Without an `admin` token, the run and \
                  the test's current baseline must both be the client's own.",
        query: &[],
        body: None,
        response: Success {
            status: 200,
            content: Content::Json("Run"),
            text: "The run, after the gates have committed the choice.",
        },
        handler: || post(runs::set_baseline),
    },
    Operation {
        id: "delete_run",
        method: "post",
        path: "/api/v1/jobs/{job}/delete",
        needs: Some(Access::Run),
        is_limited: true,
        class: PriorityClass::Control,
        summary: "Delete a finished run from every gate. Without an `admin` token, the run must be \
                  the client's own.",
        query: &[],
        body: None,
        response: Success {
            status: 200,
            content: Content::Json("Run"),
            text: "The run, after the gates have committed its deletion.",
        },
        handler: || post(runs::delete),
    },
    Operation {
        id: "add_note",
        method: "post",
        path: "/api/v1/jobs/{job}/notes",
        needs: Some(Access::Run),
        is_limited: true,
        class: PriorityClass::Control,
        summary: "Add a note to a run, for its charts.",
        query: &[],
        body: Some("Note"),
        response: Success {
            status: 204,
            content: Content::Nothing,
            text: "The gates have committed the note.",
        },
        handler: || post(runs::add_note),
    },
    Operation {
        id: "add_verdict",
        method: "post",
        path: "/api/v1/jobs/{job}/verdicts",
        needs: Some(Access::Run),
        is_limited: true,
        class: PriorityClass::Control,
        summary: "Lower the verdict of a finished run that you have submitted, for example because it is worse than a baseline.",
        query: &[],
        body: Some("ClientVerdict"),
        response: Success {
            status: 204,
            content: Content::Nothing,
            text: "The gates have committed the verdict.",
        },
        handler: || post(runs::add_verdict),
    },
    Operation {
        id: "list_tests",
        method: "get",
        path: "/api/v1/tests",
        needs: Some(Access::View),
        is_limited: true,
        class: PriorityClass::Progress,
        summary: "List test files to start from: those that ran last, and templates.",
        query: &[],
        body: None,
        response: Success { status: 200, content: Content::List("KnownTest"), text: "Test files." },
        handler: || get(drafts::list),
    },
    Operation {
        id: "check_test",
        method: "post",
        path: "/api/v1/tests/check",
        needs: Some(Access::Run),
        is_limited: true,
        class: PriorityClass::Progress,
        summary: "Check a test file or a k6 script: mistakes with their places, the planned load, and the cores that it needs.",
        query: &[],
        body: Some("Draft"),
        response: Success {
            status: 200,
            content: Content::Json("Checked"),
            text: "What is known without running it.",
        },
        handler: || post(drafts::check),
    },
    Operation {
        id: "submit_test",
        method: "post",
        path: "/api/v1/tests/run",
        needs: Some(Access::Run),
        is_limited: true,
        class: PriorityClass::Dispatch,
        summary: "Submit a test file or a k6 script as text, with the files that it reads.",
        query: &[],
        body: Some("Draft"),
        response: Success {
            status: 201,
            content: Content::Json("Accepted"),
            text: "The accepted job.",
        },
        handler: || post(drafts::submit),
    },
    Operation {
        id: "list_datacenters",
        method: "get",
        path: "/api/v1/datacenters",
        needs: Some(Access::View),
        is_limited: true,
        class: PriorityClass::Progress,
        summary: "List the datacenters known to the gate.",
        query: &[],
        body: None,
        response: Success {
            status: 200,
            content: Content::List("DatacenterView"),
            text: "Datacenters, sorted by name.",
        },
        handler: || get(handlers::datacenters),
    },
    Operation {
        id: "list_nodes",
        method: "get",
        path: "/api/v1/nodes",
        needs: Some(Access::View),
        is_limited: true,
        class: PriorityClass::Progress,
        summary: "List the nodes known to the gate: the gate itself, then the leader and workers \
                  of each datacenter (at most 1,000 per datacenter).",
        query: &[],
        body: None,
        response: Success { status: 200, content: Content::List("NodeView"), text: "Nodes." },
        handler: || get(handlers::nodes),
    },
    Operation {
        id: "get_cluster",
        method: "get",
        path: "/api/v1/cluster",
        needs: Some(Access::View),
        is_limited: true,
        class: PriorityClass::Control,
        summary: "Show the status of the cluster, as seen by this gate: gates, quorum, datacenters \
                  with their leaders, and jobs by owner. The gate does not contact other nodes for \
                  this, so it also responds without a quorum.",
        query: &[],
        body: None,
        response: Success {
            status: 200,
            content: Content::Json("ClusterView"),
            text: "The cluster.",
        },
        handler: || get(handlers::cluster),
    },
    Operation {
        id: "remove_node",
        method: "post",
        path: "/api/v1/cluster/remove",
        needs: Some(Access::Admin),
        is_limited: true,
        class: PriorityClass::Control,
        summary: "Permanently remove a gate or manager, so that a spare can vote in its \
                  place. The removed node cannot return; with an empty data directory, it joins as \
                  a new node.",
        query: &[],
        body: Some("NodeRef"),
        response: Success {
            status: 200,
            content: Content::Json("NodeRef"),
            text: "The node, after its removal has been committed.",
        },
        handler: || post(handlers::remove_node),
    },
    Operation {
        id: "resize_cluster",
        method: "post",
        path: "/api/v1/cluster/resize",
        needs: Some(Access::Admin),
        is_limited: true,
        class: PriorityClass::Control,
        summary: "Set the number of voting gates, or of voting managers of a datacenter. Spares get \
                  a vote once they have caught up; nodes that lose theirs become spares.",
        query: &[],
        body: Some("Resize"),
        response: Success {
            status: 202,
            content: Content::Json("Resize"),
            text: "The request, after it has been committed. The cluster's status shows the progress.",
        },
        handler: || post(handlers::resize),
    },
    Operation {
        id: "create_token",
        method: "post",
        path: "/api/v1/cluster/tokens",
        needs: Some(Access::Admin),
        is_limited: true,
        class: PriorityClass::Control,
        summary: "Create a token with which machines or a client join the cluster.",
        query: &[],
        body: Some("NewToken"),
        response: Success {
            status: 201,
            content: Content::Json("CreatedToken"),
            text: "The token, which cannot be shown again.",
        },
        handler: || post(token_handlers::create),
    },
    Operation {
        id: "list_tokens",
        method: "get",
        path: "/api/v1/cluster/tokens",
        needs: Some(Access::Admin),
        is_limited: true,
        class: PriorityClass::Progress,
        summary: "List the tokens, without their secrets.",
        query: &[],
        body: None,
        response: Success {
            status: 200,
            content: Content::List("TokenView"),
            text: "Tokens, in the order of their expiry.",
        },
        handler: || get(token_handlers::list),
    },
    Operation {
        id: "revoke_token",
        method: "post",
        path: "/api/v1/cluster/tokens/revoke",
        needs: Some(Access::Admin),
        is_limited: true,
        class: PriorityClass::Control,
        summary: "Revoke a token, and optionally lock out the machines that have joined with it.",
        query: &[],
        body: Some("TokenRevocation"),
        response: Success {
            status: 200,
            content: Content::Json("TokenView"),
            text: "The token, after its revocation has been committed.",
        },
        handler: || post(token_handlers::revoke),
    },
    Operation {
        id: "backup_history",
        method: "get",
        path: "/api/v1/cluster/backup",
        needs: Some(Access::Admin),
        is_limited: true,
        class: PriorityClass::Progress,
        summary: "Download finished runs with their notes and baselines, the oldest first.",
        query: &[("after", "Only runs after this job ID: `next` of the part before.")],
        body: None,
        response: Success {
            status: 200,
            content: Content::Json("Archive"),
            text: "A part of the backup, of about 4 MiB.",
        },
        handler: || get(backups::backup),
    },
    Operation {
        id: "restore_history",
        method: "post",
        path: "/api/v1/cluster/restore",
        needs: Some(Access::Admin),
        is_limited: true,
        class: PriorityClass::Dispatch,
        summary: "Add a part of a backup to the history of all gates. Nothing is removed, and a \
                  baseline replaces only an earlier one.",
        query: &[],
        body: Some("Archive"),
        response: Success {
            status: 200,
            content: Content::Json("Restored"),
            text: "Numbers of runs, after the gates have committed that all of them fetch these.",
        },
        handler: || post(backups::restore),
    },
    Operation {
        id: "drain_node",
        method: "post",
        path: "/api/v1/cluster/drain",
        needs: Some(Access::Admin),
        is_limited: true,
        class: PriorityClass::Control,
        summary: "Drain a node, as SIGTERM does: a worker finishes its load or hands it back; a \
                  manager or gate hands over its leadership and jobs. The request is not stored: \
                  repeat it if the node does not leave.",
        query: &[],
        body: Some("NodeRef"),
        response: Success {
            status: 202,
            content: Content::Json("NodeRef"),
            text: "The node, after the request has been sent to it.",
        },
        handler: || post(handlers::drain_node),
    },
    Operation {
        id: "health",
        method: "get",
        path: "/api/v1/health",
        needs: None,
        is_limited: false,
        class: PriorityClass::Control,
        summary: "Check that the gate responds.",
        query: &[],
        body: None,
        response: Success { status: 200, content: Content::Nothing, text: "The gate responds." },
        handler: || get(handlers::health),
    },
    Operation {
        id: "liveness",
        method: "get",
        path: "/livez",
        needs: None,
        is_limited: false,
        class: PriorityClass::Control,
        summary: "Check that no role of this process hangs. Responds with 503 and the reason if one \
                  does.",
        query: &[],
        body: None,
        response: Success {
            status: 200,
            content: Content::Other("text/plain"),
            text: "The process is live.",
        },
        handler: || get(probes::live),
    },
    Operation {
        id: "readiness",
        method: "get",
        path: "/readyz",
        needs: None,
        is_limited: false,
        class: PriorityClass::Control,
        summary: "Check that all roles of this process are linked, have caught up, and can decide. \
                  Responds with 503 and the reason if one is not ready.",
        query: &[],
        body: None,
        response: Success {
            status: 200,
            content: Content::Other("text/plain"),
            text: "The process is ready.",
        },
        handler: || get(probes::ready),
    },
    Operation {
        id: "openapi",
        method: "get",
        path: "/api/v1/openapi.json",
        needs: Some(Access::View),
        is_limited: true,
        class: PriorityClass::Progress,
        summary: "Show this OpenAPI document.",
        query: &[],
        body: None,
        response: Success {
            status: 200,
            content: Content::Other("application/json"),
            text: "OpenAPI 3.1.",
        },
        handler: || get(openapi::serve),
    },
    Operation {
        id: "metrics",
        method: "get",
        path: "/metrics",
        needs: Some(Access::View),
        is_limited: true,
        class: PriorityClass::Control,
        summary: "Show the metrics of this process in the Prometheus text format.",
        query: &[],
        body: None,
        response: Success {
            status: 200,
            content: Content::Other("text/plain; version=0.0.4"),
            text: "Metrics.",
        },
        handler: || get(handlers::metrics),
    },
];

/// The methods that a path supports, for the `Allow` header.
pub(crate) fn methods_of(path: &str) -> Vec<String> {
    OPERATIONS
        .iter()
        .filter(|operation| matches_route(operation.path, path))
        .map(|operation| operation.method.to_ascii_uppercase())
        .collect()
}

/// Whether a path matches a route, in which a placeholder such as `{job}` stands for one segment.
fn matches_route(route: &str, path: &str) -> bool {
    let mut segments = path.split('/');
    for expected in route.split('/') {
        let Some(segment) = segments.next() else { return false };
        if segment != expected && !expected.starts_with('{') {
            return false;
        }
    }
    segments.next().is_none()
}
