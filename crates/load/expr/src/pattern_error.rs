//! The reasons why a regular expression, a path, or a selector does not compile.

use hyperscale_document::html::SelectorError;

/// A syntax error or an exceeded limit. The message is meant to follow a mention of the pattern.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages explain the fields")]
pub enum PatternError {
    #[error("it has more than {bytes_max} bytes")]
    TooLong { bytes_max: usize },
    #[error("it needs too much memory")]
    RegexTooLarge,
    #[error("{}", regex_error_summary(.0))]
    RegexSyntax(Box<regex::Error>),
    #[error("it is nested too deeply")]
    NestedTooDeeply,
    #[error("it can contain `..` at most {max} times")]
    TooManyDescents { max: usize },
    #[error("its selectors can multiply the matches by at most {max}")]
    TooManySelectors { max: usize },
    #[error("in a filter, a path from `$` must match at most one value")]
    CostlyFilter,
    #[error("a JSONPath starts with `$`")]
    MissingRoot,
    #[error("it ends within a name in quotes")]
    UnterminatedName,
    #[error("it has an unsupported selector")]
    UnsupportedSelector,
    #[error(transparent)]
    JsonPathSyntax(#[from] Box<serde_json_path::ParseError>),
    #[error("it has more than {max} brackets")]
    TooManyBrackets { max: usize },
    #[error("write the name of the attribute without quotes")]
    InvalidAttributeName,
    #[error("CSS cannot search text; use `xpath`")]
    TextSearchInCss,
    #[error("it looks like an XPath; use `xpath`")]
    XPathAsCss,
    #[error(transparent)]
    CssSyntax(SelectorError),
    #[error("it has more than {max} brackets and operators")]
    TooManyOperators { max: usize },
    #[error(transparent)]
    XPathSyntax(#[from] Box<xpath_eval::ParseError>),
    #[error(transparent)]
    XPathEvaluation(#[from] Box<xpath_eval::EvalError>),
}

/// Returns the last line of the library's message. The lines before it repeat the pattern.
fn regex_error_summary(error: &regex::Error) -> String {
    let text = error.to_string();
    text.lines().last().unwrap_or_default().trim_start_matches("error: ").to_owned()
}
