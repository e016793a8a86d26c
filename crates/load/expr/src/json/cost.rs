//! Rejects JSONPaths that could block a core for long, before the library parses them.
//!
//! All functions take a *bare* path, from which the quoted strings have been removed.

use crate::pattern_error::PatternError;

/// Deepest nesting in a path: the library's parser tries alternatives at each level.
const PATH_NESTING_MAX: usize = 6;
/// Maximum number of `..` in a path: each traverses all results of the previous one.
const DESCENTS_MAX: usize = 2;
/// Maximum product of the selector counts of all brackets, each of which can repeat a match.
const SELECTORS_MAX: usize = 64;

pub(super) fn check_cost(bare: &str) -> Result<(), PatternError> {
    let selectors = selector_product(bare)?;
    if bare.matches("..").count() > DESCENTS_MAX {
        return Err(PatternError::TooManyDescents { max: DESCENTS_MAX });
    }
    if selectors > SELECTORS_MAX {
        return Err(PatternError::TooManySelectors { max: SELECTORS_MAX });
    }

    // Each `$` after the first is in a filter, and is evaluated again for each tested value.
    if bare.split('$').skip(2).any(starts_with_search) {
        return Err(PatternError::CostlyFilter);
    }
    Ok(())
}

/// Returns whether a path has only names and indexes, and therefore at most one match.
pub(super) fn is_singular(bare: &str) -> bool {
    !bare.contains(['*', '?', ':', ',']) && !bare.contains("..")
}

enum OpenGroup {
    Brackets {
        selectors: usize,
    },
    /// Its commas separate the arguments of a function, and do not count.
    Parentheses,
}

/// Multiplies the numbers of selectors in all brackets: `$[0,1][0,1,2]` gives 6. Fails if brackets,
/// parentheses and negations together are nested too deeply.
fn selector_product(bare: &str) -> Result<usize, PatternError> {
    let mut open = Vec::new();
    let mut product = 1usize;
    // Each negation counts as a level until the next group closes.
    let mut negations = 0;

    for (index, character) in bare.char_indices() {
        match (character, open.last_mut()) {
            ('[', _) => open.push(OpenGroup::Brackets { selectors: 1 }),
            ('(', _) => open.push(OpenGroup::Parentheses),
            ('!', _) if !bare[index..].starts_with("!=") => negations += 1,
            (',', Some(OpenGroup::Brackets { selectors })) => *selectors += 1,
            (']' | ')', Some(_)) => {
                if let Some(OpenGroup::Brackets { selectors }) = open.pop() {
                    product = product.saturating_mul(selectors);
                }
                negations = 0;
            }
            _ => {}
        }

        if open.len() + negations > PATH_NESTING_MAX {
            return Err(PatternError::NestedTooDeeply);
        }
    }
    Ok(product)
}

/// Returns whether the path before the next operator has a wildcard, a slice, a filter, or `..`.
fn starts_with_search(bare: &str) -> bool {
    let end = bare.find([' ', ')', '&', '|', '=', '<', '>']).unwrap_or(bare.len());
    bare[..end].contains(['*', ':', '?']) || bare[..end].contains("..")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn negations_count_as_nesting_but_inequalities_do_not() {
        let inequalities = format!("$[?{}]", ["@.a != 1"; PATH_NESTING_MAX].join(" && "));
        let negations = format!("$[?{}@.a]", "!".repeat(PATH_NESTING_MAX));

        assert!(matches!(selector_product(&inequalities), Ok(1)));
        assert!(matches!(selector_product(&negations), Err(PatternError::NestedTooDeeply)));
    }
}
