//! Parses text with Postman's `{{variables}}`.
//!
//! A name that starts with `$` is a *dynamic variable*, for which Postman generates a new value at
//! each use.

use std::sync::LazyLock;

use regex::Regex;

use crate::expression::variable;
use crate::report::Report;
use crate::text::{Piece, Text};

/// Turns each variable into a placeholder, and counts the dynamic ones in the report.
pub(super) fn parse_template(template: &str, place: &str, report: &mut Report) -> Text {
    let mut text = Text::default();
    let mut rest = template;

    while let Some((before, after)) = rest.split_once("}}") {
        match before.rsplit_once("{{") {
            Some((literal, name)) if !name.is_empty() && !name.contains(['{', '}', '\n']) => {
                text.push_str(literal);
                text.push(Piece::Placeholder(variable_expression(name, place, report)));
            }
            // The braces belong to the text, which may be JSON.
            _ => text = text.and(before).and("}}"),
        }
        rest = after;
    }
    text.and(rest)
}

/// Returns the names of the variables in a text.
pub(super) fn variable_names(template: &str) -> impl Iterator<Item = &str> {
    let after_openings = template.split("{{").skip(1);
    after_openings.filter_map(|text| text.split_once("}}")).map(|(name, _)| name)
}

/// A reference to a variable whose name contains another variable.
pub(super) struct NestedReference<'t> {
    /// For example, `{{url_{{stage}}}}`.
    pub(super) with_braces: &'t str,
    /// For example, `url_{{stage}}`.
    pub(super) name: &'t str,
}

pub(super) fn nested_references(text: &str) -> Vec<NestedReference<'_>> {
    static NESTED: LazyLock<Option<Regex>> =
        LazyLock::new(|| Regex::new(r#"\{\{((?:[^{}"]*\{\{[^{}]+\}\})+[^{}"]*)\}\}"#).ok());

    let matches = NESTED.iter().flat_map(|regex| regex.captures_iter(text));
    let references = matches.map(|captures| {
        let (with_braces, [name]) = captures.extract();
        NestedReference { with_braces, name }
    });
    references.collect()
}

fn variable_expression(name: &str, place: &str, report: &mut Report) -> String {
    if let Some(expr) = dynamic_expression(name) {
        report.elements.add(true);
        return expr;
    }

    if name.starts_with('$') {
        let message = format!("the dynamic variable `{name}` is not translated");
        report.count_untranslated_element(place, &message);
    }
    variable(name)
}

/// Returns the expression that generates the values of a dynamic variable.
fn dynamic_expression(name: &str) -> Option<String> {
    Some(match name {
        "$guid" | "$randomUUID" => "uuid()".to_owned(),
        "$timestamp" => "(now / 1000)".to_owned(),
        "$isoTimestamp" => "time_format(now, \"%FT%T.%LZ\")".to_owned(),
        "$randomInt" => "random_int(0, 1000)".to_owned(),
        "$randomBoolean" => "pick([true, false])".to_owned(),
        "$randomAlphaNumeric" => "random_string(1)".to_owned(),
        "$randomPassword" => "random_string(15)".to_owned(),
        "$randomIP" => format!("({})", ["string(random_int(1, 254))"; 4].join(" + \".\" + ")),
        _ => format!("fake(\"{}\")", fake_kind(name)?),
    })
}

/// Returns the argument of the function `fake` that comes closest to a dynamic variable.
fn fake_kind(name: &str) -> Option<&'static str> {
    Some(match name {
        "$randomFirstName" => "first_name",
        "$randomLastName" => "last_name",
        "$randomFullName" => "name",
        "$randomUserName" => "username",
        "$randomEmail" | "$randomExampleEmail" => "email",
        "$randomPhoneNumber" => "phone",
        "$randomCompanyName" => "company",
        "$randomStreetAddress" => "street",
        "$randomCity" => "city",
        "$randomCountry" => "country",
        "$randomWord" | "$randomLoremWord" | "$randomNoun" | "$randomVerb" | "$randomAdjective" => {
            "word"
        }
        "$randomLoremParagraph"
        | "$randomLoremText"
        | "$randomLoremSentences"
        | "$randomPhrase"
        | "$randomLoremSentence"
        | "$randomWords"
        | "$randomLoremWords" => "sentence",
        _ => return None,
    })
}
