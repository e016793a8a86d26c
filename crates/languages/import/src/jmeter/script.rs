//! Pre-processors in Groovy or BeanShell whose scripts only set variables to simple expressions.

use super::Reader;
use super::condition::Language;
use super::steps::assign;
use super::tree::Element;
use crate::expression::stringified;
use crate::step::Step;

/// A line of the form `vars.put("name", code)`.
struct Assignment<'s> {
    name: &'s str,
    code: &'s str,
}

impl<'s> Assignment<'s> {
    fn parse(line: &'s str) -> Option<Self> {
        let statement = line.trim().trim_end_matches(';');
        let arguments = statement.strip_prefix("vars.put(")?.strip_suffix(')')?;
        let (name, code) = arguments.split_once(',')?;
        let name = name.trim().strip_prefix(['"', '\''])?.strip_suffix(['"', '\''])?;

        let is_name_computed = name.contains('$');
        if is_name_computed { None } else { Some(Self { name, code }) }
    }
}

/// Returns the variables that an element's script sets with simple assignments.
pub(super) fn assigned_variables(element: &Element) -> impl Iterator<Item = &str> {
    element.text("script").lines().filter_map(Assignment::parse).map(|assignment| assignment.name)
}

impl Reader<'_, '_, '_> {
    /// Returns a step for each assignment of a script. Returns `None` if the element is not such a
    /// pre-processor, or if any line cannot be translated.
    pub(super) fn script_steps(&self, element: &Element) -> Option<Vec<Step>> {
        let script = inline_script(element)?;
        // JMeter can cache a script with the first values of its `${variables}`. Without any, the
        // cache makes no difference.
        if script.contains('$') {
            return None;
        }
        element.mark_read("cacheKey");

        let mut steps = Vec::new();
        for line in script.lines().map(str::trim).filter(|line| has_effect(line)) {
            let Assignment { name, code } = Assignment::parse(line)?;
            let value = self.code_value(&code.into(), Language::Groovy)?;

            // Code that can fail gives a conditional with an empty fallback. That is right for a
            // function, but a script would stop instead.
            if value.contains(" ? ") {
                return None;
            }
            steps.push(assign(name, &stringified(&value)));
        }
        Some(steps)
    }
}

/// Returns the script of a pre-processor in a supported language, unless it is in a separate file.
fn inline_script(element: &Element) -> Option<&str> {
    let script = element.text("script");
    let is_supported = match element.kind() {
        "JSR223PreProcessor" => matches!(element.text("scriptLanguage"), "" | "groovy"),
        kind => kind == "BeanShellPreProcessor",
    };
    (is_supported && element.text("filename").is_empty()).then_some(script)
}

fn has_effect(line: &str) -> bool {
    let only_logs = line.starts_with("log.") && !line.contains("vars.put");
    !(line.is_empty() || line.starts_with("//") || only_logs)
}
