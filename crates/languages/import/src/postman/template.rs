//! Text with Postman's `{{variables}}`.

use std::sync::LazyLock;

use regex::Regex;

use crate::expression::variable;
use crate::report::Report;
use crate::text::{Piece, Text};

/// The expression for one of Postman's dynamic variables.
fn dynamic(name: &str) -> Option<String> {
    let kind = match name {
        "$guid" | "$randomUUID" => return Some("uuid()".to_owned()),
        "$timestamp" => return Some("(now / 1000)".to_owned()),
        "$isoTimestamp" => return Some("time_format(now, \"%FT%T.%LZ\")".to_owned()),
        "$randomInt" => return Some("random_int(0, 1000)".to_owned()),
        "$randomBoolean" => return Some("pick([true, false])".to_owned()),
        "$randomAlphaNumeric" => return Some("random_string(1)".to_owned()),
        "$randomPassword" => return Some("random_string(15)".to_owned()),
        "$randomIP" => {
            return Some(format!("({})", ["string(random_int(1, 254))"; 4].join(" + \".\" + ")));
        }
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
        | "$randomPhrase" => "sentence",
        "$randomLoremSentence" | "$randomWords" | "$randomLoremWords" => "sentence",
        _ => return None,
    };
    Some(format!("fake(\"{kind}\")"))
}

pub(super) fn template(mut rest: &str, place: &str, report: &mut Report) -> Text {
    let mut text = Text::default();
    while let Some((before, after)) = rest.split_once("}}") {
        rest = after;
        let Some((fixed, name)) = before
            .rsplit_once("{{")
            .filter(|(_, name)| !name.is_empty() && !name.contains(['{', '}', '\n']))
        else {
            text = text.and(before).and("}}");
            continue;
        };
        let known = dynamic(name);
        if name.starts_with('$') {
            report.count_element(
                place,
                known
                    .as_ref()
                    .map(drop)
                    .ok_or_else(|| format!("the dynamic variable `{name}` is not translated")),
            );
        }
        text.push_str(fixed);
        text.push(Piece::Placeholder(known.unwrap_or_else(|| variable(name))));
    }
    text.and(rest)
}

/// The variables whose name has a variable, such as `{{a{{index}}}}`, each with that name.
pub(super) fn nested(text: &str) -> Vec<(&str, &str)> {
    static NESTED: LazyLock<Option<Regex>> =
        LazyLock::new(|| Regex::new(r#"\{\{((?:[^{}"]*\{\{[^{}]+\}\})+[^{}"]*)\}\}"#).ok());
    let all = NESTED.iter().flat_map(|it| it.captures_iter(text));
    all.map(|found| found.extract()).map(|(whole, [name])| (whole, name)).collect()
}
