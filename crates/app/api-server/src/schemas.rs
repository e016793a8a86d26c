//! JSON Schemas of all requests and responses. A test compares them with the serialized types.

mod causes;
mod changes;
mod drafts;
mod letters;
mod sharing;

use hyperscale_api::KINDS;
use hyperscale_results::{LoadCause, OwnLimit};
use serde_json::{Map, Value, json};

/// All named schemas.
pub(crate) fn schemas() -> Map<String, Value> {
    [
        problem(),
        submission(),
        named("Accepted", "The accepted job.", [("job", job_id())]),
        cancellation(),
        steering(),
        strict(named("Login", "Sign-in of a web page.", [("token", text("API token."))])),
        strict(named("NodeRef", "Reference to a node.", [("node", node_id("Node ID"))])),
        job_view(),
        job_state(),
        end_status(),
        failure_cause(),
        sharing::with_demand(datacenter_view()),
        sharing::with_load(node_view()),
        cluster_view(),
        gate_view(),
        quorum_view(),
        sharing::with_demand(led_datacenter_view()),
        owner_view(),
        job_result(),
        summary(),
        datacenter_figures(),
        totals(),
        latency(),
        step_summary(),
        check_summary(),
        metric_summary(),
        threshold_view(),
        gap_view(),
        account_view(),
        missing_view(),
        limit_view(),
        rows_view(),
        generator_view(),
        series_point(),
        exchange(),
        event_record(),
        live_view(),
        live_step(),
        scale_view(),
        idle_view(),
        example_view(),
        chart_plan(),
        chart_window(),
        run(),
        history_page(),
        comparison(),
        change(),
        note(),
    ]
    .into_iter()
    .chain(causes::schemas())
    .chain(changes::schemas())
    .chain(letters::schemas())
    .chain(drafts::schemas())
    .chain(sharing::schemas())
    .collect()
}

type Named = (String, Value);

/// An object schema whose properties are all required.
fn named<const N: usize>(name: &str, doc: &str, properties: [(&str, Value); N]) -> Named {
    let required: Vec<&str> = properties.iter().map(|(name, _)| *name).collect();
    let properties: Map<String, Value> =
        properties.iter().map(|(name, schema)| ((*name).to_owned(), schema.clone())).collect();
    let schema = json!({
        "type": "object",
        "description": doc,
        "properties": properties,
        "required": required,
    });
    (name.to_owned(), schema)
}

/// Makes some properties optional.
fn optional((name, mut schema): Named, may_be_missing: &[&str]) -> Named {
    if let Some(required) = schema.get_mut("required").and_then(Value::as_array_mut) {
        required.retain(|name| !may_be_missing.iter().any(|missing| name == missing));
    }
    (name, schema)
}

/// Forbids additional properties.
fn strict((name, mut schema): Named) -> Named {
    schema["additionalProperties"] = json!(false);
    (name, schema)
}

fn text(doc: &str) -> Value {
    json!({ "type": "string", "description": doc })
}

fn one_of(doc: &str, words: &[&str]) -> Value {
    json!({ "type": "string", "enum": words, "description": doc })
}

fn count(doc: &str) -> Value {
    json!({ "type": "integer", "minimum": 0, "description": doc })
}

fn number(doc: &str) -> Value {
    json!({ "type": "number", "description": doc })
}

fn flag(doc: &str) -> Value {
    json!({ "type": "boolean", "description": doc })
}

fn or_null(mut schema: Value) -> Value {
    schema["type"] = json!([schema["type"], "null"]);
    if let Some(words) = schema.get_mut("enum").and_then(Value::as_array_mut) {
        words.push(Value::Null);
    }
    schema
}

fn reference(name: &str) -> Value {
    json!({ "$ref": format!("#/components/schemas/{name}") })
}

fn map(values: Value, doc: &str) -> Value {
    json!({ "type": "object", "additionalProperties": values, "description": doc })
}

fn list(items: Value, doc: &str) -> Value {
    json!({ "type": "array", "items": items, "description": doc })
}

fn counts_by_name(doc: &str) -> Value {
    json!({
        "type": "object",
        "additionalProperties": { "type": "integer", "minimum": 0 },
        "description": doc,
    })
}

fn any_object(doc: &str) -> Value {
    json!({ "type": "object", "description": doc })
}

pub(crate) fn job_id() -> Value {
    json!({
        "type": "string",
        "pattern": "^job_[0-7][0-9a-hjkmnp-tv-z]{25}$",
        "description": "Job ID; job IDs sort by time.",
    })
}

fn wall_time(doc: &str) -> Value {
    count(&format!("{doc}, in milliseconds since 1970-01-01 UTC."))
}

fn verdict() -> Value {
    one_of(
        "`broken` if a threshold failed; else `inconclusive` if the test did not take place as written.",
        &["passed", "broken", "not_judged", "inconclusive"],
    )
}

fn problem() -> Named {
    let kinds: Vec<&str> = KINDS.iter().map(|(kind, _, _)| *kind).collect();
    let all = [
        ("type", one_of("Error type. Stable; meant for programs.", &kinds)),
        ("status", count("HTTP status code.")),
        ("detail", text("Error message for people.")),
        ("retry_after_seconds", count("Number of seconds to wait before trying again.")),
    ];
    optional(named("Problem", "Error (RFC 9457).", all), &["retry_after_seconds"])
}

fn submission() -> Named {
    let base64 = json!({ "type": "string", "contentEncoding": "base64" });
    let secrets = json!({
        "type": "object",
        "additionalProperties": { "type": "string" },
        "description": "Values of the secrets that the plan uses, by name.",
    });
    let all = [
        ("key", text("Idempotency key. Submitting again with the same key returns the same job.")),
        ("plan", any_object("Compiled test, as `hyperscale plan` creates it from a test file.")),
        ("blobs", list(base64, "Data files that the plan references by hash.")),
        ("secrets", secrets),
    ];
    strict(optional(named("Submission", "Test to run.", all), &["blobs", "secrets"]))
}

fn cancellation() -> Named {
    let all = [
        ("workflow", or_null(text("Name of a workflow to stop; the whole job if absent."))),
        ("now", flag("Abort running requests instead of waiting for them.")),
    ];
    strict(optional(named("Cancellation", "What to stop, and how.", all), &["workflow", "now"]))
}

fn steering() -> Named {
    let amount = text(
        "Number of VUs such as `50`, arrival rate such as `200/s`, or percentage of the plan such \
         as `40%`.",
    );
    let scale = json!({
        "type": "object",
        "additionalProperties": amount,
        "description": "New load by workflow name, at most the planned load.",
    });
    let pause = or_null(flag("Pause (`true`) or resume (`false`) the load; unchanged if absent."));
    let all = [("pause", pause), ("scale", scale)];
    let doc = "Change of a running job's load.";
    strict(optional(named("Steering", doc, all), &["pause", "scale"]))
}

fn job_view() -> Named {
    named(
        "JobView",
        "Job.",
        [
            ("job", job_id()),
            ("name", text("Test name.")),
            ("client", text("Client that submitted the job.")),
            ("state", reference("JobState")),
            ("accepted", wall_time("Time of acceptance")),
            ("started", or_null(wall_time("Start of the load"))),
            ("ended", or_null(wall_time("End of the job"))),
            ("verdict", or_null(verdict())),
            ("partial", flag("Load or metrics are incomplete.")),
            ("datacenters", list(text("Datacenter name."), "Datacenters that run the job.")),
            ("paused", flag("The load is paused.")),
        ],
    )
}

fn job_state() -> Named {
    let states = ["accepted", "queued", "running", "stopping", "ended"];
    let all = [
        ("state", one_of("State of the job.", &states)),
        ("why", text("Reason for stopping, if the state is `stopping`.")),
        ("status", one_of("Final status.", &STATUSES)),
        ("cause", reference("FailureCause")),
        ("by", text("Client that cancelled it, if the status is `cancelled`.")),
    ];
    let missing = ["why", "status", "cause", "by"];
    optional(
        named("JobState", "State of a job; `ended` includes the fields of EndStatus.", all),
        &missing,
    )
}

const STATUSES: [&str; 5] = ["completed", "failed", "cancelled", "timed_out", "skipped"];

fn end_status() -> Named {
    let all = [
        ("status", one_of("Final status.", &STATUSES)),
        ("cause", reference("FailureCause")),
        ("by", text("Client that cancelled it, if the status is `cancelled`.")),
        (
            "because",
            text(
                "Workflow that did not complete and so prevented this one, if the status is \
                 `skipped`.",
            ),
        ),
    ];
    let missing = ["cause", "by", "because"];
    optional(named("EndStatus", "Final status of a job, part, or workflow.", all), &missing)
}

fn failure_cause() -> Named {
    let kinds = ["threshold", "placement", "poison", "test", "context", "lost"];
    let all = [
        ("kind", one_of("Type of failure. Stable; meant for programs.", &kinds)),
        ("expression", text("Threshold that failed, for `threshold`.")),
        ("reasons", list(text("Reason."), "Reason why each placement failed, for `placement`.")),
        ("workers", count("Number of workers that failed while running it, for `poison`.")),
        ("message", text("Error message, for `test` and `lost`.")),
        ("name", text("Value that was never published, for `context`.")),
    ];
    let missing = ["expression", "reasons", "workers", "message", "name"];
    optional(named("FailureCause", "Cause of a failure.", all), &missing)
}

fn datacenter_view() -> Named {
    named(
        "DatacenterView",
        "Datacenter, as seen by the gate.",
        [
            ("datacenter", text("Datacenter name.")),
            ("is_fresh", flag("The gate has current data about the datacenter.")),
            ("workers", count("Number of workers.")),
            ("cores", count("Number of cores of the workers.")),
            ("free_cores", count("Number of free cores.")),
            (
                "health",
                one_of("Health of the datacenter.", &["healthy", "busy", "degraded", "unhealthy"]),
            ),
            ("reason", or_null(text("Reason, if the datacenter is not healthy."))),
            (
                "is_idle",
                flag("It has no workers, and nothing else is wrong. Its health is then `busy`."),
            ),
        ],
    )
}

fn node_id(doc: &str) -> Value {
    json!({
        "type": "string",
        "pattern": "^node_[0-9a-f]{16}$",
        "description": format!("{doc}: `node_` and 16 hexadecimal digits."),
    })
}

fn cluster_view() -> Named {
    let gates = list(reference("GateView"), "Known gates, starting with the responding one.");
    let datacenters = list(reference("LedDatacenterView"), "Known datacenters.");
    let owners = list(reference("OwnerView"), "Gates that own running or recently finished jobs.");
    named(
        "ClusterView",
        "Cluster, as seen by the responding gate.",
        [
            ("gate", node_id("Responding gate")),
            ("gates", gates),
            ("quorum", reference("QuorumView")),
            ("datacenters", datacenters),
            ("owners", owners),
            ("removed", list(node_id("Node ID"), "Removed nodes, most recent last.")),
            ("names", any_object("Names of named nodes, by node ID.")),
        ],
    )
}

fn gate_view() -> Named {
    named(
        "GateView",
        "Gate, as seen by the responding gate.",
        [
            ("node", node_id("Node ID")),
            ("has_session", flag("The gate is active and may own jobs.")),
            ("votes", flag("The gate votes in the gates' ledger; if not, it is a spare.")),
            ("leads", flag("The gate is the leader of the gates' ledger, as far as known.")),
            ("is_reached", flag("The responding gate has a link to this gate.")),
            ("software", text("Software version; empty if unknown.")),
            ("name", text("Node name; empty if it has none.")),
            (
                "heard_ms_ago",
                or_null(count(
                    "Milliseconds since the last message from this gate; null if none arrived.",
                )),
            ),
            (
                "certificate_ends",
                or_null(count(
                    "End of its certificate's validity, in milliseconds since 1970; null if unknown.",
                )),
            ),
            (
                "has_history",
                or_null(flag(
                    "Its history is complete; if not, it is fetching the rest. Null if unknown.",
                )),
            ),
        ],
    )
}

fn quorum_view() -> Named {
    named(
        "QuorumView",
        "Quorum of the gates' ledger.",
        [
            ("voters", count("Number of voting gates.")),
            ("wanted", or_null(count("Number of gates that shall vote; null if unknown."))),
            ("needed", count("Number of voting gates needed for a decision.")),
            (
                "reached",
                count("Number of voting gates that this gate can reach, including itself."),
            ),
            ("can_decide", flag("The gates can currently decide, for example accept jobs.")),
            ("why", or_null(text("Reason why the gates cannot decide, and what to do."))),
        ],
    )
}

fn led_datacenter_view() -> Named {
    named(
        "LedDatacenterView",
        "Datacenter with its leader, as seen by the gate.",
        [
            ("datacenter", text("Datacenter name.")),
            ("is_fresh", flag("The gate has current data about the datacenter.")),
            ("workers", count("Number of workers.")),
            ("cores", count("Number of cores of the workers.")),
            ("free_cores", count("Number of free cores.")),
            (
                "health",
                one_of("Health of the datacenter.", &["healthy", "busy", "degraded", "unhealthy"]),
            ),
            ("reason", or_null(text("Reason, if the datacenter is not healthy."))),
            (
                "is_idle",
                flag("It has no workers, and nothing else is wrong. Its health is then `busy`."),
            ),
            ("leader", or_null(node_id("Leading manager"))),
            ("fence", or_null(count("Fencing token of the leader; higher tokens are newer."))),
            (
                "standing",
                one_of(
                    "Reachability of the datacenter.",
                    &["unknown", "reachable", "recovering", "flapping", "suspected", "unreachable"],
                ),
            ),
            ("heard_ms_ago", count("Milliseconds since the last message from the leader.")),
            ("voters", list(node_id("Node ID"), "Managers that vote in the datacenter's ledger.")),
            ("wanted", or_null(count("Number of managers that shall vote; null if unknown."))),
            (
                "reached",
                list(node_id("Node ID"), "The leader, and the managers that are linked to it."),
            ),
        ],
    )
}

fn owner_view() -> Named {
    named(
        "OwnerView",
        "Gate with the jobs that it owns.",
        [
            ("gate", node_id("Node ID")),
            ("live", list(job_id(), "Unfinished jobs, oldest first.")),
            ("ended", count("Number of recently finished jobs.")),
        ],
    )
}

fn node_view() -> Named {
    let roles = ["gate", "manager", "worker"];
    let states = ["leading", "following", "ready", "draining", "silent"];
    named(
        "NodeView",
        "Node, as seen by the gate.",
        [
            ("node", node_id("Node ID")),
            ("role", one_of("Role of the node.", &roles)),
            ("datacenter", or_null(text("Datacenter of the node, if any."))),
            ("state", one_of("State of the node.", &states)),
            ("is_fresh", flag("The gate has current data about the node's datacenter.")),
            ("cores", count("Number of cores, 0 unless the node is a worker.")),
            ("free_cores", count("Number of free cores.")),
            ("software", text("Software version; empty if unknown.")),
            ("name", text("Node name; empty if it has none.")),
        ],
    )
}

fn job_result() -> Named {
    let result = named(
        "JobResult",
        "Results of a finished job.",
        [
            ("format", count("Version of this layout.")),
            ("written_by", or_null(text("Release that ran the job."))),
            ("summary", reference("Summary")),
            ("client", or_null(text("Client that submitted the job."))),
            ("plan", any_object("Plan that was executed.")),
            ("started", or_null(wall_time("Start of the job"))),
            (
                "workflow_starts_ms",
                list(
                    or_null(count("Milliseconds.")),
                    "Start of each workflow, relative to the start of the job.",
                ),
            ),
            ("idle", list(reference("IdleView"), "Times in which the job waited or was paused.")),
            ("series", list(reference("SeriesPoint"), "Metrics over time.")),
            ("exchanges", list(reference("Exchange"), "Examples of failed requests.")),
            ("events", list(reference("EventRecord"), "Events of the job, in order.")),
            ("charts", any_object("Metrics over time by datacenter, for charts.")),
            ("target_metrics", reference("TargetMetrics")),
            (
                "screenshots",
                list(
                    any_object("Its `path`, and its `content` in base64."),
                    "Images that a script has saved.",
                ),
            ),
        ],
    );
    optional(result, &["target_metrics", "screenshots"])
}

fn summary() -> Named {
    let labels = json!({
        "type": "object",
        "additionalProperties": { "type": "string" },
        "description": "Labels of the job.",
    });
    let summary = named(
        "Summary",
        "Summary of a job's metrics.",
        [
            ("schema", count("Schema version.")),
            ("job", job_id()),
            ("name", text("Test name.")),
            ("labels", labels),
            ("status", one_of("Final status.", &STATUSES[..4])),
            ("cause", or_null(text("Reason, unless the job completed."))),
            (
                "cause_kind",
                or_null(text(
                    "Type of failure, if the job failed: `threshold`, `placement`, `poison`, \
                     `test`, `context`, or `lost`.",
                )),
            ),
            ("abort", one_of("The way in which the test stopped its job, if it did.", &ABORTS)),
            ("verdict", verdict()),
            ("inconclusive", text("Reason, if the verdict is inconclusive.")),
            ("not_compared", text("Reason why a comparison with a baseline could not tell.")),
            (
                "unjudged_failures",
                count("Number of failed requests that no threshold selects, if they are many."),
            ),
            ("never_ran", list(text("Name of a step."), "Steps of which no request started.")),
            ("partial", flag("Load or metrics are incomplete.")),
            ("account", list(reference("AccountView"), "Account of load, by workflow.")),
            ("gaps", list(reference("GapView"), "Interruptions of the load.")),
            ("rows", list(reference("RowsView"), "Use of the rows of unique data sources.")),
            (
                "late_requests",
                count("Number of requests that were reported too late to be counted."),
            ),
            ("duration_ms", count("Duration of the load in milliseconds.")),
            ("waited_ms", count("Time in which the job only waited for cores and prepared.")),
            ("paused_ms", count("Time in which the job was paused.")),
            ("apart", text("Which datacenter sent its share later than the others, if one did.")),
            ("totals", reference("Totals")),
            ("latency_us", reference("Latency")),
            ("service_time_us", reference("Latency")),
            ("lag_us", reference("Latency")),
            ("datacenters", list(reference("DatacenterFigures"), "Metrics by datacenter.")),
            ("steps", list(reference("StepSummary"), "Metrics by step.")),
            ("checks", list(reference("CheckSummary"), "Results of checks.")),
            (
                "metrics",
                list(reference("MetricSummary"), "All metrics, and the series of custom metrics."),
            ),
            ("thresholds", list(reference("ThresholdView"), "Results of thresholds.")),
            ("generator", reference("GeneratorView")),
            ("capacity", reference("Capacity")),
            ("ramp", reference("Ramp")),
            ("findings", list(text("Sentence."), "What changed when a step got slower or failed.")),
            ("scrape_problems", list(text("Clause."), "Why metrics of the target are missing.")),
            (
                "script_warnings",
                list(text("Warning."), "What did not work as a script may expect."),
            ),
            ("after_warmup", reference("AfterWarmup")),
            (
                "judged_metrics",
                map(
                    one_of("Its better direction.", &["lower", "higher", "same"]),
                    "Metrics that have a threshold and are not built in.",
                ),
            ),
            ("comparison", reference("Comparison")),
        ],
    );
    let summary = optional(summary, &["capacity", "ramp", "findings", "scrape_problems"]);
    let summary =
        optional(summary, &["script_warnings", "after_warmup", "judged_metrics", "comparison"]);
    optional(
        summary,
        &["abort", "inconclusive", "not_compared", "apart", "unjudged_failures", "never_ran"],
    )
}

const ABORTS: [&str; 7] = [
    "step",
    "script",
    "init_failed",
    "setup_failed",
    "setup_timed_out",
    "teardown_failed",
    "teardown_timed_out",
];

fn account_view() -> Named {
    let all = named(
        "AccountView",
        "Outcome of the planned load of a workflow: planned = done + cut + missing.",
        [
            ("workflow", text("Workflow name.")),
            ("unit", one_of("Unit of all amounts.", &["iterations", "vu_seconds"])),
            ("planned", number("Load that the test asks for.")),
            ("done", number("Iterations that ran to their end, or the time in which VUs ran.")),
            ("cut", number("Iterations that began, and were cut by a stop or a limit.")),
            ("missing", number("Load that was not sent or not reported.")),
            ("repeated", number("Load that ran, or may have run, a second time.")),
            ("causes", list(reference("MissingView"), "Missing load by cause, the largest first.")),
            ("iterations", count("Number of iterations that ended in any way.")),
            ("shape", reference("LoadShape")),
            ("has_setup", flag("VUs run a setup, whose time counts as done.")),
            (
                "limits",
                list(reference("LimitView"), "Iterations that reached a limit of Hyperscale."),
            ),
        ],
    );
    optional(all, &["shape"])
}

fn missing_view() -> Named {
    named(
        "MissingView",
        "Load that is missing for one cause.",
        [
            (
                "cause",
                json!({ "type": "string", "enum": LoadCause::ALL.as_slice(), "description": "Cause." }),
            ),
            ("amount", number("Amount, in the unit of the account.")),
            ("side", one_of("Side at fault.", &["target", "test", "generator", "cluster", "user"])),
            ("counts", flag("It counts toward `max_missing`.")),
            ("text", text("Cause in words.")),
            ("advice", text("What to do; may be empty.")),
        ],
    )
}

fn limit_view() -> Named {
    named(
        "LimitView",
        "Iterations that reached one limit of Hyperscale.",
        [
            ("limit", json!({ "type": "string", "enum": OwnLimit::ALL, "description": "Limit." })),
            ("iterations", count("Number of iterations.")),
            ("text", text("Limit in words.")),
            ("advice", text("What to do.")),
        ],
    )
}

fn datacenter_figures() -> Named {
    named(
        "DatacenterFigures",
        "Metrics of a datacenter.",
        [
            ("name", text("Datacenter name.")),
            (
                "status",
                text("`running`, the final status of the datacenter's part, or `left_out`."),
            ),
            (
                "missing",
                flag("The datacenter never reported the end of its part, or was left out."),
            ),
            (
                "reason",
                or_null(text(
                    "Reason why the datacenter was left out, although the test asked for it.",
                )),
            ),
            ("workers", count("Maximum number of workers that ran the job at the same time.")),
            ("cores", count("Number of cores of the workers.")),
            ("requests", count("Number of requests, successful or failed.")),
            ("failed", count("Number of failed requests.")),
            ("cancelled", count("Number of requests that a stop has cut.")),
            ("latency_us", reference("Latency")),
            (
                "silent_for_ms",
                or_null(count("Milliseconds since the last report, if the datacenter is silent.")),
            ),
        ],
    )
}

fn totals() -> Named {
    named(
        "Totals",
        "Total counts.",
        [
            ("requests", count("Number of requests, successful or failed.")),
            ("failed", count("Number of failed requests.")),
            (
                "failed_share",
                number(
                    "Share of failed requests among those that were not cancelled, from 0 to 1.",
                ),
            ),
            (
                "unanswered",
                count("Number of cancelled requests that were overdue. Their outcome is unknown."),
            ),
            ("redirected", count("Number of requests that followed a redirect.")),
            (
                "unsent",
                count(
                    "Number of requests that the load generator could not send; not among the others.",
                ),
            ),
            ("iterations", count("Number of finished iterations.")),
            ("iterations_cut", count("Number of iterations interrupted by a stop.")),
            (
                "iterations_idle",
                count(
                    "Number of finished iterations that sent no request although their workflow \
                     contains requests.",
                ),
            ),
            (
                "dropped",
                count(
                    "Number of dropped iterations: no VU was free, or the load generator was late.",
                ),
            ),
            (
                "dropped_late",
                count("Number of iterations dropped because the load generator was late."),
            ),
            ("retries", count("Number of retries.")),
            ("bytes_in", count("Bytes received.")),
            ("bytes_out", count("Bytes sent.")),
            ("outcomes", counts_by_name("Number of requests by outcome.")),
            ("statuses", counts_by_name("Number of responses by HTTP status code.")),
        ],
    )
}

fn latency() -> Named {
    named(
        "Latency",
        "Distribution of durations, in microseconds.",
        [
            ("count", count("Number of values.")),
            ("min", number("Minimum.")),
            ("mean", number("Mean.")),
            ("p50", number("Median.")),
            ("p90", number("90th percentile.")),
            ("p95", number("95th percentile.")),
            ("p99", number("99th percentile.")),
            ("p99_9", number("99.9th percentile.")),
            ("max", number("Maximum.")),
        ],
    )
}

fn step_summary() -> Named {
    let step = named(
        "StepSummary",
        "Metrics of a step.",
        [
            ("name", text("`workflow/step`.")),
            ("totals", reference("Totals")),
            ("latency_us", reference("Latency")),
            ("service_time_us", reference("Latency")),
            ("first_byte_us", reference("Latency")),
            ("connect_us", reference("Latency")),
            ("tls_us", reference("Latency")),
            ("metrics", list(reference("MetricSummary"), "Metrics of the requests of the step.")),
            ("tags", map(text("Value."), "Tags of the step.")),
            ("phases_us", reference("Phases")),
            ("server_timing", list(reference("ServerTiming"), "Times that the server states.")),
            ("slowest", list(reference("SlowView"), "The slowest requests.")),
        ],
    );
    optional(step, &["phases_us", "server_timing", "slowest"])
}

fn check_summary() -> Named {
    named(
        "CheckSummary",
        "Results of a check.",
        [
            ("step", text("Step, as `workflow/step`.")),
            ("name", text("Check.")),
            ("passed", count("Number of passes.")),
            ("failed", count("Number of failures.")),
        ],
    )
}

fn metric_summary() -> Named {
    let kinds = ["counter", "gauge", "rate", "distribution"];
    named(
        "MetricSummary",
        "A metric, or one of its series, with its aggregates.",
        [
            ("name", text("Metric name.")),
            ("kind", one_of("Type of the metric.", &kinds)),
            ("unit", text("Unit of the values; empty for plain numbers.")),
            ("tags", map(text("Value."), "Tags of the series; empty if all series are merged.")),
            (
                "values",
                map(
                    number("Value."),
                    "Aggregates, by the names that thresholds use, such as `p95`.",
                ),
            ),
        ],
    )
}

fn threshold_view() -> Named {
    let view = named(
        "ThresholdView",
        "Current result of a threshold.",
        [
            ("expression", text("Expression, as written in the test.")),
            (
                "is_about_load",
                flag(
                    "The load itself went wrong: `expression` is a sentence, such as `workflow main \
                     sent no requests`.",
                ),
            ),
            (
                "scope",
                text("Workflow or step that the threshold applies to; empty for the whole job."),
            ),
            ("passed", flag("The threshold passes. If not, it has failed or is not judged.")),
            ("not_judged", text("Reason, if the threshold neither passed nor failed.")),
            ("warning", text("What the threshold of a script overlooks, as it does in k6.")),
            ("value", or_null(number("Current value of the metric."))),
            ("unit", text("Unit of the value, such as `seconds`; empty for plain numbers.")),
            (
                "broken_since_ms",
                or_null(count("Time of the failure, in milliseconds since the start of the job.")),
            ),
        ],
    );
    optional(view, &["not_judged", "warning"])
}

fn rows_view() -> Named {
    named(
        "RowsView",
        "Use of the rows of a unique data source that does not repeat.",
        [
            ("source", text("Name of the data source.")),
            ("rows", count("Number of rows: `sent` + `left` + `possibly_sent`.")),
            ("sent", count("Number of rows used by iterations.")),
            ("left", count("Number of unused rows.")),
            ("possibly_sent", count("Number of rows that a lost worker may have used.")),
        ],
    )
}

fn gap_view() -> Named {
    named(
        "GapView",
        "Planned load that was not sent.",
        [
            ("workflow", text("Workflow name.")),
            ("shard", count("Index of the shard within the workflow.")),
            ("from_ms", count("Start, in milliseconds since the start of the job.")),
            ("to_ms", count("End, in milliseconds since the start of the job.")),
            ("starts", count("Number of missing iterations, for arrival rates and fixed numbers.")),
            ("vu_seconds", number("Missing VU time in seconds, for other loads.")),
            ("cause", json!({ "description": "Cause of the gap." })),
            ("text", text("Cause in words.")),
            ("worker", text("Worker that was lost; empty if none was.")),
            ("datacenter", count("Index of its datacenter in the job.")),
        ],
    )
}

fn generator_view() -> Named {
    let view = named(
        "GeneratorView",
        "Health of the load generator.",
        [
            ("limited", flag("The load generator, not the target, was the bottleneck.")),
            ("reason", or_null(text("Explanation."))),
            ("busy_share", number("Maximum utilization of a core or its quota, from 0 to 1.")),
            (
                "own_delays",
                or_null(text("Cause, if delays of the generator are in the percentiles.")),
            ),
            (
                "missed",
                text("The largest part of a load that is missing because of the generator."),
            ),
            ("delayed_share", number("Share of the time for which a core was held back.")),
            ("unmeasured", text("The figures that the system of a worker cannot give.")),
        ],
    );
    optional(view, &["missed", "unmeasured"])
}

fn series_point() -> Named {
    named(
        "SeriesPoint",
        "Metrics of one time interval.",
        [
            ("at_ms", count("Start, in milliseconds since the start of the job.")),
            ("length_ms", count("Length in milliseconds.")),
            ("vus", count("Number of active VUs.")),
            ("busiest_core", count("Utilization of the busiest core, in thousandths.")),
            ("strain", any_object("What held back the most strained core.")),
            ("figures", any_object("Counts and sparse histograms by step.")),
        ],
    )
}

fn exchange() -> Named {
    let exchange = named(
        "Exchange",
        "Failed request with its response. Secrets are masked.",
        [
            ("step", count("Index of the step in the plan.")),
            ("outcome", text("Outcome of the request.")),
            (
                "at",
                any_object(
                    "Start of the request, as `secs` and `nanos` since the start of the job.",
                ),
            ),
            ("latency", any_object("Duration, as `secs` and `nanos`.")),
            ("request", text("Request, as sent.")),
            ("answer", text("Response, as far as it was received.")),
            ("error", text("Error message.")),
            ("screenshot", text("What the browser showed, as a JPEG in base64.")),
        ],
    );
    optional(exchange, &["screenshot"])
}

fn event_record() -> Named {
    named(
        "EventRecord",
        "Event of a job.",
        [
            ("id", count("Sequence number within the job, starting at 1.")),
            ("at_ms", count("Milliseconds since the start of the job.")),
            ("kind", text("Type of the event.")),
            ("text", text("Description for people.")),
        ],
    )
}

fn live_view() -> Named {
    let mixed = |doc: &str| list(json!({ "type": "array" }), doc);
    let all = named(
        "LiveView",
        "Live view of a job.",
        [
            ("job", job_id()),
            ("name", text("Test name.")),
            ("state", reference("JobState")),
            ("elapsed_ms", count("Milliseconds since the start of the job.")),
            ("planned_ms", or_null(count("Planned duration in milliseconds, if known."))),
            ("planned_iterations", or_null(count("Planned number of iterations, if fixed."))),
            ("workflows", mixed("Workflows with their states.")),
            ("vus", count("Number of active VUs.")),
            ("vus_max", count("Maximum number of VUs.")),
            ("planned_rate", number("Current target rate, in iterations per second.")),
            ("request_rate", number("Requests that started in the last second.")),
            ("iteration_rate", number("Iterations per second, over the last second.")),
            (
                "no_data",
                flag("A running worker is silent: rates and requests in flight lack its share."),
            ),
            ("in_flight", count("Number of requests that have started and not ended.")),
            ("oldest_request_ms", count("Age of the oldest of them, in milliseconds.")),
            ("requests", count("Total number of requests.")),
            ("failed", count("Total number of failed requests.")),
            ("iterations", count("Total number of iterations.")),
            (
                "dropped",
                count(
                    "Number of dropped iterations: no VU was free, or the load generator was late.",
                ),
            ),
            ("latency_us", reference("Latency")),
            ("recent", mixed("Most recent windows: requests, failures, and p95 latency in µs.")),
            ("steps", list(reference("LiveStep"), "Metrics by step.")),
            (
                "metrics",
                list(reference("MetricSummary"), "Custom metrics, over the whole job so far."),
            ),
            ("thresholds", list(reference("ThresholdView"), "Results of thresholds.")),
            ("gaps", list(reference("GapView"), "Planned load that was not sent.")),
            ("rows", list(reference("RowsView"), "Use of the rows of unique data sources.")),
            ("datacenters", list(reference("DatacenterFigures"), "Metrics by datacenter.")),
            (
                "lag_p99_us",
                number("99th percentile of the delay of iteration starts, in microseconds."),
            ),
            (
                "busy_share",
                number("Utilization of the busiest core over the last second, from 0 to 1."),
            ),
            ("examples", list(reference("ExampleView"), "Examples of failed requests.")),
            (
                "generator_limited",
                flag("The load generator was recently at its limit for at least a second."),
            ),
            ("paused", flag("The load is paused.")),
            ("idle", list(reference("IdleView"), "Times in which the job waited or was paused.")),
            (
                "warmup_ms",
                list(count("Time of the job."), "Start and end of the warm-up, once it has begun."),
            ),
            ("scales", list(reference("ScaleView"), "Current scale of each workflow.")),
        ],
    );
    optional(all, &["warmup_ms"])
}

fn idle_view() -> Named {
    named(
        "IdleView",
        "A part of the job's time in which the test's time stood.",
        [
            ("from_ms", count("Its beginning.")),
            ("to_ms", count("Its end, or the present.")),
            (
                "cause",
                one_of("Waiting includes the preparation of a workflow.", &["waiting", "paused"]),
            ),
        ],
    )
}

fn scale_view() -> Named {
    let amount = count(
        "Number of VUs, or percentage of the planned arrival rate; null if the load cannot be \
         scaled.",
    );
    named(
        "ScaleView",
        "Current scale of a workflow.",
        [
            ("workflow", text("Workflow name.")),
            ("amount", or_null(amount)),
            ("most", count("Maximum of `amount`.")),
            ("is_users", flag("`amount` and `most` are numbers of VUs, not percentages.")),
        ],
    )
}

fn live_step() -> Named {
    named(
        "LiveStep",
        "Live metrics of a step.",
        [
            ("name", text("`workflow/step`.")),
            ("requests", count("Total number of requests.")),
            ("failed", count("Total number of failed requests.")),
            ("rate", number("Requests per second, over the last second.")),
            ("latency_us", reference("Latency")),
            ("failures", list(json!({ "type": "array" }), "Number of failed requests by outcome.")),
        ],
    )
}

fn chart_plan() -> Named {
    let mixed = |doc: &str| list(json!({}), doc);
    named(
        "ChartPlan",
        "Planned load of a job, for charts.",
        [
            ("job", job_id()),
            ("name", text("Test name.")),
            ("started", or_null(wall_time("Start of the job"))),
            ("planned_ms", count("Planned duration in milliseconds; 0 if it is not fixed.")),
            ("load", one_of("Unit of the load.", &["requests", "starts", "users"])),
            ("stages", mixed("Stages of the largest load: start, end, and description.")),
            ("workflows", mixed("Workflows with the points of their load: time and value.")),
            ("steps", mixed("Steps, with the number of requests per iteration.")),
            ("datacenters", mixed("Datacenters, with their shares of the load.")),
            ("outcomes", list(text("Outcome."), "Outcomes that count as failures.")),
            ("vus_max", count("Maximum number of VUs.")),
            ("thresholds", mixed("Thresholds with their limits.")),
            ("labels", map(text("Value."), "Labels of the job.")),
            ("seed", count("Seed for random values.")),
            ("file", or_null(text("Test file."))),
        ],
    )
}

fn chart_window() -> Named {
    let window = named(
        "ChartWindow",
        "Metrics of a time range, for charts.",
        [
            ("at_ms", count("Start, in milliseconds since the start of the job.")),
            ("length_ms", count("Length in milliseconds.")),
            ("load", number("Planned load, in the unit of the plan.")),
            (
                "datacenters",
                list(json!({}), "VUs, busiest core, and lag of each datacenter; null if unknown."),
            ),
            (
                "cells",
                list(
                    any_object("Requests of a step in a datacenter."),
                    "Metrics by step and datacenter. `latency` contains buckets, each followed by \
                     its count: 16 for each power of two, starting at 256 ns.",
                ),
            ),
            (
                "metrics",
                list(json!({}), "Series of custom metrics with their values, if requested."),
            ),
        ],
    );
    optional(window, &["metrics"])
}

fn example_view() -> Named {
    named(
        "ExampleView",
        "Example of a failed request, in short.",
        [
            ("step", text("`workflow/step`.")),
            ("outcome", text("Outcome of the request.")),
            ("at_ms", count("Start of the request, in milliseconds since the start of the job.")),
            ("error", text("Error message.")),
        ],
    )
}

const OUTCOMES: [&str; 5] = ["passed", "failed", "finished", "stopped", "inconclusive"];

fn run() -> Named {
    named(
        "Run",
        "Finished run of a test.",
        [
            ("job", job_id()),
            ("name", text("Test name.")),
            ("outcome", one_of("How it ended; `finished` if it has no thresholds.", &OUTCOMES)),
            ("cause", or_null(text("Reason, if it did not complete."))),
            ("client", text("Client that submitted it.")),
            ("started", or_null(wall_time("Start of the load"))),
            ("ended", wall_time("End of the run")),
            ("duration_ms", count("Duration in milliseconds.")),
            ("requests", count("Number of requests.")),
            ("failed", count("Number of failed requests.")),
            ("p95_ms", or_null(number("95th percentile of latency, in milliseconds."))),
            ("partial", flag("Load or metrics are incomplete.")),
            ("limited", flag("The load generator was the bottleneck.")),
            ("labels", map(text("Value."), "Labels of the job.")),
            ("is_baseline", flag("Other runs of this test are compared with it.")),
            (
                "change",
                or_null(number("Relative difference of its p95 from that of the baseline.")),
            ),
            ("noise", or_null(number("Relative difference that is usual between equal runs."))),
        ],
    )
}

fn history_page() -> Named {
    named(
        "HistoryPage",
        "Finished runs.",
        [
            ("runs", list(reference("Run"), "Runs, the newest first.")),
            ("has_more", flag("There are older runs.")),
            ("counts", counts_by_name("Number of all runs by outcome.")),
            ("tests", list(any_object("Name and outcomes."), "Tests that ran last.")),
        ],
    )
}

fn comparison() -> Named {
    let (name, schema) = named(
        "Comparison",
        "What changed between two runs.",
        [
            ("before", job_id()),
            ("after", job_id()),
            ("headline", text("Result in a sentence.")),
            ("is_worse", flag("Something got worse.")),
            ("inconclusive", or_null(text("Reason, if the comparison cannot tell."))),
            ("tolerance", number("Share by which a latency may grow.")),
            ("conditions", list(text("Difference."), "What else differs between the runs.")),
            ("changes", list(reference("Change"), "All metrics, the largest real change first.")),
            ("mismatches", list(reference("Mismatch"), "What only one of the runs did.")),
        ],
    );
    let (name, schema) = optional((name, schema), &["mismatches"]);
    (name, or_null(schema))
}

fn change() -> Named {
    named(
        "Change",
        "Change of a metric.",
        [
            ("name", text("Metric, such as `p95 of shop/pay`.")),
            ("unit", text("Unit of the values.")),
            ("before", number("Value in the first run.")),
            ("after", number("Value in the second run.")),
            ("noise", number("Relative change that is usual between equal runs.")),
            ("is_real", flag("It changed by more than that.")),
            ("is_worse", flag("The second value is worse.")),
            ("is_uncertain", flag("Noise or too few requests could hide a change.")),
            ("is_suspect", flag("It is uncertain, but got worse by more than is usual.")),
        ],
    )
}

fn note() -> Named {
    let all = [
        ("at_ms", count("Time of the job that it is about, in milliseconds.")),
        ("text", text("Note, at most 500 characters.")),
    ];
    strict(optional(named("Note", "Note about a run.", all), &["at_ms"]))
}
