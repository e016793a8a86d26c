//! The keys of a workflow's `load`, and the executors that accept them.

use hyperscale_protocol::spec::Kind::{Choice, Count, Duration, List, OneOf, Rate, Text};
use hyperscale_protocol::spec::{Section, key, sub};

/// A type of load, such as a constant number of VUs.
#[derive(Debug)]
pub(crate) struct Executor {
    pub(crate) name: &'static str,
    /// The keys of [`LOAD`] that the executor accepts, including the required ones.
    pub(crate) keys: &'static [&'static str],
    pub(crate) required: &'static [&'static str],
    pub(crate) doc: &'static str,
}

pub(crate) static EXECUTORS: [Executor; 9] = [
    Executor {
        name: "constant-vus",
        keys: &["vus", "duration"],
        required: &["vus", "duration"],
        doc: "A fixed number of VUs run as many iterations as possible",
    },
    Executor {
        name: "ramping-vus",
        keys: &["start_vus", "stages", "graceful_ramp_down"],
        required: &["stages"],
        doc: "The number of VUs ramps up or down in stages",
    },
    Executor {
        name: "per-vu-iterations",
        keys: &["vus", "iterations", "max_duration"],
        required: &["vus", "iterations"],
        doc: "Each VU runs a fixed number of iterations",
    },
    Executor {
        name: "shared-iterations",
        keys: &["vus", "total", "max_duration"],
        required: &["vus", "total"],
        doc: "The VUs of all workers share a fixed total number of iterations",
    },
    Executor {
        name: "constant-arrival-rate",
        keys: &["rate", "duration", "max_vus", "distribution"],
        required: &["rate", "duration"],
        doc: "Iterations start at a fixed rate, regardless of response times",
    },
    Executor {
        name: "ramping-arrival-rate",
        keys: &["start_rate", "stages", "max_vus", "distribution"],
        required: &["stages"],
        doc: "Iterations start at a rate that ramps in stages, regardless of response times",
    },
    Executor {
        name: "replay",
        keys: &["replay", "at", "unit", "session", "speed", "max_vus"],
        required: &["replay"],
        doc: "Iterations start at [the times in a file](#replay), regardless of response times",
    },
    Executor {
        name: "externally-controlled",
        keys: &["vus", "max_vus", "duration"],
        required: &["max_vus", "duration"],
        doc: "You set the number of VUs while the test runs, with a command or through the API",
    },
    Executor {
        name: "once",
        keys: &["max_duration"],
        required: &[],
        doc: "A single iteration runs, in one of the job's datacenters",
    },
];

/// The names in [`EXECUTORS`], as the choices of the `executor` key.
pub(super) const EXECUTOR_NAMES: &[&str] = &[
    "constant-vus",
    "ramping-vus",
    "per-vu-iterations",
    "shared-iterations",
    "constant-arrival-rate",
    "ramping-arrival-rate",
    "replay",
    "externally-controlled",
    "once",
];

pub(crate) static LOAD: Section = Section {
    name: "load",
    heading: "Load",
    anchor: "load",
    doc: "The `load` of a workflow sets how many VUs run, or how often iterations start.",
    required: &[],
    keys: &[
        key(
            "executor",
            Choice(EXECUTOR_NAMES),
            "from the other keys",
            "Selects the type of load. You can omit this key if the other keys determine the type",
        ),
        key("vus", Count, "", "Sets the number of virtual users (VUs)"),
        key("duration", Duration, "", "Sets how long the load runs"),
        key("start_vus", Count, "0", "Sets the number of VUs at the start of the first stage"),
        key(
            "stages",
            List(&sub("stage")),
            "",
            "Lists the stages in which the load ramps up or down",
        ),
        key(
            "graceful_ramp_down",
            Duration,
            "30s",
            "Gives a VU this much time to finish its iteration when the number of VUs decreases",
        ),
        key(
            "iterations",
            Count,
            "",
            "Sets how many iterations each VU runs. To share a number of iterations among all VUs, use `total`",
        ),
        key("total", Count, "", "Sets how many iterations all VUs run together"),
        key(
            "max_duration",
            Duration,
            "10m",
            "Ends the load after this time, even if some iterations have not run yet",
        ),
        key(
            "rate",
            Rate,
            "",
            "Sets the arrival rate, which is the number of iterations that start per second, minute, or hour",
        ),
        key("start_rate", Rate, "0/s", "Sets the arrival rate at the start of the first stage"),
        key(
            "max_vus",
            Count,
            "peak rate × longest timeout, from 10 to 10000, plus peak rate × pauses",
            "Limits the number of VUs that run at the same time",
        ),
        key(
            "distribution",
            Choice(&["even", "poisson"]),
            "even",
            "Decides how iterations are spaced. With `even`, they start at regular intervals. With `poisson`, they start at random times, like independent visitors",
        ),
        key(
            "replay",
            Text,
            "",
            "Names the data source to [replay](load.md#replay). Each row starts one iteration",
        ),
        key("at", Text, "`time`", "Names the field that contains the time of each replayed row"),
        key(
            "unit",
            Choice(&["s", "ms", "us", "ns"]),
            "",
            "Sets the unit of replayed times that are plain numbers. The unit of Unix timestamps is detected automatically",
        ),
        key(
            "session",
            Text,
            "",
            "Names the field that groups replayed rows into sessions, such as a user ID",
        ),
        key(
            "speed",
            Text,
            "1",
            "Speeds up a replay by this factor. With `10`, the replay takes a tenth of the recorded time",
        ),
    ],
};

pub(super) static STAGE: Section = Section {
    name: "stage",
    heading: "Stages",
    anchor: "stages",
    doc: "Use `stages` to ramp the number of VUs or the arrival rate up and down.",
    required: &[],
    keys: &[
        key(
            "to",
            OneOf(&[Count, Rate]),
            "",
            "Sets the number of VUs or the arrival rate to reach by the end of the stage",
        ),
        key(
            "over",
            Duration,
            "",
            "Sets how long the ramp takes. With `0s`, the load changes immediately",
        ),
        key("hold", Duration, "", "Keeps the current load for this time"),
    ],
};

/// A topic of the reference. The keys of a replay are in [`LOAD`].
pub(super) static REPLAY: Section = Section {
    name: "replay",
    heading: "Replay",
    anchor: "replay",
    doc: "A replay reproduces the timing of recorded traffic, such as an access log. Each row of a data source starts one iteration at the row's time.",
    required: &[],
    keys: &[],
};
