//! Tracks the `SET`s of a session: those that a new connection replays, and the variables that a
//! reconnect loses.

use std::collections::BTreeMap;

use crate::sql::query::Query;

const SETTINGS_MAX: usize = 256;

#[derive(Debug, Default)]
pub(super) struct Settings {
    /// Each with the name of its setting, so that the next value replaces it.
    repeated: Vec<(String, Query)>,
    /// MySQL variables whose `SET` cannot be replayed, and whether they were lost with a
    /// connection.
    computed: BTreeMap<String, bool>,
    is_overfull: bool,
}

/// A query in lower case, with its string literals emptied.
fn bare(query: &str) -> String {
    let unescaped = query.to_ascii_lowercase().replace(r"\\", "").replace(r"\'", "");
    unescaped.split('\'').step_by(2).collect::<Vec<_>>().join("''")
}

/// The variables in a bare query, and whether it assigns to them.
fn variables(bare: &str, is_set: bool) -> Vec<(&str, bool)> {
    let mut is_into = false;
    let found = bare.match_indices('@').filter_map(|(at, _)| {
        let (before, rest) = (bare[..at].trim_end(), &bare[at + 1..]);
        let after = rest.trim_start_matches(|c: char| c.is_alphanumeric() || "_$.".contains(c));
        let (name, after) = (&rest[..rest.len() - after.len()], after.trim_start());
        is_into = before.ends_with("into") || (is_into && before.ends_with(','));
        let is_first = before.ends_with("set") || (is_set && before.ends_with(','));
        let assigns = is_into || after.starts_with(":=") || (is_first && after.starts_with('='));
        (!name.is_empty() && !before.ends_with('@')).then_some((name, assigns))
    });
    found.collect()
}

fn assignments(bare: &str) -> usize {
    let mut depth = 0;
    let is_assignment = |c: &char| {
        depth += i32::from(*c == '(') - i32::from(*c == ')');
        depth == 0 && *c == '='
    };
    bare.chars().filter(is_assignment).count()
}

impl Settings {
    /// Records a `SET` that has succeeded.
    pub(super) fn add(&mut self, query: &Query) {
        let bare = bare(&query.text);
        let mut words =
            bare.split(|c: char| !c.is_alphanumeric() && c != '_').filter(|it| !it.is_empty());
        let [verb, second, third] = [(); 3].map(|()| words.next().unwrap_or_default());
        match (verb, if second == "prepare" { third } else { second }) {
            ("deallocate", "all") => {
                return self.repeated.retain(|it| !it.0.starts_with("prepare "));
            }
            ("deallocate", name) => {
                return self.repeated.retain(|it| it.0 != format!("prepare {name}"));
            }
            ("discard", "all") => return self.repeated.clear(),
            ("prepare", name) => return self.repeat(&format!("prepare {name}"), query),
            ("select", _) => {
                // The first argument of `set_config` names the setting.
                let name = query.text.split(',').next().unwrap_or_default();
                let bound = query.params.iter().flatten().next().filter(|_| name.contains('$'));
                return self.repeat(&format!("{name}{bound:?}"), query);
            }
            _ => {}
        }
        let named = variables(&bare, true);
        let assigned: Vec<_> = named.iter().filter(|it| it.1).map(|it| it.0).collect();
        let is_computed = bare.contains('(') || bare.contains("@@") || assigned.len() < named.len();
        for name in &assigned {
            match is_computed {
                true => self.computed.insert((*name).to_owned(), false),
                false => self.computed.remove(*name),
            };
        }
        let count = assignments(&bare);
        if !is_computed || assigned.len() < count.max(1) {
            let setting = bare.split_once('=').or_else(|| bare.split_once(" to "));
            let setting = setting.filter(|_| count <= 1 && !is_computed);
            let name = setting.map_or(&*query.text, |(name, _)| name.trim());
            self.repeat(name, query);
        }
        self.limit();
    }

    /// Records the variables to which a query of MySQL has assigned, as with `SELECT … INTO`.
    pub(super) fn note_assignments(&mut self, query: &str, is_set: bool) {
        if !is_set && query.contains('@') {
            let bare = bare(query);
            let assigned = variables(&bare, false).into_iter().filter(|it| it.1);
            // A plain `SET` among several statements is repeated instead.
            let is_own = |name: &str| !bare.contains(&format!("set @{name}"));
            self.computed
                .extend(assigned.filter(|it| is_own(it.0)).map(|it| (it.0.to_owned(), false)));
            self.limit();
        }
    }

    fn repeat(&mut self, name: &str, query: &Query) {
        self.repeated.retain(|(known, _)| known != name);
        self.repeated.push((name.to_owned(), query.clone()));
        self.limit();
    }

    fn limit(&mut self) {
        if self.repeated.len() + self.computed.len() > SETTINGS_MAX {
            *self = Self { is_overfull: true, ..Self::default() };
        }
    }

    /// The statements that a new connection replays. Marks computed variables as lost.
    pub(super) fn renew(&mut self) -> Result<impl Iterator<Item = &Query>, String> {
        if self.is_overfull {
            return Err(format!(
                "a new connection cannot repeat more than {SETTINGS_MAX} different `SET`s"
            ));
        }
        self.computed.values_mut().for_each(|is_lost| *is_lost = true);
        Ok(self.repeated.iter().map(|(_, query)| query))
    }

    /// Refuses a query that would read a lost variable.
    pub(super) fn admit(&mut self, query: &str, is_set: bool) -> Result<(), String> {
        if !self.computed.values().any(|is_lost| *is_lost) {
            return Ok(());
        }
        for statement in bare(query).split(';') {
            let named = variables(statement, is_set);
            let lost = named.iter().find(|it| !it.1 && self.computed.get(it.0) == Some(&true));
            if let Some((name, _)) = lost {
                return Err(format!(
                    "not sent: `@{name}` was lost with its connection; set it again"
                ));
            }
            // For a `SET`, `add` does that once it has succeeded.
            for (name, _) in named.iter().filter(|_| !is_set) {
                self.computed.get_mut(*name).into_iter().for_each(|is_lost| *is_lost = false);
            }
        }
        Ok(())
    }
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

    fn repeated(settings: &mut Settings) -> Result<Vec<&str>, String> {
        Ok(settings.renew()?.map(|query| &*query.text).collect())
    }

    #[test]
    fn many_values_of_a_setting_displace_no_other_and_too_many_settings_are_refused() {
        let values = (0..999).map(|it| format!("SET app.mail TO '{it}@a'"));
        let mut settings = after(["SET a = 1, b = 2".to_owned()].into_iter().chain(values));
        assert_eq!(
            repeated(&mut settings).unwrap(),
            ["SET a = 1, b = 2", "SET app.mail TO '998@a'"]
        );
        assert!(repeated(&mut after((0..999).map(|it| format!("SET a{it} = 1")))).is_err());
    }

    #[test]
    fn a_computed_variable_is_lost_until_it_gets_a_value() {
        let mode = "SET sql_mode = concat(@@sql_mode, ',ANSI')";
        let mut settings = after([mode, "SET @n = @n + 1", "SET @id = (SELECT 1 = 1)"]);
        assert!(settings.admit("SELECT @n", false).is_ok());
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
            assert_eq!(settings.admit(query, query.starts_with("SET")).is_ok(), is_sent, "{query}");
        }
    }
}
