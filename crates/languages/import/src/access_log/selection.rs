//! Decides which lines of a log a test sends, and accounts for all others in the report.
//!
//! In the report, a *difference* says that the test may not behave like the log, and a *remark*
//! only informs. A request that is *left out* is a difference, and a *skipped* one is a remark.

use std::collections::BTreeSet;

use super::entry::{Content, Entry, Line, host_name};
use super::{CSV_RECIPE, SUPPORTED_FORMATS};
use crate::masking::has_credential;
use crate::report::Report;
use crate::{Options, Replay};

/// Maximum number of virtual hosts that the report names.
const HOSTS_MAX: usize = 20;

#[derive(Default)]
pub(super) struct Selection {
    /// The hosts of `--host`. If there are none, requests to all hosts are selected.
    wanted_hosts: Vec<String>,
    needs_addresses: bool,
    first_second: u64,
    last_second: u64,
    hosts: BTreeSet<String>,
    formats: BTreeSet<&'static str>,
    /// Assumptions about selected requests that can make the test differ from the log.
    assumptions: BTreeSet<&'static str>,
    has_unreadable_lines: bool,
    /// Number of lines that are not requests.
    other_lines: usize,
    first_other_line: Option<usize>,
}

impl Selection {
    pub(super) fn new(options: &Options<'_>) -> Self {
        Self {
            wanted_hosts: options.hosts.iter().filter_map(|host| host_name(host)).collect(),
            needs_addresses: options.replay == Some(Replay::Sessions),
            first_second: u64::MAX,
            ..Self::default()
        }
    }

    /// Counts a line, and returns its request if the test should send it.
    pub(super) fn select(&mut self, line: Line, report: &mut Report) -> Option<Entry> {
        let Line { number, content } = line;
        let entry = match content {
            Content::Request(entry) => *entry,
            Content::Unreadable(cause) => {
                // The line seems to record a request, so the test has less traffic than the log.
                self.has_unreadable_lines = true;
                report.leave_out_request(&format!("line {number}"), &format!("lines with {cause}"));
                return None;
            }
            Content::Other => {
                self.other_lines += 1;
                self.first_other_line.get_or_insert(number);
                return None;
            }
        };

        // Requests that are left out still show which period the log covers.
        self.first_second = self.first_second.min(entry.time.seconds);
        self.last_second = self.last_second.max(entry.time.seconds);

        if entry.request.host.as_deref().is_some_and(|host| !self.wants_host(host)) {
            report.skip_request("requests to hosts that --host does not name");
            return None;
        }
        if let Some(reason) = reason_to_leave_out(&entry) {
            report.leave_out_request(&format!("line {number}"), reason);
            return None;
        }

        // `true` counts the request as translated.
        report.requests.add(true);
        self.record_selected(&entry);
        Some(entry)
    }

    /// Returns the number of seconds that the log covers, which is at least 1.
    pub(super) const fn seconds(&self) -> u64 {
        self.last_second.saturating_sub(self.first_second) + 1
    }

    /// Adds the notes that concern the whole log. The first argument of a note is its place, which
    /// is empty for the whole log. Equal notes merge into one line that lists their places.
    pub(super) fn summarize(&self, report: &mut Report) {
        for assumption in &self.assumptions {
            report.note_difference("", assumption);
        }
        if self.formats.len() > 1 {
            let note =
                "the log mixes formats; a request that is logged in two of them is sent twice";
            self.formats.iter().for_each(|format| report.note_difference(format, note));
        }
        if self.hosts.len() > 1 {
            let note = "the requests of several hosts all go to the target; --host selects a host";
            self.hosts.iter().for_each(|host| report.remark(host, note));
        }

        if let Some(first) = self.first_other_line {
            let count = self.other_lines;
            let lines = if count == 1 { "line" } else { "lines" };
            let note = format!(
                "skipped {count} {lines} without a request, such as headers and startup or error messages"
            );
            report.remark(&format!("first in line {first}"), &note);
        }
        if self.has_unreadable_lines {
            report.remark("", SUPPORTED_FORMATS);
            // The recipe explains how to replay a log of any other format from a CSV file.
            report.remark("", CSV_RECIPE);
        }
    }

    fn wants_host(&self, host: &str) -> bool {
        self.wanted_hosts.is_empty() || self.wanted_hosts.iter().any(|wanted| wanted == host)
    }

    fn record_selected(&mut self, entry: &Entry) {
        self.formats.insert(entry.format);
        if self.hosts.len() < HOSTS_MAX {
            self.hosts.extend(entry.request.host.clone());
        }

        if !entry.time.is_date() {
            self.assumptions.insert("times that are numbers but not dates are read as seconds");
        }
        if self.needs_addresses && !entry.client.has_address() {
            self.assumptions
                .insert("requests without a client address share a session for each user agent");
        }
        if !self.wanted_hosts.is_empty() && entry.request.host.is_none() {
            self.assumptions.insert("requests whose line names no host are kept despite --host");
        }
    }
}

fn reason_to_leave_out(entry: &Entry) -> Option<&'static str> {
    let request = &entry.request;
    if !matches!(request.method.as_str(), "GET" | "HEAD") {
        Some("requests other than GET and HEAD, because a log does not contain their bodies")
    } else if entry.status.is_some_and(|status| !(200..400).contains(&status)) {
        Some("requests that failed, or opened a WebSocket")
    } else if !is_usual_path(&request.target) {
        Some("a target that is not a usual path")
    } else if has_credential(&request.target) {
        Some("URLs with a token or a password")
    } else {
        None
    }
}

/// A usual path cannot lead away from the test's target, and needs no escapes in a quoted CSV field.
fn is_usual_path(target: &str) -> bool {
    target.starts_with('/')
        && !target.starts_with("//")
        && !target.contains("/..")
        && !target.contains(['\\', '"', '#'])
        && !target.contains(char::is_control)
}
