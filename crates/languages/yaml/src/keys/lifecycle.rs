//! The keys of the setup and teardown of a test, and of each VU.

use hyperscale_protocol::spec::Kind::{Duration, Map, Text};
use hyperscale_protocol::spec::{Section, key};

use super::kinds::{STEPS, TAGS};

pub(crate) static LIFECYCLE: Section = Section {
    name: "lifecycle",
    heading: "Setup and teardown",
    anchor: "setup-and-teardown",
    doc: "The top-level `setup` runs once before the load, and `teardown` runs once after the load, regardless of the number of workers.",
    required: &["steps"],
    keys: &[
        key("steps", STEPS, "", "Lists the steps to run once. If the list is empty, nothing runs"),
        key(
            "max_duration",
            Duration,
            "10m",
            "Limits how long the steps can take. Steps that are still running 30s after this time are interrupted",
        ),
        key("tags", Map(&Text), "", TAGS),
    ],
};

pub(super) static EACH_VU: Section = Section {
    name: "each_vu",
    heading: "Each VU",
    anchor: "each-vu",
    doc: "Use `each_vu` for steps that each VU runs only once, such as logging in and logging out.",
    required: &[],
    keys: &[
        key("setup", STEPS, "", "Lists the steps to run before the VU's first iteration"),
        key("teardown", STEPS, "", "Lists the steps to run after the VU's last iteration"),
    ],
};
