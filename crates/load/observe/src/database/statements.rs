//! Turns a database's totals for each statement into the cost since the previous sample.
//!
//! A statement is identified by its normalized text. Unlike the server's IDs, that text is the same
//! in a lock wait, and in another run against a new database.

use std::collections::{BTreeMap, HashMap};

use hyperscale_metrics::StatementCost;
use hyperscale_protocol_sql::normalized_statement;

use super::dialect::{Activity, Holder, State, Text, Totals};

/// One sample reports at most this many statements: those that took the most time.
const REPORTED_MAX: usize = 40;
/// The number of texts after which all are forgotten, and read again when they are needed.
const TEXTS_MAX: usize = 2_000;
/// A waiting statement of this length may have been cut off by the server.
const CUT_BYTES_MIN: usize = 1_000;
/// Statements with these words ask about the state of the server, as ours and those of exporters do.
/// Those that ask about tables and columns stay, because ORMs send them.
const MONITORING_WORDS: &[&str] = &[
    "pg_stat_",
    "pg_statio_",
    "pg_locks",
    "pg_settings",
    "pg_database",
    "pg_replication_slots",
    "pg_is_in_recovery",
    "pg_ls_waldir",
    "performance_schema",
    "innodb_",
    "processlist",
    "global_status",
    "query_response_time",
    "show global ",
    "show slave ",
    "show replica ",
    "show all slaves ",
    "select version(",
    "select @@",
];

/// The sessions that wait for locks at one moment, and those that they wait for.
#[derive(Debug, Default)]
pub(super) struct Locks {
    pub(super) activity: Vec<Activity>,
    pub(super) holders: Vec<Holder>,
    /// The time that the moment stands for.
    pub(super) seconds: f64,
}

/// What earlier samples have shown.
#[derive(Debug, Default)]
pub(super) struct Statements {
    /// The totals of the previous sample by ID, or `None` before the first one.
    previous: Option<HashMap<String, StatementCost>>,
    /// The normalized text of each ID that was needed.
    texts: HashMap<String, String>,
}

impl Statements {
    /// The number of statements that the server tracks.
    pub(super) fn tracked(&self) -> usize {
        self.previous.as_ref().map_or(0, HashMap::len)
    }

    /// The IDs among the most expensive statements whose texts are not known yet.
    pub(super) fn without_text(&mut self, totals: &[Totals]) -> Vec<String> {
        if self.texts.len() > TEXTS_MAX {
            self.texts.clear();
        }
        let ids = self.increases(totals).into_iter().map(|(id, _)| id);
        ids.filter(|id| !self.texts.contains_key(*id)).map(str::to_owned).collect()
    }

    pub(super) fn add_texts(&mut self, texts: Vec<Text>, is_postgres: bool) {
        for Text { id, text } in texts {
            // MySQL marks the executions of a prepared statement.
            let text = text.unwrap_or_default();
            let text = text.strip_prefix("EXECUTE ").filter(|_| !is_postgres).unwrap_or(&text);
            self.texts.insert(id, normalized_statement(text, is_postgres));
        }
    }

    /// The cost of each statement since the previous sample.
    pub(super) fn costs(
        &mut self,
        totals: &[Totals],
        locks: &Locks,
        is_postgres: bool,
    ) -> BTreeMap<String, StatementCost> {
        let mut costs = BTreeMap::<String, StatementCost>::new();
        for (id, increase) in self.increases(totals) {
            if let Some(text) = self.texts.get(id) {
                *costs.entry(text.clone()).or_default() += increase;
            }
        }
        self.previous =
            Some(totals.iter().map(|totals| (totals.id.clone(), totals.cost())).collect());

        let mut waited_seconds = 0.0;
        for waiters in locks.activity.iter().filter(|some| some.state == State::Waiting) {
            let text = self.known_text(waiters.text.as_deref().unwrap_or_default(), is_postgres);
            costs.entry(text).or_default().waiting_seconds += waiters.sessions * locks.seconds;
            waited_seconds += waiters.sessions * locks.seconds;
        }

        #[expect(clippy::cast_precision_loss, reason = "there are few holders")]
        let seconds_each = waited_seconds / locks.holders.len() as f64;
        for holder in &locks.holders {
            let text = self.known_text(holder.text.as_deref().unwrap_or_default(), is_postgres);
            let cost = costs.entry(text).or_default();
            cost.blocking_seconds += seconds_each;
            if holder.state == State::Idle {
                cost.idle_blocking_seconds += seconds_each;
            }
        }

        costs.retain(|text, cost| {
            !text.is_empty() && !is_monitoring(text) && *cost != StatementCost::default()
        });
        costs
    }

    /// The statements that have run since the previous sample, the most expensive first.
    fn increases<'t>(&self, totals: &'t [Totals]) -> Vec<(&'t str, StatementCost)> {
        let Some(previous) = &self.previous else { return Vec::new() };

        let mut increases = Vec::new();
        for totals in totals {
            // If the statistics were reset, they have counted from zero again.
            let earlier = previous.get(&totals.id).filter(|earlier| earlier.calls <= totals.calls);
            let earlier = earlier.copied().unwrap_or_default();
            let increase = totals.cost().zip_with(earlier, |now, then| (now - then).max(0.0));
            if increase.calls > 0.0 {
                increases.push((totals.id.as_str(), increase));
            }
        }

        increases.sort_by(|(_, a), (_, b)| b.seconds.total_cmp(&a.seconds));
        increases.truncate(REPORTED_MAX);
        increases
    }

    /// The known text that a session's statement has, or else its own normalized text.
    fn known_text(&self, sent: &str, is_postgres: bool) -> String {
        let own = normalized_statement(sent, is_postgres);
        // MySQL's statistics have other capitals and spaces than the client has sent.
        let essence = |text: &str| text.to_lowercase().replace(' ', "");

        let wanted = essence(&own);
        let is_cut = sent.len() >= CUT_BYTES_MIN;
        let matching = self.texts.values().filter(|known| {
            let known = essence(known);
            known == wanted || (is_cut && known.starts_with(wanted.trim_end_matches('?')))
        });
        matching.min().cloned().unwrap_or(own)
    }
}

pub(super) fn is_monitoring(text: &str) -> bool {
    let text = text.to_lowercase();
    MONITORING_WORDS.iter().any(|word| text.contains(word))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn totals(id: &str, calls: f64) -> Totals {
        Totals { id: id.to_owned(), calls, seconds: calls / 10.0, ..Totals::default() }
    }

    #[test]
    fn a_statement_has_only_its_cost_since_the_last_sample_and_its_waits() {
        let mut statements = Statements::default();
        statements.costs(&[totals("1", 500.0), totals("2", 7.0)], &Locks::default(), false);
        let now = [totals("1", 520.0), totals("2", 7.0)];
        assert_eq!(statements.without_text(&now), ["1"]);
        let text = Some("UPDATE `stock` SET `count` = `count` - ? WHERE `id` = ? ".to_owned());
        statements.add_texts(vec![Text { id: "1".to_owned(), text }], false);
        let text = Some("update stock set count=count-1 where id = 'secret'".to_owned());

        let activity = vec![Activity { state: State::Waiting, text, sessions: 3.0 }];
        let holders =
            vec![Holder { state: State::Idle, text: Some("LOCK TABLES stock".to_owned()) }];

        let costs = statements.costs(&now, &Locks { activity, holders, seconds: 2.0 }, false);

        let cost =
            StatementCost { calls: 20.0, seconds: 2.0, waiting_seconds: 6.0, ..Default::default() };
        let blocking = StatementCost {
            blocking_seconds: 6.0,
            idle_blocking_seconds: 6.0,
            ..Default::default()
        };
        assert_eq!(
            Vec::from_iter(costs),
            [
                ("LOCK TABLES stock".to_owned(), blocking),
                ("UPDATE stock SET count = count - ? WHERE id = ?".to_owned(), cost)
            ]
        );
    }

    #[test]
    fn the_statements_of_exporters_are_not_those_of_the_application() {
        for sent in ["SHOW GLOBAL STATUS", "SELECT @@version", "SELECT version();"] {
            assert!(is_monitoring(&normalized_statement(sent, false)), "{sent}");
        }
        for sent in [
            "SELECT version FROM shows",
            "SELECT pg_advisory_lock(7)",
            "SHOW FULL COLUMNS FROM orders",
            "SELECT column_name FROM information_schema.columns",
        ] {
            assert!(!is_monitoring(&normalized_statement(sent, true)), "{sent}");
        }
    }

    #[test]
    fn statistics_that_were_reset_count_from_zero() {
        let mut statements = Statements::default();
        statements.costs(&[totals("1", 500.0)], &Locks::default(), true);

        assert_eq!(statements.increases(&[totals("1", 4.0)]), [("1", totals("1", 4.0).cost())]);
    }
}
