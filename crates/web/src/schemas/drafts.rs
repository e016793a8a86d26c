//! JSON Schemas of the tests that the web page edits, checks, and submits.

use super::{
    Named, count, flag, list, map, named, number, optional, or_null, reference, strict, text,
};

pub(super) fn schemas() -> Vec<Named> {
    vec![known_test(), draft(), checked(), mistake(), needed()]
}

fn known_test() -> Named {
    named(
        "KnownTest",
        "Test file to start from.",
        [
            ("name", text("Name.")),
            ("about", or_null(text("What it shows; null for tests that ran before."))),
            ("text", text("Test file.")),
        ],
    )
}

fn draft() -> Named {
    let all = [
        ("text", text("Test file.")),
        ("variables", map(text("Value."), "Values of the variables that it declares.")),
        ("key", text("Idempotency key, needed to submit it.")),
    ];
    strict(optional(named("Draft", "Test file as text.", all), &["variables", "key"]))
}

fn checked() -> Named {
    named(
        "Checked",
        "What is known of a test file without running it.",
        [
            ("problems", list(reference("Mistake"), "Errors and warnings.")),
            ("variables", list(text("Name."), "Variables that it declares.")),
            ("plan", serde_json::json!({ "anyOf": [reference("ChartPlan"), { "type": "null" }] })),
            ("requests", count("Planned number of requests.")),
            ("is_exact", flag("That number does not depend on the target.")),
            ("datacenters", list(reference("Needed"), "Where it would run.")),
        ],
    )
}

fn mistake() -> Named {
    named(
        "Mistake",
        "Mistake in a test file.",
        [
            ("text", text("What is wrong.")),
            ("notes", list(text("Note."), "What to do.")),
            ("is_error", flag("The test cannot run.")),
            ("line", or_null(count("Line, starting at 1."))),
            ("column", count("Column, starting at 1.")),
            ("width", count("Number of characters.")),
            ("fix", or_null(text("Probably meant instead."))),
        ],
    )
}

fn needed() -> Named {
    named(
        "Needed",
        "What a test needs of a datacenter.",
        [
            ("name", text("Datacenter name.")),
            ("share", number("Share of the load, from 0 to 1.")),
            ("cores", count("Estimated number of cores.")),
            ("free_cores", count("Number of free cores.")),
        ],
    )
}
