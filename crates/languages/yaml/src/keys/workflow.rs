//! The keys of a workflow, and of its dependencies on other workflows.

use hyperscale_protocol::spec::Kind::{Choice, Count, Duration, Map, OneOf, Text};
use hyperscale_protocol::spec::{Section, key, sub};

use super::kinds::{ON_ERROR, RATE_OR_RATES, STEPS, TAGS, TEXTS};

pub(super) static WORKFLOW: Section = Section {
    name: "workflow",
    heading: "Workflows",
    anchor: "workflows",
    doc: "A workflow is a list of steps with a load, like a scenario in k6. Virtual users (VUs) run the steps repeatedly, and each pass is an iteration.",
    required: &["load", "steps"],
    keys: &[
        key(
            "load",
            OneOf(&[sub("load"), Choice(&["once"])]),
            "",
            "Sets the number of VUs or the arrival rate, and how long the workflow runs",
        ),
        key("steps", STEPS, "", "Lists the steps of one iteration"),
        key("tags", Map(&Text), "", TAGS),
        key(
            "after",
            OneOf(&[Text, TEXTS, sub("after")]),
            "",
            "Names the workflows that must succeed, in all datacenters, before this workflow starts",
        ),
        key(
            "publish",
            OneOf(&[Text, TEXTS, Map(&OneOf(&[Text, sub("publish")]))]),
            "",
            "Passes variables to the workflows that run after this workflow, which read them as `${workflow.name}`. By default, the values come from the last finished iteration",
        ),
        key(
            "start_after",
            Duration,
            "0s",
            "Delays the start of the workflow. Time in which the job is paused or is waiting to start its load does not count",
        ),
        key(
            "graceful_stop",
            Duration,
            "30s",
            "Gives running iterations this much time to finish when the load ends. Iterations that take longer are interrupted and counted. If the test is stopped early, the workers' `--stop-limit` (30s) also applies",
        ),
        key(
            "cores",
            OneOf(&[Choice(&["auto"]), Count]),
            "auto",
            "Requests this number of CPU cores in each datacenter. The workflow gets fewer cores if not enough are free. With `auto`, a cluster assigns as many cores as the load needs",
        ),
        key(
            "ceiling",
            Text,
            "100%",
            "Sets how far you can scale the workflow up while it runs, as a percentage of the planned load",
        ),
        key(
            "bandwidth",
            RATE_OR_RATES,
            "`defaults.net.bandwidth`",
            "Limits the bandwidth of each VU in this workflow. Write `unlimited` to remove a limit that `defaults` sets",
        ),
        key(
            "on_error",
            ON_ERROR,
            "continue",
            "Decides what happens after a request fails. The VU can continue with the next step, end its iteration, stop running, or abort the test",
        ),
        key(
            "each_vu",
            sub("each_vu"),
            "",
            "Runs steps once for each VU, before and after its iterations",
        ),
        key(
            "finally",
            STEPS,
            "",
            "Runs cleanup steps after an iteration fails or is interrupted. The cleanup must finish within `graceful_stop`. If the test is stopped, the iteration and its cleanup have at most 30s together",
        ),
    ],
};

pub(super) static AFTER: Section = Section {
    name: "after",
    heading: "After",
    anchor: "after",
    doc: "Use `after` to start a workflow only when other workflows have ended.",
    required: &["any"],
    keys: &[key(
        "any",
        TEXTS,
        "",
        "Names the workflows that must end first. This workflow starts even if they fail or are cancelled",
    )],
};

pub(super) static PUBLISH: Section = Section {
    name: "publish",
    heading: "Publish",
    anchor: "publish",
    doc: "Use `publish` to pass values from one workflow to the workflows that run after it.",
    required: &["collect"],
    keys: &[
        key("collect", Text, "", "Names the variable whose values are collected into a list"),
        key(
            "limit",
            Count,
            "1000",
            "Limits the length of the list. The summary shows a warning if there were more values",
        ),
    ],
};
