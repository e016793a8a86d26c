//! Tells the output of an earlier run from a user's data.
//!
//! A locustfile can open any file under load, by a name that it computes, so its inputs cannot be
//! listed beforehand. Its outputs therefore replace only what an earlier run has written.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

use flate2::read::GzDecoder;

use super::files::Out;
use crate::exit::{Exit, Failure};

/// How the files of each kind of output begin.
const OUTPUT_STARTS: [&str; 13] = [
    "{\n  \"schema\":",
    "at_ms,length_ms,",
    "step,requests,",
    "from_ms,to_ms,",
    "step,outcome,",
    "<!doctype html>\n<html lang=\"en\">",
    "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<testsuites",
    "### ",
    "{\"time\":",
    "time_unix_ms,",
    "hyperscale-record ",
    "metric_name,",
    "{\"type\":\"Metric\"",
];
const START_BYTES: u64 = 64;

/// Refuses an output that would replace a file with other content.
pub(super) fn refuse_other_files(outs: &[Out]) -> Result<(), Failure> {
    for path in outs.iter().filter_map(Out::replaced_file) {
        let start = match read_start(path) {
            Ok(start) => start,
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            Err(error) => {
                let what = format!("cannot read {}", path.display());
                return Err(Failure::caused(Exit::Io, &what, &error));
            }
        };

        let is_output = OUTPUT_STARTS.iter().any(|known| start.starts_with(known.as_bytes()));
        if !is_output && !start.is_empty() {
            return Err(Failure::invalid(format!(
                "--out would overwrite {}, which is not an earlier result, and which the \
                 locustfile may read; write to another file, or delete this one",
                path.display()
            )));
        }
    }
    Ok(())
}

fn read_start(path: &Path) -> io::Result<Vec<u8>> {
    let file = File::open(path)?;
    let is_packed = path.extension().is_some_and(|it| it == "gz") && file.metadata()?.len() > 0;
    let content: Box<dyn Read> =
        if is_packed { Box::new(GzDecoder::new(file)) } else { Box::new(file) };

    let mut start = Vec::new();
    content.take(START_BYTES).read_to_end(&mut start)?;
    Ok(start)
}
