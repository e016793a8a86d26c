//! Durations that tests measure for `bench/time-goals`.

use std::fs::File;
use std::io::Write as _;
use std::time::Duration;

/// Reports a duration to the benchmark, if the benchmark has started this test.
///
/// A test asserts no durations, because they depend on the machine's other load. The limit for
/// `name` is in `bench/time-goals.txt`.
pub fn record_time(name: &str, duration: Duration) {
    let Some(path) = std::env::var_os("HYPERSCALE_TIMES_FILE") else { return };

    // A single write keeps the lines of concurrent tests apart.
    let line = format!("{name} {}\n", duration.as_secs_f64());
    File::options().append(true).open(path).unwrap().write_all(line.as_bytes()).unwrap();
}
