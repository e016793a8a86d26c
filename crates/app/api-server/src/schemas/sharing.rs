//! JSON Schemas of the health and load of nodes, and of the demand on datacenters.

use serde_json::Value;

use super::{Named, count, flag, job_id, list, named, one_of, or_null, reference};

pub(super) fn schemas() -> Vec<Named> {
    let signals = [
        ("alive", flag("A message of the node has arrived lately.")),
        ("ready", flag("It takes new work.")),
        ("progress", flag("All of its work advances.")),
    ];
    let seat = [
        (
            "seat",
            count("Numbers the worker's sets of cores; jobs that share a core have the same."),
        ),
        ("job", job_id()),
        ("cores", count("Number of cores.")),
        ("busy", count("How busy the busiest of them is, in percent.")),
    ];
    let lacks = "What it lacks: free cores, enough workers, or room within its token's limit.";
    let waiting = [
        ("job", job_id()),
        ("cores", count("Cores that it needs to start.")),
        ("wait_ms", or_null(count("Estimated milliseconds until it gets them."))),
        ("lacks", one_of(lacks, &["cores", "workers", "allowance"])),
        ("behind", or_null(job_id())),
    ];
    vec![
        named("Signals", "Health of a node.", signals),
        named("SeatLoad", "Cores that a job has on a worker.", seat),
        named(
            "WaitingJob",
            "Job that waits for cores; `behind` is the job that it waits for.",
            waiting,
        ),
    ]
}

/// Adds the properties that all views of a datacenter share.
pub(super) fn with_demand(named: Named) -> Named {
    let waiting = "The first 100 jobs that wait for cores, in the order in which they are served.";
    with(
        named,
        [
            ("rtt_ms", or_null(count("Round-trip time from the gate, in milliseconds."))),
            ("cores_wanted", count("Cores that running and waiting jobs need together.")),
            ("workers_wanted", count("The most workers that one of these jobs asks for, or 0.")),
            ("workers_lost", count("Workers that went away without draining; not in `workers`.")),
            ("waiting", list(reference("WaitingJob"), waiting)),
        ],
    )
}

/// Adds a node's health and load.
pub(super) fn with_load(named: Named) -> Named {
    with(
        named,
        [
            ("signals", reference("Signals")),
            (
                "lost",
                flag("It is a worker that went away without draining; its state is `silent`."),
            ),
            ("silent_ms", count("Milliseconds since the last message of a worker.")),
            ("seats", list(reference("SeatLoad"), "Cores that jobs have on it.")),
            ("vus", count("VUs that are within an iteration.")),
            ("lag_us", or_null(count("99th percentile of how late starts are, in microseconds."))),
            ("leaves_in_ms", or_null(count("Most milliseconds that a draining worker takes."))),
            (
                "moved_within_ms",
                or_null(count("Milliseconds until others sent the load of a lost worker.")),
            ),
        ],
    )
}

fn with<const N: usize>((name, mut schema): Named, more: [(&str, Value); N]) -> Named {
    for (key, property) in more {
        schema["properties"][key] = property;
        if let Some(required) = schema["required"].as_array_mut() {
            required.push(key.into());
        }
    }
    (name, schema)
}
