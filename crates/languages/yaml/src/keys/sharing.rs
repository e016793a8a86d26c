//! The keys of includes, environments, and blocks, which let tests reuse their parts.

use hyperscale_protocol::spec::Kind::{File, Json, Map, OneOf};
use hyperscale_protocol::spec::{Section, key};

use super::kinds::{STEPS, TEXTS};

pub(crate) static INCLUDE: Section = Section {
    name: "include",
    heading: "Include",
    anchor: "include",
    doc: "Use `include` to share blocks, data sources, and settings between tests.",
    required: &["file"],
    keys: &[
        key(
            "file",
            File,
            "",
            "Names the file to include. The file does not need to have `workflows`",
        ),
        key(
            "with",
            Map(&Json),
            "",
            "Sets `vars` of the included file. All files of a test share the same `vars`",
        ),
    ],
};

/// A topic of the reference. An environment has no keys of its own.
pub(super) static ENVIRONMENTS: Section = Section {
    name: "environments",
    heading: "Environments",
    anchor: "environments",
    doc: "Use `environments` to run one test against several systems, such as your laptop and staging.",
    required: &[],
    keys: &[],
};

pub(super) static BLOCK: Section = Section {
    name: "block",
    heading: "Blocks",
    anchor: "blocks",
    doc: "A block is a reusable list of steps. You define it under `blocks`, and run it with a `use` step.",
    required: &["steps"],
    keys: &[
        key(
            "params",
            OneOf(&[TEXTS, Map(&Json)]),
            "",
            "Declares the parameters, as a list of names or as a mapping from names to defaults. A parameter without a default is required",
        ),
        key("steps", STEPS, "", "Lists the steps of the block"),
    ],
};
