//! Remembers the statements that change a session's settings, so that a new connection can replay
//! them.
//!
//! MySQL's user variables need care. `SET @a = 1` can be replayed, but `SET @a = @a + 1` or
//! `SET @a = NOW()` would give another value. Such a *computed* variable is lost with its
//! connection, and queries that read it are refused until the test assigns it again.

use std::collections::BTreeMap;

use crate::sql::query::Query;

/// Limits the memory of a session that keeps making different settings.
const SETTINGS_MAX: usize = 256;

#[derive(Debug, Default)]
pub(super) struct Settings {
    /// The statements to replay, oldest first.
    replayed: Vec<Setting>,
    /// The computed variables, by name.
    computed: BTreeMap<String, VariableState>,
    /// Whether settings were forgotten because of the limit. Only a reconnect fails as a result.
    has_overflowed: bool,
}

#[derive(Debug)]
struct Setting {
    /// Identifies what the statement sets. A later statement with the same key replaces it.
    key: String,
    query: Query,
}

#[derive(Debug, PartialEq)]
enum VariableState {
    Available,
    Lost,
}

#[derive(Debug, thiserror::Error)]
#[error("a new connection cannot repeat more than {SETTINGS_MAX} different `SET`s")]
pub(super) struct TooManySettings;

#[derive(Debug, thiserror::Error)]
#[error("not sent: `@{name}` was lost with its connection; set it again")]
pub(super) struct LostVariable {
    name: String,
}

impl Settings {
    pub(super) fn is_empty(&self) -> bool {
        self.replayed.is_empty() && self.computed.is_empty() && !self.has_overflowed
    }

    /// Records a successful statement that changes only the session, such as `SET` or `PREPARE`.
    /// Statements that undo earlier ones, such as `DEALLOCATE`, remove those from the replay list.
    /// Within a PostgreSQL transaction, the session delays this call until its end.
    pub(super) fn add(&mut self, query: &Query) {
        let normalized = normalize(&query.text);
        let mut words = normalized
            .split(|c: char| !c.is_alphanumeric() && c != '_')
            .filter(|word| !word.is_empty());
        let verb = words.next().unwrap_or_default();
        let object = match words.next().unwrap_or_default() {
            // In `DEALLOCATE PREPARE name`, the second word is optional.
            "prepare" => words.next().unwrap_or_default(),
            word => word,
        };

        match (verb, object) {
            ("prepare", name) => self.remember(&format!("prepare {name}"), query),
            ("deallocate", "all") => {
                self.replayed.retain(|setting| !setting.key.starts_with("prepare "))
            }
            ("deallocate", name) => {
                self.replayed.retain(|setting| setting.key.strip_prefix("prepare ") != Some(name))
            }
            ("discard", "all") => self.replayed.clear(),
            // The only `SELECT` that counts as a setting is a call of `set_config`.
            ("select", _) => self.remember(&set_config_key(query), query),
            _ => self.add_set_statement(query, &normalized),
        }
    }

    /// Records a `SET`, or a statement such as `USE` or `LISTEN`, which has no assignment.
    fn add_set_statement(&mut self, query: &Query, normalized: &str) {
        let variables = find_variables(normalized, true);
        // A function, a subquery, a system variable (`@@`), or a user variable that is read can
        // have another value on the next connection.
        let is_computed = normalized.contains('(')
            || normalized.contains("@@")
            || variables.iter().any(|variable| !variable.is_assigned);

        let mut assigned_variables = 0;
        for variable in variables.iter().filter(|variable| variable.is_assigned) {
            assigned_variables += 1;
            if is_computed {
                self.computed.insert(variable.name.to_owned(), VariableState::Available);
            } else {
                self.computed.remove(variable.name);
            }
        }

        // A real setting such as `sql_mode` affects all queries, so it is replayed even if it is
        // computed. A statement without `=` counts as one such setting.
        let assignments = count_assignments(normalized);
        let sets_only_variables = assigned_variables >= assignments.max(1);
        if !is_computed || !sets_only_variables {
            // A single constant value replaces the previous one. Any other statement may build on
            // earlier values or set several things, so it replaces only an identical statement.
            let key = match normalized.split_once('=').or_else(|| normalized.split_once(" to ")) {
                Some((target, _value)) if assignments <= 1 && !is_computed => target.trim(),
                _ => &*query.text,
            };
            self.remember(key, query);
        }
        self.enforce_limit();
    }

    /// Records the variables that a MySQL query has computed, as with `SELECT … INTO`. If the query
    /// is a single setting, [`Self::add`] records its variables instead.
    pub(super) fn record_assignments(&mut self, query: &str, is_setting: bool) {
        if is_setting || !query.contains('@') {
            return;
        }

        let normalized = normalize(query);
        for VariableUse { name, is_assigned } in find_variables(&normalized, false) {
            // A `SET` among several statements also goes through `add`.
            if is_assigned && !normalized.contains(&format!("set @{name}")) {
                self.computed.insert(name.to_owned(), VariableState::Available);
            }
        }
        self.enforce_limit();
    }

    /// Marks all computed variables as lost, and returns the statements for a new connection.
    pub(super) fn start_replay(&mut self) -> Result<impl Iterator<Item = &Query>, TooManySettings> {
        if self.has_overflowed {
            return Err(TooManySettings);
        }

        for state in self.computed.values_mut() {
            *state = VariableState::Lost;
        }
        Ok(self.replayed.iter().map(|setting| &setting.query))
    }

    /// Refuses a query that would read a lost variable before assigning it.
    /// `is_setting` says that the query is a single statement that changes only the session.
    pub(super) fn check_variables(
        &mut self,
        query: &str,
        is_setting: bool,
    ) -> Result<(), LostVariable> {
        if !self.computed.values().any(|state| *state == VariableState::Lost) {
            return Ok(());
        }

        for statement in normalize(query).split(';') {
            let variables = find_variables(statement, is_setting);
            for &VariableUse { name, is_assigned } in &variables {
                if !is_assigned && self.computed.get(name) == Some(&VariableState::Lost) {
                    return Err(LostVariable { name: name.to_owned() });
                }
            }

            // Any lost variable in this statement is assigned by it, so the next statement may read
            // that variable. For a single setting, `add` records this once the query has succeeded.
            if !is_setting {
                for variable in &variables {
                    if let Some(state) = self.computed.get_mut(variable.name) {
                        *state = VariableState::Available;
                    }
                }
            }
        }
        Ok(())
    }

    fn remember(&mut self, key: &str, query: &Query) {
        self.replayed.retain(|setting| setting.key != key);
        self.replayed.push(Setting { key: key.to_owned(), query: query.clone() });
        self.enforce_limit();
    }

    fn enforce_limit(&mut self) {
        if self.replayed.len() + self.computed.len() > SETTINGS_MAX {
            *self = Self { has_overflowed: true, ..Self::default() };
        }
    }
}

/// Identifies a call of `set_config` by its first argument, which may be a parameter such as `$1`.
fn set_config_key(query: &Query) -> String {
    let prefix = query.text.split(',').next().unwrap_or_default();
    let parameter = if prefix.contains('$') { query.params.iter().flatten().next() } else { None };
    format!("{prefix}{parameter:?}")
}

/// Converts a query to lower case and empties its string literals, so that it can be searched.
fn normalize(query: &str) -> String {
    let without_escapes = query.to_ascii_lowercase().replace(r"\\", "").replace(r"\'", "");
    // Every second part is outside of the quotes.
    without_escapes.split('\'').step_by(2).collect::<Vec<_>>().join("''")
}

/// An occurrence of `@name` in a query.
struct VariableUse<'a> {
    name: &'a str,
    is_assigned: bool,
}

/// Finds the user variables in a normalized query. `is_setting` says that it is a single setting.
fn find_variables(normalized: &str, is_setting: bool) -> Vec<VariableUse<'_>> {
    let mut variables = Vec::new();
    let mut is_in_into_list = false;
    for (index, _) in normalized.match_indices('@') {
        let before = normalized[..index].trim_end();
        let rest = &normalized[index + 1..];
        let after = rest.trim_start_matches(|c: char| c.is_alphanumeric() || "_$.".contains(c));
        let name = &rest[..rest.len() - after.len()];
        let after = after.trim_start();

        // `INTO @a, @b` and `:=` always assign. `=` compares, except after a target of `SET`.
        is_in_into_list = before.ends_with("into") || (is_in_into_list && before.ends_with(','));
        let is_set_target = before.ends_with("set") || (is_setting && before.ends_with(','));
        let is_assigned =
            is_in_into_list || after.starts_with(":=") || (is_set_target && after.starts_with('='));

        // This skips both signs of a system variable such as `@@sql_mode`.
        if !name.is_empty() && !before.ends_with('@') {
            variables.push(VariableUse { name, is_assigned });
        }
    }
    variables
}

/// Counts the `=` signs outside of parentheses.
fn count_assignments(normalized: &str) -> usize {
    let mut depth = 0;
    let mut count = 0;
    for character in normalized.chars() {
        match character {
            '(' => depth += 1,
            ')' => depth -= 1,
            '=' if depth == 0 => count += 1,
            _ => {}
        }
    }
    count
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(sets: impl IntoIterator<Item = impl AsRef<str>>) -> Settings {
        let mut settings = Settings::default();
        for text in sets {
            settings.add(&Query::plain(text.as_ref()));
        }
        settings
    }

    fn repeated(settings: &mut Settings) -> Result<Vec<&str>, TooManySettings> {
        Ok(settings.start_replay()?.map(|query| &*query.text).collect())
    }

    #[test]
    fn many_values_of_a_setting_displace_no_other_and_too_many_settings_are_refused() {
        let values = (0..999).map(|index| format!("SET app.mail TO '{index}@a'"));
        let mut settings = after(["SET a = 1, b = 2".to_owned()].into_iter().chain(values));
        assert_eq!(
            repeated(&mut settings).unwrap(),
            ["SET a = 1, b = 2", "SET app.mail TO '998@a'"]
        );
        assert!(repeated(&mut after((0..999).map(|index| format!("SET a{index} = 1")))).is_err());
    }

    #[test]
    fn a_computed_variable_is_lost_until_it_gets_a_value() {
        let mode = "SET sql_mode = concat(@@sql_mode, ',ANSI')";
        let mut settings = after([mode, "SET @n = @n + 1", "SET @id = (SELECT 1 = 1)"]);
        assert!(settings.check_variables("SELECT @n", false).is_ok());
        assert_eq!(repeated(&mut settings).unwrap(), [mode]);
        for (query, is_sent) in [
            ("SELECT '@n', @name, @@n", true),
            (r"SELECT 'it\'s', '\\', @n", false),
            ("SELECT 1, @N = 1", false),
            ("SET @n = @n + 1", false),
            ("SELECT @id", false),
            ("SELECT 1, 2 INTO @n, @id; SELECT @n", true),
            ("SELECT @id", true),
        ] {
            assert_eq!(
                settings.check_variables(query, query.starts_with("SET")).is_ok(),
                is_sent,
                "{query}"
            );
        }
    }
}
