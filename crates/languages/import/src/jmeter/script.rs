//! Pre-processors whose scripts only set variables to simple expressions.

use super::Reader;
use super::condition::Language;
use super::tree::Element;
use crate::expression::stringified;
use crate::step::Step;

/// The name and the code of the value in `vars.put("name", value)`.
fn assignment(line: &str) -> Option<(&str, &str)> {
    let arguments =
        line.trim().trim_end_matches(';').strip_prefix("vars.put(")?.strip_suffix(')')?;
    let (name, value) = arguments.split_once(',')?;
    let name = name.trim().strip_prefix(['"', '\''])?.strip_suffix(['"', '\''])?;
    (!name.contains('$')).then_some((name, value))
}

/// The variables that a script sets, as far as its lines show them.
pub(super) fn variables_set(element: &Element) -> impl Iterator<Item = &str> {
    element.text("script").lines().filter_map(assignment).map(|(name, _)| name)
}

impl Reader<'_, '_, '_> {
    /// `None` for any other element.
    pub(super) fn assignments(&mut self, element: &Element) -> Option<Vec<Step>> {
        let is_groovy = element.kind() == "JSR223PreProcessor"
            && ["", "groovy"].contains(&element.text("scriptLanguage"));
        let script = element.text("script");
        // JMeter can cache a script with the first values of its `${variables}`.
        if !(is_groovy || element.kind() == "BeanShellPreProcessor")
            || !element.text("filename").is_empty()
            || script.contains('$')
        {
            return None;
        }
        element.text("cacheKey");
        let is_needed = |line: &&str| {
            let is_log = line.starts_with("log.") && !line.contains("vars.put");
            !(line.is_empty() || line.starts_with("//") || is_log)
        };
        let step = |line| {
            let (name, value) = assignment(line)?;
            let value =
                self.computed(&value.into(), Language::Groovy).filter(|it| !it.contains(" ? "))?;
            Some(Step::Set { variable: name.to_owned(), value: stringified(&value) })
        };
        script.lines().map(str::trim).filter(is_needed).map(step).collect()
    }
}
