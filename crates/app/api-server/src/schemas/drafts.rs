//! JSON Schemas of the tests that the web page edits, checks, and submits.

use serde_json::json;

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
    let name = "Path of the test, such as `shop.yaml` or `tests/load.js`. Its ending tells k6 \
                scripts from test files; without it, the text does.";
    let files = "Data files and modules, by paths from the same folder as `name`. The test can \
                 read no others.";
    let all = [
        ("text", text("Test file or k6 script.")),
        ("name", text(name)),
        ("files", map(text("Content in Base64."), files)),
        ("variables", map(text("Value."), "Values of the variables that it declares.")),
        ("like_k6", flag("Gives a script the behavior of k6 where that of Hyperscale differs.")),
        ("key", text("Idempotency key, needed to submit it.")),
    ];
    let draft = named("Draft", "Test file or k6 script as text, with its files.", all);
    strict(optional(draft, &["name", "files", "variables", "like_k6", "key"]))
}

fn checked() -> Named {
    named(
        "Checked",
        "What is known of a test file without running it.",
        [
            ("problems", list(reference("Mistake"), "Errors and warnings.")),
            ("variables", list(text("Name."), "Variables that it declares.")),
            ("plan", json!({ "anyOf": [reference("ChartPlan"), { "type": "null" }] })),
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
