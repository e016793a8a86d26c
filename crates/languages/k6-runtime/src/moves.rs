//! Finds out from the source of a script how a move of its VUs affects it.

use hyperscale_engine::MoveEffects;

/// The names under which a script reads the number of a VU's iteration.
const VU_ITERATION_NAMES: [&str; 3] = ["__ITER", "iterationInScenario", "vu.iterationInInstance"];

/// Each alias costs a pass over the source. A script with more is assumed to check for 0.
const ALIASES_MAX: usize = 64;

/// A place that the number of a VU's iteration reaches.
#[derive(Clone, Copy, PartialEq)]
enum Alias<'a> {
    Variable { name: &'a str, source: &'a str },
    Argument { function: &'a str, position: usize },
}

pub(crate) fn move_effects<'a>(sources: impl Iterator<Item = &'a str>) -> MoveEffects {
    let sources: Vec<&str> = sources.collect();
    let is_read = |name: &str| sources.iter().any(|source| source.contains(name));
    let reads_numbers = is_read("iterationInTest") || VU_ITERATION_NAMES.into_iter().any(is_read);
    let needs_iteration_zero = checks_for_iteration_zero(&sources);

    let mut warnings = vec!["their global variables were reset, so they may have repeated data"];
    if needs_iteration_zero {
        warnings.push("they repeated iteration 0, because the script checks for that number");
    }

    let mut warnings_without_counts = Vec::new();
    if reads_numbers {
        warnings_without_counts
            .push("they counted from 0 again, so they may have repeated iteration numbers");
    }
    MoveEffects { needs_iteration_zero, warnings_without_counts, warnings }
}

/// The variable that the code around a number copies it to, as in `const round = __ITER`.
fn copy_name<'a>(before: &'a str, after: &'a str) -> Option<&'a str> {
    let after = after.trim_start_matches([' ', '\t']);

    let name = if let Some(renamed) = after.strip_prefix(':') {
        // This is a pattern such as `{ iterationInScenario: round }`.
        renamed.trim_start().split(|c| !is_in_operand(c)).next()?
    } else if after.starts_with([';', ',', '\r', '\n']) || after.starts_with("//") {
        let target = before.trim_end_matches(is_in_operand).trim_end().strip_suffix('=')?;
        target.trim_end().rsplit(|c| !is_in_operand(c)).next()?
    } else {
        return None;
    };
    (!name.is_empty()).then_some(name)
}

/// Follows the number through copies and calls, to a use that tells 0 from other values. Scopes are
/// ignored, because repeating iteration 0 needlessly does less harm than skipping a login.
fn checks_for_iteration_zero(sources: &[&str]) -> bool {
    let mut pending = Vec::new();
    for &source in sources {
        let names = VU_ITERATION_NAMES.into_iter().filter(|name| source.contains(*name));
        pending.extend(names.map(|name| Alias::Variable { name, source }));
    }

    let limit = pending.len() + ALIASES_MAX;
    let mut visited = Vec::new();
    while let Some(alias) = pending.pop() {
        if visited.contains(&alias) {
            continue;
        }
        if visited.len() == limit {
            return true;
        }
        visited.push(alias);

        match alias {
            Alias::Variable { name, source } => {
                // Only k6's own names can follow a path, such as `exec.vu.`.
                let is_original = VU_ITERATION_NAMES.contains(&name);
                let uses = uses_of(name, source)
                    .filter(|(before, _)| is_original || !before.ends_with('.'));
                for (before, after) in uses {
                    if is_test_for_zero(before, after) {
                        return true;
                    }
                    pending.extend(
                        copy_name(before, after).map(|name| Alias::Variable { name, source }),
                    );
                    pending.extend(call_argument(before, after));
                }
            }
            Alias::Argument { function, position } => {
                for &source in sources {
                    let names = uses_of(function, source)
                        .filter_map(|(_, after)| parameter_name(after, position));
                    pending.extend(names.map(|name| Alias::Variable { name, source }));
                }
            }
        }
    }
    false
}

/// The code before and after each use of a name.
fn uses_of<'a>(name: &'a str, source: &'a str) -> impl Iterator<Item = (&'a str, &'a str)> {
    source
        .match_indices(name)
        .map(move |(at, _)| (&source[..at], &source[at + name.len()..]))
        .filter(|(before, after)| {
            !before.ends_with(is_in_name) && !after.starts_with(is_in_operand)
        })
}

/// The argument that consists of nothing but a number, as in `start(user, __ITER)`.
fn call_argument<'a>(before: &'a str, after: &str) -> Option<Alias<'a>> {
    let before = before.trim_end_matches(is_in_operand).trim_end();
    if !before.ends_with(['(', ',']) || !after.trim_start().starts_with([')', ',']) {
        return None;
    }

    let mut depth = 0_usize;
    let mut position = 0;
    for (at, character) in before.char_indices().rev() {
        match character {
            '(' if depth == 0 => {
                let function = before[..at].trim_end().rsplit(|c| !is_in_name(c)).next()?;
                // The parameters of an anonymous function only look like arguments.
                let is_call = !matches!(function, "" | "function" | "async");
                return is_call.then_some(Alias::Argument { function, position });
            }
            ',' if depth == 0 => position += 1,
            ')' | ']' | '}' => depth += 1,
            '(' | '[' | '{' => depth = depth.checked_sub(1)?,
            _ => {}
        }
    }
    None
}

/// The parameter at a position, if the code after a function's name defines that function.
fn parameter_name(after: &str, position: usize) -> Option<&str> {
    let mut definition = after.trim_start();
    for prefix in ["=", ":", "async", "function"] {
        definition = definition.strip_prefix(prefix).unwrap_or(definition).trim_start();
    }

    let (parameters, body) = match definition.strip_prefix('(') {
        Some(list) => list.split_once(')')?,
        None => definition.split_at(definition.find(|c| !is_in_name(c))?),
    };
    // A colon begins a return type in TypeScript.
    let is_definition =
        ["{", "=>", ":"].into_iter().any(|start| body.trim_start().starts_with(start));

    let parameter = parameters.split(',').nth(position)?;
    let name = parameter.trim_start().split(|c| !is_in_name(c)).next()?;
    (is_definition && !name.is_empty()).then_some(name)
}

fn is_in_name(character: char) -> bool {
    character != '.' && is_in_operand(character)
}

fn is_in_operand(character: char) -> bool {
    character.is_alphanumeric() || "_$.".contains(character)
}

/// Whether the code around a number tells 0 from all other values, as in `__ITER === 0`.
fn is_test_for_zero(before: &str, after: &str) -> bool {
    let is_operator = |c: char| "=!<>".contains(c);

    let after = after.trim_start();
    let (operator, rest) = after.split_at(after.find(|c| !is_operator(c)).unwrap_or(after.len()));
    let operand = rest.trim_start().split(|c| !is_in_operand(c)).next().unwrap_or_default();
    if matches!(
        (operator, operand),
        ("==" | "===" | "!=" | "!==" | ">" | "<=", "0") | ("<" | ">=", "1")
    ) {
        return true;
    }
    if after.starts_with('%') {
        return false;
    }

    // The name may follow a path such as `exec.vu.`.
    let before = before.trim_end_matches(is_in_operand).trim_end();
    if after.starts_with(')')
        && let Some(statement) = before.strip_suffix('(')
    {
        let keyword = statement.trim_end().rsplit(|c| !is_in_operand(c)).next();
        return matches!(keyword, Some("if" | "switch"));
    }

    // Minifiers write `!__ITER` or `0===__ITER`.
    let (rest, operator) = before.split_at(before.trim_end_matches(is_operator).len());
    let operand = rest.trim_end().rsplit(|c| !is_in_operand(c)).next().unwrap_or_default();
    matches!((operand, operator), (_, "!") | ("0", "==" | "===" | "!=" | "!==" | "<"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_check_for_iteration_zero_may_be_in_another_module() {
        let sources = ["export function start(n) { if (n === 0) login(); }", "start(__ITER);"];

        assert!(move_effects(sources.into_iter()).needs_iteration_zero);
    }

    #[test]
    fn only_a_script_that_checks_for_iteration_zero_repeats_it() {
        let cases = [
            ("if (__ITER === 0) login();", true),
            ("if (exec.vu.iterationInScenario<1) login();", true),
            ("if (!exec.vu.iterationInInstance) login();", true),
            ("0==__ITER&&login()", true),
            ("if (__ITER > 0) return;", true),
            ("const round = __ITER; if (round === 0) login();", true),
            ("let i = exec.vu.iterationInScenario\nif (!i) login()", true),
            ("const { iterationInScenario: n } = exec.vu; if (n < 1) login();", true),
            ("if (__ITER) browse(); else login();", true),
            ("switch (__ITER) { case 0: login(); }", true),
            ("const i = __ITER; if (pi === 0 || !items || row.i == 0) get(i);", false),
            ("function start(n) { if (n === 0) login(); } start(__ITER);", true),
            ("const start = async (user, n) => { if (!n) login(); }; start(f(1), __ITER);", true),
            ("const start = n => n < 1 && login(); const i = __ITER; auth.start(i);", true),
            ("function a(x) { b(x); } const b = function (y) { return !y; }; a(__ITER);", true),
            ("function row(n) { return data[n % 7] || row(n); } row(__ITER);", false),
            ("function send(n, body) { if (!body) get(n); } send(__ITER, text);", false),
            ("function f(n) { return !n; } f(data[__ITER % 7]); f([1, __ITER, 2]);", false),
            ("function f(n) { return !n; } console.log(__ITER);", false),
            ("const i = __ITER % 10; if (i === 0) report();", false),
            ("get(`/${__VU}/${__ITER}`)", false),
            ("if (__ITER % 10 === 0 || 0 === __ITER % 7) report();", false),
            ("if (__ITER < 10 || 20 == __ITER) report();", false),
            ("if (exec.scenario.iterationInTest === 0) seed();", false),
        ];

        for (source, expected) in cases {
            assert_eq!(
                move_effects([source].into_iter()).needs_iteration_zero,
                expected,
                "{source}"
            );
        }
    }
}
