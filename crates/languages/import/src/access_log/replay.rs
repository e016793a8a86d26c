//! Writes a workflow that sends each request of a log at its time, from a table with a row for each.

use std::collections::BTreeMap;

use hyperscale_plan::limits::DATA_BYTES_MAX;

use super::client::Client;
use super::entry::{Entry, LoggedRequest};
use super::patterns::{Pattern, Traffic};
use super::time::Timestamp;
use crate::Replay;
use crate::model::{Test, Workflow};
use crate::step::Step;
use crate::text::Text;
use crate::yaml::Yaml;

/// The name of the data source.
const SOURCE: &str = "log";

#[derive(Debug, thiserror::Error)]
#[error("the rows of a replay can have up to {} MiB; import a part of the log", DATA_BYTES_MAX >> 20)]
pub(crate) struct ReplayTooLarge;

/// The requests of a replay, in the order of the log.
pub(super) struct Rows {
    rows: Vec<Row>,
    has_sessions: bool,
    /// Rows refer to clients by number, which keeps users' addresses out of the test.
    clients: BTreeMap<Client, usize>,
    /// A lower bound of the table's size, with which a huge log is refused early.
    table_bytes_min: usize,
}

struct Row {
    time: Timestamp,
    request: LoggedRequest,
    client: Option<usize>,
}

impl Rows {
    pub(super) fn new(replay: Replay) -> Self {
        let has_sessions = replay == Replay::Sessions;
        Self { rows: Vec::new(), has_sessions, clients: BTreeMap::new(), table_bytes_min: 0 }
    }

    pub(super) fn add(&mut self, entry: Entry) -> Result<(), ReplayTooLarge> {
        let Entry { time, client, request, .. } = entry;
        self.table_bytes_min += "0,1,\"\"\n".len() + request.target.len();
        if self.table_bytes_min > DATA_BYTES_MAX {
            return Err(ReplayTooLarge);
        }

        let client = self.has_sessions.then(|| number_of(client, &mut self.clients));
        self.rows.push(Row { time, request, client });
        Ok(())
    }

    /// Adds the table to the test, and returns a workflow with a step for each pattern. A pattern
    /// is a method and a path with its IDs generalized, such as `GET /items/:id`.
    pub(super) fn into_workflow(
        self,
        patterns: &[(Pattern, Traffic)],
        test: &mut Test<'_>,
    ) -> Result<Workflow, ReplayTooLarge> {
        // With this load, each row starts one iteration at its time. `session` names the column by
        // which the rows of one client go to the same VU.
        let mut load = vec![("replay", SOURCE), ("unit", "ms"), ("speed", "1")];
        if self.has_sessions {
            load.push(("session", "session"));
        }

        let table = self.into_table(patterns);
        if table.len() > DATA_BYTES_MAX {
            return Err(ReplayTooLarge);
        }
        let file = test.add_file(&format!("{SOURCE}.csv"), table.into_bytes());
        let source = Yaml::map([("csv", Yaml::path(&file)), ("delimiter", Yaml::literal(","))]);
        // No name is taken yet, so `unique` reserves `SOURCE` and returns it unchanged.
        test.data.push((test.names.unique(SOURCE, '_'), source));

        // Each row runs the one step whose number it has. The URL `/` is temporary;
        // `use_paths_of_rows` replaces it.
        let steps = patterns.iter().zip(1..).map(|((pattern, _), number)| {
            let mut request = pattern.request();
            request.set_url(&"/".into());
            Step::If {
                condition: format!("{SOURCE}.step == \"{number}\""),
                steps: vec![request.into()],
            }
        });
        let mut workflow = Workflow::single_iteration("traffic", steps.collect());
        workflow.load = Yaml::map(load.into_iter().map(|(key, value)| (key, Yaml::plain(value))));
        Ok(workflow)
    }

    /// Returns the rows as CSV, ordered by their time in milliseconds since the first second.
    fn into_table(mut self, patterns: &[(Pattern, Traffic)]) -> String {
        // Servers write a line when its request ends, some with the time at which it began.
        self.rows.sort_by_key(|row| row.time);
        let first_second = self.rows.first().map_or(0, |row| row.time.seconds);

        let header =
            if self.has_sessions { "time,step,session,path\n" } else { "time,step,path\n" };
        let mut table = header.to_owned();
        let mut sessions = BTreeMap::new();
        for second in self.rows.chunk_by(|a, b| a.time.seconds == b.time.seconds) {
            for (row, position) in second.iter().zip(0_u64..) {
                // Without fractions, all requests of a second would be sent at its start.
                let millis = row.time.millis.unwrap_or(position * 1_000 / second.len() as u64);
                let time = (row.time.seconds - first_second) * 1_000 + millis;

                table += &format!("{time},{},", step_number(&row.request, patterns));
                if let Some(client) = row.client {
                    table += &format!("{},", number_of(client, &mut sessions));
                }
                table.extend(["\"", row.request.target.as_str(), "\"\n"]);
            }
        }
        table
    }
}

/// Gives each request the path of its row. This runs once the target is known, because until then a
/// URL that consists of a placeholder would be taken for an origin.
pub(crate) fn use_paths_of_rows(test: &mut Test<'_>) {
    test.each_step(|_, step| {
        if let Some(request) = step.http_request() {
            request.url = Text::placeholder(format!("{SOURCE}.path"));
        }
    });
}

/// Numbers keys from 1, in the order of their first use.
fn number_of<K: Ord>(key: K, numbers: &mut BTreeMap<K, usize>) -> usize {
    let next = numbers.len() + 1;
    *numbers.entry(key).or_insert(next)
}

fn step_number(request: &LoggedRequest, patterns: &[(Pattern, Traffic)]) -> usize {
    let own = Pattern::of(request);
    let catch_all = own.catch_all();

    // The catch-alls are last, so they match only if the request's own pattern has no step.
    let index = patterns.iter().position(|(pattern, _)| *pattern == own || *pattern == catch_all);
    index.map_or(0, |index| index + 1)
}
