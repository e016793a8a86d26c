//! The keys of `run`, which apply to the whole job.

use hyperscale_protocol::spec::Kind::{Bool, Choice, Count, Duration, Instant, Map, OneOf, Share};
use hyperscale_protocol::spec::{Section, key, sub};

use super::kinds::TEXTS;

pub(super) static RUN: Section = Section {
    name: "run",
    heading: "Run",
    anchor: "run",
    doc: "Use `run` to set options for the whole job, which is one run of the test.",
    required: &[],
    keys: &[
        key(
            "datacenters",
            OneOf(&[Choice(&["all"]), Count, TEXTS]),
            "1",
            "Selects the datacenters that generate the load. Give a list of names, a number of datacenters, or `all`",
        ),
        key(
            "split",
            OneOf(&[Choice(&["weighted", "even"]), Map(&Share)]),
            "weighted",
            "Divides the load among the datacenters. With `weighted`, the load is divided by their free cores, and with `even` it is divided equally. You can also give percentages that add up to 100%",
        ),
        key(
            "each",
            Bool,
            "false",
            "Runs the whole load in each datacenter, instead of dividing the load",
        ),
        key(
            "deadline",
            Duration,
            "1h, or longer if the loads take longer",
            "Limits how long the whole job can take",
        ),
        key(
            "priority",
            Choice(&["critical", "high", "normal", "low"]),
            "normal",
            "Sets the priority of this job among the jobs that are waiting to start",
        ),
        key(
            "best_effort",
            sub("best_effort"),
            "",
            "Lets the job finish without the datacenters that do not respond",
        ),
        key(
            "max_missing",
            Share,
            "1%",
            "Limits how much of a workflow's planned load can go unsent. If more load is missing and no threshold has failed, the test is inconclusive and exits with 115",
        ),
        key(
            "max_latency",
            Duration,
            "",
            "Limits the network latency to the datacenters that run the job",
        ),
        key(
            "seed",
            Count,
            "",
            "Makes random values repeatable. Without a seed, they differ in each run",
        ),
        key("start_at", Instant, "", "Schedules the job to start at this time"),
    ],
};

pub(super) static BEST_EFFORT: Section = Section {
    name: "best_effort",
    heading: "Best effort",
    anchor: "best-effort",
    doc: "Use `run.best_effort` to get a result even if some datacenters stop responding.",
    required: &["min_datacenters", "deadline"],
    keys: &[
        key("min_datacenters", Count, "", "Sets how many datacenters must report their results"),
        key(
            "deadline",
            Duration,
            "",
            "Limits how long the job waits for a datacenter that has stopped responding. A datacenter that responds is never given up, however slow it is",
        ),
    ],
};
