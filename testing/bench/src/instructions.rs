//! Instructions per operation, counted by valgrind. Unlike times, they hardly depend on the machine
//! and its load, so CI can compare them with recorded ones.

use std::path::Path;
use std::process::Command;

use anyhow::Context as _;

use crate::duel::Side;
use crate::process::{Core, Target, run};
use crate::{Effort, reading, scripts};

/// The counts of a release build for x86-64, one `NAME COUNT` in each line.
const RECORDED: &str = include_str!("../../../bench/instructions.txt");
const RISE_MAX_PERCENT: u64 = 5;

pub(crate) fn instructions(effort: Effort) -> anyhow::Result<()> {
    let directory = tempfile::tempdir().context("a directory for tests")?;
    let path = directory.path();
    let (_nginx, url) = reading::serve(path)?.context("nginx is needed")?;
    let target = Target::start(false)?;
    let mut risen = Vec::new();
    let mut judge = |name: &str, side: Side| {
        let count = count(path, &side)?;
        println!("figure instructions.{name} {count} instructions");
        risen.extend(rise(name, count, RECORDED).err());
        anyhow::Ok(())
    };
    judge("tiny", reading::step(path, &format!("get: '{url}'"), effort.choose(5, 500))?)?;
    let capture = format!("get: '{url}items.json'{}", reading::JSON_CAPTURE);
    judge("json", reading::step(path, &capture, effort.choose(1, 20))?)?;
    judge("script", scripts::get(path, &target, effort.choose(100, 15_000))?)?;
    if effort == Effort::Quick || cfg!(any(debug_assertions, not(target_arch = "x86_64"))) {
        println!("# only the full run of a release build for x86-64 has recorded counts");
        return Ok(());
    }
    anyhow::ensure!(risen.is_empty(), "{}", risen.join("; "));
    Ok(())
}

/// Counts the thread that sends the load, which makes the most system calls. The work of the others
/// depends on time.
fn count(directory: &Path, side: &Side) -> anyhow::Result<u64> {
    let counts = tempfile::tempdir_in(directory).context("a directory for counts")?;
    let mut command = Command::new("valgrind");
    command.args(["--tool=callgrind", "--separate-threads=yes", "--fair-sched=yes", "--quiet"]);
    command.arg("--collect-systime=yes");
    command.arg(format!("--callgrind-out-file={}/thread", counts.path().display()));
    command.arg(side.command.get_program()).args(side.command.get_args());
    command.envs(side.command.get_envs().filter_map(|(name, value)| Some((name, value?))));
    run(&mut command, Core::Any)?;
    let mut most = None;
    for file in std::fs::read_dir(counts.path())? {
        let text = std::fs::read_to_string(file?.path())?;
        let totals =
            text.lines().find_map(|line| line.strip_prefix("totals: ")).unwrap_or_default();
        let mut totals = totals.split(' ').map_while(|it| it.parse::<u64>().ok());
        let (instructions, calls) = (totals.next(), totals.next());
        most = most.max(calls.zip(instructions));
    }
    let (_, instructions) = most.context("valgrind has counted nothing")?;
    Ok(instructions / u64::from(side.count.unwrap_or(1)))
}

fn rise(name: &str, count: u64, recorded: &str) -> Result<(), String> {
    // A malformed count is reported like a missing one.
    let of_line = |line: &str| line.strip_prefix(name)?.strip_prefix(' ')?.parse::<u64>().ok();
    let known = recorded.lines().find_map(of_line);
    let known = known.ok_or_else(|| format!("bench/instructions.txt has no count for `{name}`"))?;
    if 100 * count <= (100 + RISE_MAX_PERCENT) * known {
        return Ok(());
    }
    Err(format!(
        "`{name}` takes {count} instructions, more than {RISE_MAX_PERCENT} % above the {known} in \
         bench/instructions.txt"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rise_of_more_than_five_percent_is_reported() {
        let recorded = "tiny_too 10\ntiny 1000\n";

        assert_eq!(rise("tiny", 1_050, recorded), Ok(()));
        assert!(rise("tiny", 1_051, recorded).unwrap_err().contains("1051 instructions"));
        assert!(rise("json", 1, recorded).unwrap_err().contains("no count"));
    }
}
