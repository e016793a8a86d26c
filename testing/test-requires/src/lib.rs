//! Lets a test declare what it needs from the machine. Use this crate only as a dev-dependency.
//!
//! ```text
//! #[needs("nginx", "python:httpbin")]
//! #[test]
//! fn a_login_works_behind_nginx() { … }
//! ```
//!
//! If something is missing, `cargo test` reports the test as ignored, with the reason. With
//! `HYPERSCALE_REQUIRE_ALL=1` no test is ignored, so it fails where it uses the missing thing. A
//! test must therefore never look for its needs itself. `needs.txt` lists the valid names.

use proc_macro::{Delimiter, TokenStream, TokenTree};

/// A line for each need: its name, a tab, and a description if this machine lacks it.
const NEEDS: &str = include_str!(concat!(env!("OUT_DIR"), "/needs.tsv"));

/// Ignores the test on a machine that lacks one of the named things. It must precede `#[test]`.
#[proc_macro_attribute]
pub fn needs(names: TokenStream, test: TokenStream) -> TokenStream {
    let prefix = match lacks(names) {
        Err(problem) => format!("compile_error!({problem:?});"),
        Ok(_) if !is_test(&test) => r##"compile_error!("put `#[needs]` above `#[test]`");"##.into(),
        Ok(lacks) if lacks.is_empty() => return test,
        Ok(lacks) => format!("#[ignore = {:?}]", format!("needs {}", lacks.join(", "))),
    };
    #[expect(clippy::expect_used, reason = "`{:?}` writes a valid string literal")]
    let prefix: TokenStream = prefix.parse().expect("valid tokens");
    prefix.into_iter().chain(test).collect()
}

fn lacks(names: TokenStream) -> Result<Vec<&'static str>, String> {
    let mut lacks = Vec::new();
    for token in names.into_iter().map(|token| token.to_string()).filter(|token| token != ",") {
        let mut known = NEEDS.lines().filter_map(|line| line.split_once('\t'));
        match known.find(|(name, _)| format!("{name:?}") == token) {
            None => {
                return Err(format!(
                    "unknown need {token}: add it to testing/test-requires/needs.txt"
                ));
            }
            Some((_, "")) => {}
            Some((_, lack)) => lacks.push(lack),
        }
    }
    Ok(lacks)
}

/// A `#[test]` above `#[needs]` is expanded first, and would miss the `#[ignore]`.
fn is_test(item: &TokenStream) -> bool {
    item.clone().into_iter().any(|token| match token {
        TokenTree::Group(attribute) if attribute.delimiter() == Delimiter::Bracket => {
            attribute.stream().into_iter().any(|word| word.to_string() == "test")
        }
        _ => false,
    })
}
