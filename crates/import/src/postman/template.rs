//! Text with Postman's `{{variables}}`.

use crate::report::Report;
use crate::text::{Piece, Text, variable};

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
        "$randomWord" | "$randomLoremWord" => "word",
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
            report.element(
                place,
                known
                    .as_ref()
                    .map(drop)
                    .ok_or_else(|| format!("the dynamic variable `{name}` is not translated")),
            );
        }
        text.push_str(fixed);
        text.push(Piece::Value(known.unwrap_or_else(|| variable(name))));
    }
    text.and(rest)
}
