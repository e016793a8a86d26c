//! The keys of data files and secrets.

use hyperscale_protocol::spec::Kind::{Bool, Choice, Count, File, Json, List, Text};
use hyperscale_protocol::spec::{Section, key};

use super::kinds::TEXTS;

pub(super) static SECRET: Section = Section {
    name: "secret",
    heading: "Secrets",
    anchor: "secrets",
    doc: "Declare passwords and tokens under `secrets` to mask them in all outputs. You read a secret as `${secrets.NAME}`.",
    required: &[],
    keys: &[
        key("env", Text, "", "Reads the secret from this environment variable"),
        key(
            "file",
            File,
            "",
            "Reads the secret from this file. Trailing line breaks and a byte order mark are removed",
        ),
    ],
};

pub(super) static DATA: Section = Section {
    name: "data",
    heading: "Data",
    anchor: "data",
    doc: "A data source provides rows of test data. By default, each iteration gets the next row of every data source that it uses.",
    required: &[],
    keys: &[
        key("csv", File, "", "Reads the rows from a CSV file. All fields are strings"),
        key("xlsx", File, "", "Reads the rows from an Excel workbook. All fields are strings"),
        key("sheet", Text, "first with data", "Selects a sheet of the workbook"),
        key("columns", TEXTS, "header row", "Names the columns of a table that has no header row"),
        key(
            "delimiter",
            Text,
            "detected",
            "Sets the character between the columns of a CSV file. Commas, semicolons, tabs, and `|` are detected automatically",
        ),
        key(
            "skip",
            Count,
            "detected",
            "Skips this number of lines before the header row. If you set `columns`, the lines are skipped before the data",
        ),
        key(
            "trim",
            Bool,
            "as the header row",
            "Removes the spaces around unquoted values in a table. For `lines`, the default is `true`",
        ),
        key(
            "all_rows",
            Bool,
            "false",
            "Accepts a table with a row that looks like units or totals, or like several rows between stray quotes. Such a row is then used as data",
        ),
        key(
            "encoding",
            Text,
            "detected",
            "Sets the character encoding of a file that has no byte order mark. The default is UTF-8",
        ),
        key("json", File, "", "Reads the rows from a JSON file"),
        key("at", Text, "$", "Gives the JSONPath of the rows within the JSON file"),
        key("jsonl", File, "", "Reads the rows from a file that has one JSON value on each line"),
        key(
            "lines",
            File,
            "",
            "Reads each line of a text file as a string, which you read as `${NAME}`. Blank lines are skipped",
        ),
        key("values", List(&Json), "", "Lists the rows directly in the test file"),
        key(
            "pick",
            Choice(&["sequential", "random", "shuffle", "unique"]),
            "sequential",
            "Sets the order in which rows are used. With `unique`, no row is used twice. For rows that belong to a VU, `random` works like `shuffle`",
        ),
        key(
            "per",
            Choice(&["iteration", "vu"]),
            "iteration",
            "Decides whether each iteration gets a new row, or each VU keeps one row for all its iterations",
        ),
        key(
            "on_end",
            Choice(&["stop", "recycle"]),
            "stop",
            "Decides whether the VUs stop or start over when all `unique` rows have been used. The rest of the load is then missing, unless you write `on_end: stop` yourself. With `pick: shuffle`, the VUs start over unless you write `on_end: stop`. Each row is then used once, in a shuffled order that is the same in every run",
        ),
        key(
            "batch",
            Count,
            "",
            "Gives each iteration or VU a list of this many rows, up to 10,000. You read a field as `${users[0].name}`. You cannot combine this key with `pick: unique`",
        ),
    ],
};
