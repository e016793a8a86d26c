//! The time that large input files take before a test can start.

use std::fs::File;
use std::io::{BufWriter, Write as _};
use std::path::Path;
use std::process::Command;

use anyhow::Context as _;
use hyperscale_model::SplitMix;

use crate::Effort;
use crate::duel::{Side, duel, print_rounds};
use crate::process::{Core, Target, hyperscale, run};
use crate::protocols::ours;

/// Python does not even keep the rows, which would take three times as long.
const READ_CSV: &str =
    "import csv, sys\nfor row in csv.reader(open(sys.argv[1], newline='')): pass";

const USER_AGENT: &str = "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) \
                          Chrome/131.0.0.0 Safari/537.36";

/// A whole test of one request with a million rows of data, beside Python, which only reads them.
pub(crate) fn csv(effort: Effort) -> anyhow::Result<()> {
    let directory = tempfile::tempdir().context("a directory for the test")?;
    let target = Target::start(false)?;
    let rows = effort.choose(1_000, 1_000_000);

    let file = directory.path().join("users.csv");
    write_lines(&file, rows + 1, |row| match row {
        0 => "id,email,password".to_owned(),
        _ => format!("{row},user{row}@example.com,secret-{row}"),
    })?;
    let test = format!(
        "data: {{ users: {{ csv: users.csv }} }}\n\
         workflows: {{ main: {{ load: {{ vus: 1, iterations: 1 }}, \
         steps: [ get: '{}/?user=${{users.email}}' ] }} }}",
        target.url
    );

    let our_side = Side { count: Some(rows), ..ours(directory.path(), &test, 1)? };
    let mut command = Command::new("python3");
    command.args(["-c", READ_CSV]).arg(file);
    duel("csv", effort, our_side, Side { command, count: Some(rows) })
}

/// The import of a million lines in the combined format, as a mix of paths and as a replay.
pub(crate) fn access_log(effort: Effort) -> anyhow::Result<()> {
    let directory = tempfile::tempdir().context("a directory for the log")?;
    let log = directory.path().join("access.log");
    let mut random = SplitMix::new(0);
    write_lines(&log, effort.choose(1_000, 1_000_000), |line| log_line(line, &mut random))?;

    for (name, flags) in [("mix", &[][..]), ("replay", &["--replay"])] {
        let mut seconds = Vec::new();
        for _ in 0..effort.rounds() {
            let output = tempfile::tempdir().context("a directory for the test")?;
            let mut command = hyperscale()?;
            command.arg("import").arg(&log).args(["-o", "test.yaml"]).args(flags);
            command.args(["--target", "http://127.0.0.1:8080"]);
            let (_, used) = run(command.current_dir(output.path()), Core::Last)?;
            seconds.push(used.total().as_secs_f64());
        }
        print_rounds(&format!("access_log.{name}.cpu"), "s", &seconds);
    }
    Ok(())
}

/// A line of a shop with 100 requests per second. A tenth of them cannot be imported.
fn log_line(number: u32, random: &mut SplitMix) -> String {
    let second = number / 100;
    let time = format!("{:02}:{:02}:{:02}", second / 3_600, second / 60 % 60, second % 60);
    let client = format!("198.51.100.{}", random.below(250));

    let id = random.below(100_000);
    let (request, status) = match random.below(20) {
        0 => ("POST /api/cart".to_owned(), 201),
        1 => (format!("GET /missing/{id}"), 404),
        2..6 => (format!("GET /search?q=shoes{id}&page=2"), 200),
        6..10 => (format!("GET /static/app.{}.js", id % 10), 304),
        _ => (format!("GET /api/products/{id}/reviews"), 200),
    };
    format!(
        "{client} - - [01/May/2026:{time} +0000] \"{request} HTTP/1.1\" {status} 2326 \
         \"https://shop.example/\" \"{USER_AGENT}\""
    )
}

fn write_lines(path: &Path, count: u32, mut line: impl FnMut(u32) -> String) -> anyhow::Result<()> {
    let mut file = BufWriter::new(File::create(path).context("creating an input file")?);
    for number in 0..count {
        writeln!(file, "{}", line(number)).context("writing an input file")?;
    }
    file.flush().context("writing an input file")
}
