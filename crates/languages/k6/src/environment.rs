//! Which environment variables a script gets.
//!
//! Those that its code names are sent with the test. A script that may compute names also gets all
//! others if it runs on this machine. For a cluster, it gets only their names, to report a miss.

use std::collections::{BTreeMap, BTreeSet};

use hyperscale_plan::{OtherVariables, VariableUse};
use hyperscale_script::Bundle;

/// How a script uses `__ENV`, as far as its code shows.
#[derive(Debug, Default)]
pub(crate) struct Usage {
    /// The variables that it names.
    pub(crate) names: BTreeSet<String>,
    /// Set if it does more with `__ENV` than access members by name.
    pub(crate) reads_any: bool,
    pub(crate) writes: bool,
}

impl Usage {
    /// With `const env = (name) => __ENV[name]`, the names are elsewhere in the code: any word in
    /// upper case or in quotes may be one.
    pub(crate) fn add_words(&mut self, code: &str) {
        let is_part = |char: char| char.is_ascii_alphanumeric() || char == '_';
        let is_upper = |word: &&str| {
            word.trim_start_matches('_').starts_with(char::is_uppercase)
                && !word.contains(char::is_lowercase)
        };
        let upper = code.split(|char| !is_part(char)).filter(is_upper);
        let quoted = code.split(['"', '\'', '`']).filter(|word| word.chars().all(is_part));
        self.names.extend(upper.chain(quoted).filter(|word| word.len() > 1).map(str::to_owned));
    }
}

/// The values of `__ENV`.
#[derive(Debug, Clone, Default)]
pub(crate) struct Variables {
    /// The variables of `-e`, and those that the script names.
    pub(crate) named: BTreeMap<String, String>,
    /// The rest of the environment, if the script may compute names.
    pub(crate) others: BTreeMap<String, String>,
    pub(crate) usage: VariableUse,
}

impl Variables {
    /// Collects the variables. The environment overrides those of an archive, and `-e` overrides
    /// both.
    pub(crate) fn new(
        archived: BTreeMap<String, String>,
        environment: &BTreeMap<String, String>,
        from_flags: &BTreeMap<String, String>,
        usage: &Usage,
    ) -> Self {
        let (used, mut others): (BTreeMap<_, _>, BTreeMap<_, _>) =
            environment.clone().into_iter().partition(|(name, _)| usage.names.contains(name));

        let mut named = archived;
        named.extend(used);
        named.extend(from_flags.clone());
        others.retain(|name, _| usage.reads_any && !named.contains_key(name));

        let unnamed = if usage.reads_any { OtherVariables::Any } else { OtherVariables::OfRuntime };
        Self { named, others, usage: VariableUse { names: usage.names.clone(), others: unnamed } }
    }

    /// Returns the variables of code that runs on this machine.
    pub(crate) fn all(&self) -> BTreeMap<String, String> {
        self.others.clone().into_iter().chain(self.named.clone()).collect()
    }

    /// Returns the variables that the VUs get.
    pub(crate) fn for_vus(&self, is_local: bool) -> BTreeMap<String, String> {
        if is_local { self.all() } else { self.named.clone() }
    }

    /// Whether a script may look for a variable in a list or a copy of `__ENV`: its name starts
    /// with a word such as `HEADER_`, or it is a word or a value followed by a word such as
    /// `_HOST`.
    fn is_likely(&self, name: &str, usage: &Usage) -> bool {
        let is_known = |start: &str| {
            usage
                .names
                .iter()
                .chain(self.named.values())
                .any(|word| word.eq_ignore_ascii_case(start))
        };
        name.match_indices('_').any(|(at, _)| {
            (at > 1 && usage.names.contains(&name[..=at]))
                || (usage.names.contains(&name[at..]) && is_known(&name[..at]))
        })
    }

    /// Lists in the bundle the variables that its VUs do not get, so that they can report a miss.
    pub(crate) fn record_withheld(&self, bundle: &mut Bundle, usage: &Usage, is_local: bool) {
        let environment = &mut bundle.environment;
        environment.is_guarded = usage.reads_any || usage.writes;
        environment.withheld =
            if is_local { Vec::new() } else { self.others.keys().cloned().collect() };
        let likely = environment.withheld.iter().filter(|name| self.is_likely(name, usage));
        environment.likely = likely.cloned().collect();
    }
}
