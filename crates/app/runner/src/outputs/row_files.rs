//! Writes the saved values and failed requests of a finished job, and says what the files lack.

use std::path::Path;

use hyperscale_metrics::RowBudget;
use hyperscale_model::{JobId, Verdict};
use hyperscale_plan::SavedFile;
use hyperscale_results::{JobResult, count, pluralize};

use crate::exit::{Exit, Failure};
use crate::frontend::say;
use crate::outputs::files::{Out, RowOutput};
use crate::outputs::row_formats::{self, FileContent, FormatRowsError};
use crate::outputs::row_paths;

const VALUES_FLAG: &str = "--out saved=FOLDER";
const FAILURES_FLAG: &str = "--out failures=FILE";

/// Writes all files of rows, even if one of them fails. `results_command` is the command that shows
/// the result again, without the job ID.
pub fn write(
    outs: &[Out],
    result: &JobResult,
    results_command: Option<&str>,
) -> Result<(), Failure> {
    let mut failures: Vec<Failure> = Vec::new();
    for out in outs {
        // A row is one failed request, or the values of one `save`. `Values` is one file of `save`
        // steps, and `Folder` is a folder for all such files.
        // Before a run, `row_paths::outputs_for` replaces `Folder` with one `Values` for each file.
        match out.rows() {
            Some(RowOutput::Failures) => failures.extend(write_failure_log(out, result).err()),
            Some(RowOutput::Values(file)) => failures.extend(write_values(out, file, result).err()),
            Some(RowOutput::Folder) => failures.extend(write_folder(out.path(), result)),
            None => {}
        }
    }

    if result.summary.partial && outs.iter().any(|out| out.rows() == Some(&RowOutput::Failures)) {
        say(
            "warning: the result is partial, so the log may lack the last failures of a lost worker",
        );
    }

    // Suggest a command for the rows that are not in a file. After an error, that may be any of
    // them.
    if let Some(results_command) = results_command {
        let written = if failures.is_empty() { flags_for(outs) } else { Vec::new() };
        let mut unwritten = flags_for_result(result);
        unwritten.retain(|flag| !written.contains(flag));
        say_command(&unwritten, results_command, result.summary.job);
    }

    // The caller prints the error that is returned, so only the others are printed here.
    let last = failures.pop();
    for failure in failures {
        say(&format!("error: {failure}"));
    }
    last.map_or(Ok(()), Err)
}

/// Tells a user who does not wait for the end of a job how to get its rows.
pub fn say_how_to_fetch(outs: &[Out], results_command: &str, job: JobId) {
    say_command(&flags_for(outs), results_command, job);
}

fn say_command(flags: &[&str], results_command: &str, job: JobId) {
    if !flags.is_empty() {
        let flags = flags.join(" ");
        say(&format!(
            "the job's result keeps its rows; to write them: {results_command} {job} {flags}"
        ));
    }
}

/// Returns the flags with which `results` writes the same rows as these outputs.
fn flags_for(outs: &[Out]) -> Vec<&'static str> {
    let flags = outs.iter().filter_map(Out::rows).map(|rows| match rows {
        RowOutput::Failures => FAILURES_FLAG,
        RowOutput::Values(_) | RowOutput::Folder => VALUES_FLAG,
    });
    let mut flags: Vec<&'static str> = flags.collect();
    flags.sort_unstable();
    flags.dedup();
    flags
}

/// Returns the flags with which `results` writes all rows of a job.
fn flags_for_result(result: &JobResult) -> Vec<&'static str> {
    let mut flags = Vec::new();
    if result.plan.run.logs_failures {
        flags.push(FAILURES_FLAG);
    }
    if result.saved_rows.iter().any(|batch| batch.has_values() && !batch.is_withheld) {
        flags.push(VALUES_FLAG);
    }
    flags
}

/// Writes the file of `--out failures` as JSON Lines, and says how many requests it lacks.
fn write_failure_log(out: &Out, result: &JobResult) -> Result<(), Failure> {
    // Workers send their failed requests only if the job was submitted with this setting.
    if !result.plan.run.logs_failures {
        let message = format!(
            "the job has not logged its failed requests; give {FAILURES_FLAG} to `run` or `submit`"
        );
        return Err(Failure::invalid(message));
    }

    // `saved_rows` has the logged failures too, and not only the values of `save` steps. `left_out`
    // becomes the job's number of failed requests minus the logged ones.
    let formatted = row_formats::failure_log(&result.saved_rows, result.summary.totals.failed);
    let content = write_content(out, formatted)?;

    let path = out.path().display();
    let written = format!("wrote {} to {path}", pluralize(content.rows, "failed request"));
    if content.left_out == 0 {
        say(&format!("{written}, and left out none"));
    } else {
        say(&format!(
            "warning: {written}, and left out {}; a test logs up to {} failed requests or {} MiB",
            count(content.left_out),
            count(RowBudget::FAILURES_MAX),
            RowBudget::FAILURE_BYTES_MAX >> 20,
        ));
    }
    Ok(())
}

/// Writes the files of a job that this command has not compiled, and returns the errors.
fn write_folder(folder: &Path, result: &JobResult) -> Vec<Failure> {
    let files = result.plan.saved_files();
    if files.is_empty() {
        say("warning: --out saved: the job has no `save` steps");
    }
    files.into_iter().filter_map(|file| write_new_file(folder, file, result).err()).collect()
}

/// The name of the file comes from the result, so it must not replace one of the user's files.
fn write_new_file(folder: &Path, file: &SavedFile, result: &JobResult) -> Result<(), Failure> {
    let out = row_paths::saved_output(folder, file)?;
    if out.path().exists() {
        let path = out.path().display();
        let message = format!("{path} already exists; remove it, or choose another folder");
        return Err(Failure::new(Exit::Io, message));
    }
    write_values(&out, file, result)
}

/// Writes one file of `save` steps, and warns of rows that are missing or may cause trouble later.
fn write_values(out: &Out, file: &SavedFile, result: &JobResult) -> Result<(), Failure> {
    let path = out.path().display();
    if result.saved_rows.iter().any(|batch| batch.is_withheld) {
        let message = format!(
            "cannot write {path}: only the client that submitted the job, or an admin, may read \
             its saved values"
        );
        return Err(Failure::new(Exit::Refused, message));
    }

    let content = write_content(out, row_formats::saved_values(file, &result.saved_rows))?;
    say(&format!("saved {} to {path}", pluralize(content.rows, "row")));

    // Each count is a number of rows that are in the file. `data` is the section with which a later
    // test would read the file.
    let caveats = [
        (content.masked, "in which a secret is masked; declare it in the later test instead"),
        (
            content.formulas,
            "with a `'` before text that a spreadsheet would run as a formula; `data` removes it \
             again, but for other programs, save to a `.jsonl` file",
        ),
        (
            content.unreadable,
            "that `data` cannot read from CSV (blank, equal to the header, or with a NUL \
             character); save to a `.jsonl` file instead",
        ),
    ];
    for (rows, caveat) in caveats {
        if rows > 0 {
            say(&format!("warning: {path} has {} {caveat}", pluralize(rows, "row")));
        }
    }

    // The gate fails a job that loses rows, but it may drop them later to make a result smaller.
    if content.left_out > 0 && result.summary.verdict != Verdict::Failed {
        let message = format!("{path} lacks {}", pluralize(content.left_out, "row"));
        return Err(Failure::new(Exit::Io, message));
    }
    Ok(())
}

fn write_content(
    out: &Out,
    formatted: Result<FileContent, FormatRowsError>,
) -> Result<FileContent, Failure> {
    let content = formatted.map_err(|error| {
        Failure::caused(Exit::Io, &format!("cannot write {}", out.path().display()), &error)
    })?;
    out.write(&content.text)?;
    Ok(content)
}
