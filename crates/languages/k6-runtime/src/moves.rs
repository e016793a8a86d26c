//! Finds out from the source of a script how a move of its VUs affects it.

use hyperscale_engine::MoveEffects;

/// The names under which a script reads the number of a VU's iteration.
const VU_ITERATION_NAMES: [&str; 3] = ["__ITER", "iterationInScenario", "vu.iterationInInstance"];

pub(crate) fn move_effects<'a>(sources: impl Iterator<Item = &'a str>) -> MoveEffects {
    let mut reads_numbers = false;
    let mut needs_iteration_zero = false;
    for source in sources {
        reads_numbers |= source.contains("iterationInTest");
        for (at, name) in VU_ITERATION_NAMES.iter().flat_map(|name| source.match_indices(name)) {
            reads_numbers = true;

            let before = &source[..at];
            let after = &source[at + name.len()..];
            needs_iteration_zero |= is_test_for_zero(before, after)
                || copy_name(before, after).is_some_and(|copy| is_tested_for_zero(source, copy));
        }
    }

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

/// Whether any use of a variable tells 0 from other values. Scopes are ignored, because repeating
/// iteration 0 needlessly does less harm than skipping a login.
fn is_tested_for_zero(source: &str, variable: &str) -> bool {
    source.match_indices(variable).any(|(at, _)| {
        let before = &source[..at];
        let after = &source[at + variable.len()..];
        let is_whole_name = !before.ends_with(is_in_operand) && !after.starts_with(is_in_operand);
        is_whole_name && is_test_for_zero(before, after)
    })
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
