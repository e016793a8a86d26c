//! The one-line summary of a job.

use hyperscale_api::JobView;
use hyperscale_model::JobState;
use hyperscale_results::plain;
use hyperscale_runner::exit::{Exit, Failure};

use crate::console::print::{print, print_json};

/// Returns the ID, the name, and the state of a job.
pub(crate) fn of(job: &JobView) -> String {
    let state = match &job.state {
        JobState::Accepted => "accepted".to_owned(),
        JobState::Queued => "queued".to_owned(),
        JobState::Running if job.paused => "paused".to_owned(),
        JobState::Running => "running".to_owned(),
        JobState::Stopping { why } => format!("stopping: {why}"),
        JobState::Ended(status) => status.as_str().to_owned(),
    };
    let partial = if job.partial { " (partial)" } else { "" };
    let wait = job
        .waiting_for
        .as_ref()
        .map_or_else(String::new, |reason| format!(", waiting for {reason}"));

    // The job's name and the stop reason may contain line breaks and control characters.
    plain(&format!("{}  {:<24} {state}{partial}{wait}", job.job, job.name))
}

/// Prints a job in the format of `--output`.
pub(crate) fn show(job: &JobView, output: &str) -> Result<Exit, Failure> {
    if output == "json" {
        print_json(job)?;
    } else {
        print(&of(job))?;
    }
    Ok(Exit::Passed)
}

#[cfg(test)]
pub(crate) mod tests {
    use hyperscale_model::{ClientId, JobId, WallTime};

    use super::*;
    use crate::console::print::for_terminal;

    pub(crate) fn job(number: u64, ended: Option<u64>) -> JobView {
        JobView {
            job: JobId::from_parts(number, 0),
            name: String::new(),
            client: ClientId::from("test"),
            state: JobState::Accepted,
            accepted: WallTime(number),
            started: None,
            ended: ended.map(WallTime),
            verdict: None,
            partial: false,
            datacenters: Vec::new(),
            paused: false,
            waiting_for: None,
        }
    }

    #[test]
    fn untrusted_names_cannot_inject_terminal_escapes() {
        let mut named = job(1, None);
        named.name = "shop\u{1b}]0;owned\u{7}\u{9b}2J\njob_forged  ended".to_owned();
        named.state = JobState::Stopping { why: "asked by \u{1b}[2Jeve".to_owned() };

        let line = of(&named);

        assert!(!line.chars().any(char::is_control), "{line:?}");
        assert!(line.contains("shop ]0;owned"), "{line:?}");
        assert_eq!(for_terminal("first\r\n\u{1b}[2Jsecond\n"), "first \n [2Jsecond\n");
    }
}
