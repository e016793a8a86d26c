//! The frames that a Python process sends to its core.

use crate::Target;

// The module needs nothing of its crate, which would add the whole engine to this build.
#[expect(dead_code, reason = "only its reader is used")]
#[path = "../../../crates/languages/locust-runtime/src/frames.rs"]
mod frames;

pub(crate) const FRAMES: Target = Target { name: "python", run, seeds };

fn run(mut input: &[u8]) -> bool {
    while let Some((size, _, Some(_))) = frames::read(input) {
        assert!(frames::read(&input[..size - 1]).is_none(), "an incomplete frame was read");
        input = &input[size..];
    }
    input.is_empty()
}

fn seeds() -> Vec<Vec<u8>> {
    (0..17).map(|kind| [&frames::length(60)[..], &[kind], &[0; 4 + 60]].concat()).collect()
}
