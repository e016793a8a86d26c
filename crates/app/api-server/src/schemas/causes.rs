//! JSON Schemas of the results about the target's capacity and the causes of its latency.

use serde_json::{Value, json};

use super::{
    Named, count, flag, job_id, list, map, named, number, one_of, optional, or_null, reference,
    text,
};

pub(super) fn schemas() -> Vec<Named> {
    vec![
        capacity(),
        trial(),
        ramp(),
        phases(),
        server_timing(),
        slow_view(),
        target_metrics(),
        excess(),
        after_warmup(),
        load_shape(),
        mismatch(),
    ]
}

fn capacity() -> Named {
    let ends = [
        "found",
        "max_rate",
        "generator",
        "never_holds",
        "not_recovered",
        "disturbed",
        "time_limit",
        "stopped",
    ];
    let all = named(
        "Capacity",
        "Answer of a search for capacity, in iterations per second.",
        [
            (
                "holds",
                or_null(number(
                    "Rate that the target holds: a margin below the highest that passed.",
                )),
            ),
            ("fails", or_null(number("Lowest rate above it that failed."))),
            ("ended", or_null(one_of("Why the search ended; null in its earlier trials.", &ends))),
            ("text", text("The answer in a sentence.")),
            ("broke", list(text("Sentence."), "What broke at the rate that fails.")),
            ("failing_job", job_id()),
            ("trials", list(reference("Trial"), "All trials, in order.")),
        ],
    );
    optional(all, &["broke", "failing_job"])
}

fn trial() -> Named {
    let outcomes = ["holds", "fails", "generator", "disturbed", "unsettled"];
    let all = named(
        "Trial",
        "Trial of a search for capacity.",
        [
            ("job", job_id()),
            ("kind", one_of("Its purpose.", &["short", "long", "recovery"])),
            ("rate", number("Iterations per second.")),
            ("warm_up_s", number("Seconds that do not count.")),
            ("measured_s", number("Seconds that count, unless the trial was ended early.")),
            (
                "outcome",
                one_of("What it says about its rate; only the first two count.", &outcomes),
            ),
            ("reason", text("Reason; empty if the rate holds.")),
            ("requests", count("Number of requests after the warm-up.")),
            ("failed", count("Number of those that failed.")),
            ("p50_us", number("Their median latency.")),
            ("p95_us", number("Its 95th percentile.")),
            ("p99_us", number("Its 99th percentile.")),
            ("took_s", number("Seconds that its job took.")),
            ("broke", list(text("Sentence."), "What broke, if it failed.")),
            ("excess", reference("Excess")),
            ("settles_s", number("Seconds after which its load was steady.")),
        ],
    );
    optional(all, &["took_s", "broke", "excess"])
}

fn ramp() -> Named {
    named(
        "Ramp",
        "How far the thresholds held while the load rose.",
        [
            ("unit", one_of("Unit of the loads.", &["iterations_per_second", "vus"])),
            ("holds", or_null(number("Highest load at which they held."))),
            ("fails", or_null(number("Load from which they failed."))),
            ("text", text("The same in a sentence.")),
        ],
    )
}

fn phases() -> Named {
    named(
        "Phases",
        "Parts of a latency in microseconds. They add up to it.",
        [
            ("delay", number("Lag, and earlier tries.")),
            ("connect", number("Opening a connection, or failing to.")),
            ("tls", number("TLS handshake.")),
            ("wait", number("Sending, and waiting for the first byte of the last response.")),
            ("receive", number("Reading the rest.")),
        ],
    )
}

fn server_timing() -> Named {
    named(
        "ServerTiming",
        "Part of the header `Server-Timing`.",
        [
            ("name", text("Its name.")),
            ("mean_us", number("Mean over all responses of the step.")),
            ("max_us", number("Maximum.")),
        ],
    )
}

fn slow_view() -> Named {
    let pair: Value = json!({ "type": "array", "description": "Name and microseconds." });
    let all = named(
        "SlowView",
        "One of the slowest requests of a step.",
        [
            ("at_ms", count("Planned start, relative to the start of the job.")),
            ("latency_us", number("Its latency.")),
            ("phases_us", reference("Phases")),
            ("outcome", text("Its outcome.")),
            ("status", or_null(count("Status of its response."))),
            ("request", text("Method and URL without the query; empty for other protocols.")),
            ("trace_id", or_null(text("ID of its trace."))),
            ("trace_link", or_null(text("Address of that trace."))),
            (
                "largest_part",
                text("Largest part of `Server-Timing` that does not merely enclose others."),
            ),
            ("server_timing_us", list(pair, "Parts of its `Server-Timing`.")),
        ],
    );
    optional(all, &["largest_part"])
}

fn target_metrics() -> Named {
    let values = list(or_null(number("Mean in a step.")), "Values from the start of the job.");
    named(
        "TargetMetrics",
        "Metrics that were scraped from the target.",
        [
            ("step_ms", count("Time from one value to the next.")),
            ("series", map(values, "Series by name.")),
        ],
    )
}

fn excess() -> Named {
    named(
        "Excess",
        "Overload in a trial that failed.",
        [
            ("climb", number("Seconds by which the latency of a step climbed in each second.")),
            ("failures", number("Requests that failed in each second of its last third.")),
            ("step_rate", number("Requests per second of the step that broke.")),
            ("is_irregular", flag("Whether these came at random, as behind a condition.")),
        ],
    )
}

fn after_warmup() -> Named {
    named(
        "AfterWarmup",
        "Metrics of all that was due after the warm-up.",
        [
            ("warmup_ms", count("Length of the warm-up.")),
            ("during_ms", list(count("Time of the job."), "Its start and its end.")),
            ("totals", reference("Totals")),
            ("steps", list(reference("StepSummary"), "Steps that had requests after it.")),
            ("checks", list(reference("CheckSummary"), "Checks that were evaluated after it.")),
            ("metrics", list(reference("MetricSummary"), "As in the summary.")),
        ],
    )
}

fn load_shape() -> Named {
    named(
        "LoadShape",
        "Height and length of a planned load.",
        [
            ("peak", number("Highest arrival rate, or else the most VUs.")),
            ("is_rate", flag("`peak` is a rate.")),
            ("duration_ms", or_null(count("Null for a fixed number of iterations."))),
        ],
    )
}

fn mismatch() -> Named {
    named(
        "Mismatch",
        "Something that only one of two runs did.",
        [
            ("kind", one_of("What differs.", &["steps", "load"])),
            ("text", text("The difference.")),
            ("is_accepted", flag("`--accept` names its kind.")),
        ],
    )
}
