//! The columns and values of the Parquet output.

use std::collections::BTreeSet;

use hyperscale_test_requires::needs;
use hyperscale_testkit::{Process, WITHIN, World};

const OUTPUT_FIELDS: &str = include_str!("../../../../crates/cli/tests/output-fields.txt");

/// Its rows have empty maps, maps with several entries, and missing numbers.
const TEST: &str = r#"
labels: { team: café, tier: web }
metrics: { cart: { kind: distribution }, sold: { kind: counter } }
workflows:
  shop:
    load: { rate: 10/s, duration: 2s }
    on_error: continue
    steps:
      - { get: /json, tags: { page: list }, check: [ status == 200, status == 201 ] }
      - get: /
      - get: /status/503
      - record: { cart: 1.5, sold: 2 }
"#;

/// Prints a line for each column, in the form of the files in [`SURFACE`].
const LIST_COLUMNS: &str = r#"
from glob import glob
from pyarrow import parquet
for table in ("steps", "load"):
    for column in parquet.ParquetFile(glob(f"tables/{table}/*")[0]).schema:
        print(f"output parquet {table} {column.path}: {column.physical_type}")
"#;

const COMPARE_ROWS: &str = r#"
import json
from pyarrow import parquet
def key(row):
    return tuple(row.get(name) for name in ("at", "step", "datacenter", "metric"))
actual = {}
for table in ("steps", "load", "metrics"):
    rows = parquet.read_table(f"tables/{table}").to_pylist(maps_as_pydicts="strict")
    assert rows, table
    for row in rows:
        assert row["at"].tzinfo
        row["at"] = round(row["at"].timestamp() * 1000)
        actual[key(row)] = row
expected = {key(row): row for row in map(json.loads, open("rows.jsonl", encoding="utf-8"))}
assert actual == expected, (actual, expected)
"#;

/// Runs [`TEST`], and then a Python program that reads its files. Returns the program's output.
fn inspect_files(program: &str) -> String {
    let world = World::new();
    let target = world.target();
    let test = world.write("shop.yaml", format!("target: {}{TEST}", target.url("")));
    world.run_test(&test, &["--out", "parquet=tables", "--out", "jsonl=rows.jsonl"]);

    let python = Process::start(world.of("python3").args(["-c", program])).end(WITHIN);
    python.expect(0);
    python.stdout
}

#[needs("python:pyarrow")]
#[test]
fn the_files_have_the_listed_columns() {
    let listed: BTreeSet<&str> =
        OUTPUT_FIELDS.lines().filter(|line| line.starts_with("output parquet ")).collect();

    let columns = inspect_files(LIST_COLUMNS);

    assert_eq!(BTreeSet::from_iter(columns.lines()), listed);
}

#[needs("python:pyarrow")]
#[test]
fn pyarrow_reads_the_same_rows_as_the_jsonl_output_has() {
    inspect_files(COMPARE_ROWS);
}
