//! The keys by which tests share their parts.

use hyperscale_protocol::spec::Kind::{File, Json, Map, OneOf};
use hyperscale_protocol::spec::{Section, key};

use super::{STEPS, TEXTS};

pub(crate) static INCLUDE: Section = Section {
    name: "include",
    heading: "Include",
    anchor: "include",
    doc: "`include: shared/login.yaml` adds the keys of that file to the test, except for its `name` and `description`. `include: { file: shared/login.yaml, with: { realm: staff } }` also sets its `vars`. See [Share parts between tests](guides/sharing.md).\n\n- **Precedence.** A file's values replace those of the files that it includes, key by key. A list, a block, a data source, a `load`, and `auth` are replaced as a whole; `thresholds` are added. If two files give different values and neither includes the other, a file above both must give its own.\n- **Paths** are relative to the file in which they are written.\n- **Unused parts.** Blocks, data, secrets, and variables of an included file are left out unless the test mentions them.\n\nEach file is read once, and cycles are errors. The files are compiled into the test, so no gate or worker reads them.",
    required: &["file"],
    keys: &[
        key("file", File, "", "Test file to include; it needs no `workflows`"),
        key("with", Map(&Json), "", "Values for its `vars`, which all files of a test share"),
    ],
};

/// Has no keys of its own.
pub(crate) static ENVIRONMENTS: Section = Section {
    name: "environments",
    heading: "Environments",
    anchor: "environments",
    doc: "With `environments: { staging: { target: \"https://staging.example.com\" } }`, `--environment staging` lays these keys over those of the file, as a file does over one that it [includes](#include). `thresholds` are replaced, and a warning names those that no longer apply. `--set` applies afterwards.\n\nAn environment can have any key of the file, except for `include` and those of environments. Only the chosen one is checked in full, and needs its secrets and files.\n\nThe job gets the label `environment`, and a name such as `shop (staging)`, so that its history and baselines stay apart from those of other environments. To use another name, set `name` in the environment.",
    required: &[],
    keys: &[],
};

pub(crate) static BLOCK: Section = Section {
    name: "block",
    heading: "Blocks",
    anchor: "blocks",
    doc: "A block is a list of steps, or has the keys below. `use: buy` with `with: { item: \"${products.id}\" }` runs it, and its steps read `${item}`.\n\nParameters are variables that only the block sees, and cannot change. Its other variables are those of the workflow, so later steps can read what it captures.",
    required: &["steps"],
    keys: &[
        key(
            "params",
            OneOf(&[TEXTS, Map(&Json)]),
            "",
            "Parameters: their names, or a mapping with the default of each. One without a value is required",
        ),
        key("steps", STEPS, "", "Steps"),
    ],
};
