//! JMeter's functions as expressions.

use super::Reader;
use super::condition::Language;
use super::tree::Element;
use crate::expression::{string_literal, variable};
use crate::step::Step;
use crate::text::{Piece, Text};

const MONTHS: &str =
    "January February March April May June July August September October November December";
/// Longest random string that is built from the characters of a plan.
const PICKS_MAX: usize = 200;

/// A time in milliseconds, formatted by a pattern of Java.
fn time(millis: &str, mut pattern: &str) -> Option<Text> {
    let formatted = |format: &str| format!("time_format({millis}, {})", string_literal(format));
    let (mut text, mut format) = (Text::default(), String::new());
    while let Some(c) = pattern.chars().next() {
        let rest = pattern.trim_start_matches(c);
        let (run, rest) = match c {
            '\'' => pattern[1..].split_once('\'')?,
            _ => (&pattern[..pattern.len() - rest.len()], rest),
        };
        pattern = rest;
        let number = |format| format!("int({})", formatted(format));
        let (directive, computed) = match run {
            _ if !c.is_ascii_alphabetic() => (run.replace('%', "%%"), None),
            "yyyy" | "MM" | "MMM" | "dd" | "EEE" | "HH" | "mm" | "ss" | "SSS" | "X" | "XXX"
            | "Z" => {
                let pairs = "yyyy%Y MM%m MMM%b dd%d EEE%a HH%H mm%M ss%S SSS%L X=Z XXX=Z Z=+0000";
                let found = pairs
                    .split(' ')
                    .find_map(|it| it.strip_prefix(run).filter(|it| it.starts_with(['%', '='])));
                (found?.trim_start_matches('=').to_owned(), None)
            }
            "yy" => (String::new(), Some(format!("{}.slice(2, 4)", formatted("%Y")))),
            "M" => (String::new(), Some(number("%m"))),
            "d" => (String::new(), Some(number("%d"))),
            "H" => (String::new(), Some(number("%H"))),
            "MMMM" => {
                (String::new(), Some(format!("\"{MONTHS}\".split(\" \")[{} - 1]", number("%m"))))
            }
            _ => return None,
        };
        format.push_str(&directive);
        if !format.is_empty() && (computed.is_some() || pattern.is_empty()) {
            text.push(Piece::Placeholder(formatted(&std::mem::take(&mut format))));
        }
        computed.into_iter().for_each(|expr| text.push(Piece::Placeholder(expr)));
    }
    Some(text)
}

/// The milliseconds of a duration such as `-P1DT2H`.
fn shift(duration: &str) -> Option<i64> {
    let (sign, duration) = duration.strip_prefix('-').map_or((1, duration), |rest| (-1, rest));
    let (days, rest) =
        duration.strip_prefix('P').map(|it| it.split_once('T').unwrap_or((it, "")))?;
    let parts = days.split_inclusive('D').chain(rest.split_inclusive(['H', 'M', 'S']));
    let mut seconds = parts.map(|part| {
        let units = [('D', 86_400), ('H', 3_600), ('M', 60), ('S', 1)];
        let (count, unit) = units.iter().find_map(|it| Some((part.strip_suffix(it.0)?, it.1)))?;
        Some(i64::from(count.parse::<i32>().ok()?) * unit)
    });
    seconds.try_fold(0, |sum, it| Some(sum + it?)).map(|seconds| sign * seconds * 1_000)
}

/// The position of the argument that names a variable for the result.
fn result_at(name: &str) -> Option<usize> {
    Some(match name {
        "__time" | "__counter" | "__base64Encode" | "__base64Decode" | "__property" | "__env"
        | "__jexl2" | "__jexl3" | "__groovy" | "__javaScript" | "__uppercase" | "__lowercase" => 1,
        "__Random" | "__RandomString" | "__changeCase" | "__FileToString" => 2,
        "__digest" | "__timeShift" => 4,
        _ => return None,
    })
}

/// The variable in which a call stores its result, if any.
pub(super) fn result_variable<'a>(name: &str, arguments: &[&'a str]) -> Option<&'a str> {
    let last =
        || arguments.last().filter(|it| it.trim().parse::<i64>().is_err() && arguments.len() > 2);
    let found = if name.ends_with("Sum") { last() } else { arguments.get(result_at(name)?) };
    found.map(|it| it.trim()).filter(|it| !it.is_empty() && !it.contains("${"))
}

impl Reader<'_, '_, '_> {
    fn dated(&mut self, millis: &str, pattern: &str, element: &Element) -> Option<Text> {
        let pattern = match pattern {
            "" => return Some(Text::placeholder(millis.to_owned())),
            "YMD" => "yyyyMMdd",
            "HMS" => "HHmmss",
            "YMDHMS" => "yyyyMMdd-HHmmss",
            _ if let Some(Ok(unit @ 1..)) = pattern.strip_prefix('/').map(str::parse::<u32>) => {
                return Some(Text::placeholder(format!("({millis} / {unit})")));
            }
            _ => pattern,
        };
        self.test.report.remark(&element.place(), "dates are in UTC, and in English");
        time(millis, pattern)
    }

    fn evaluated(&mut self, name: &str, given: &[Text], element: &Element) -> Option<Text> {
        let text = |at: usize| given.get(at).cloned().unwrap_or_default();
        let fixed = |at: usize| given.get(at).map_or(Some(""), Text::as_literal);
        let first = text(0).string_expression();
        Some(Text::placeholder(match name {
            "__P" => self.test.declare_env(fixed(0)?.trim(), given.get(1).and(fixed(1))),
            "__property" | "__env" => {
                self.test.declare_env(fixed(0)?.trim(), given.get(2).and(fixed(2)))
            }
            "__threadNum" => "vu.id".to_owned(),
            "__threadGroupName" => return Some(self.group.name.as_str().into()),
            "__UUID" => "uuid()".to_owned(),
            "__Random" => {
                let [low, high] = [0, 1].map(|at| self.whole(&text(at)));
                let is_empty =
                    matches!((low.parse::<i64>(), high.parse()), (Ok(low), Ok(high)) if low > high);
                (!is_empty).then(|| format!("random_int({low}, {high})"))?
            }
            "__RandomString" => {
                let count: usize = self.value_of(&text(0))?.trim().parse().ok()?;
                let letters: Vec<String> =
                    fixed(1)?.trim().chars().map(|it| string_literal(&it.to_string())).collect();
                if letters.is_empty() {
                    self.note(element, "a random string has letters and digits, not any character");
                    return (count <= 1 << 16)
                        .then(|| Text::placeholder(format!("random_string({count})")));
                }
                let own = self.state(name, "letters", &format!("[{}]", letters.join(", ")));
                let picks = (count <= PICKS_MAX)
                    .then(|| vec![format!("pick({})", variable(&own)); count])?;
                format!("[{}].join(\"\")", picks.join(", "))
            }
            "__counter" => {
                let is_shared = !fixed(0)?.trim().eq_ignore_ascii_case("true");
                format!("({} + 1)", self.position(name, "counter", is_shared, element))
            }
            "__time" => return self.dated("now", fixed(0)?, element),
            "__timeShift" if fixed(1)?.is_empty() && fixed(3)?.is_empty() => {
                return self.dated(
                    &format!("(now + {})", shift(fixed(2)?.trim())?),
                    fixed(0)?,
                    element,
                );
            }
            "__urlencode" => format!("url_encode({first}).replace(\"%20\", \"+\")"),
            "__urldecode" => format!("url_decode({first}.replace(\"+\", \" \"))"),
            "__base64Encode" => format!("base64({first})"),
            "__base64Decode" => format!("base64_decode({first})"),
            "__unescapeHtml" => format!("html_decode({first})"),
            "__lowercase" => format!("{first}.lower()"),
            "__uppercase" => format!("{first}.upper()"),
            "__changeCase" => match &*fixed(1)?.trim().to_lowercase() {
                "" | "upper" => format!("{first}.upper()"),
                "lower" => format!("{first}.lower()"),
                _ => return None,
            },
            "__digest" => {
                let kind = fixed(0)?.trim().to_lowercase().replace('-', "");
                ["md5", "sha1", "sha256", "sha384", "sha512"].contains(&&*kind).then_some(())?;
                let case = if fixed(3)?.trim() == "true" { ".upper()" } else { "" };
                format!("hash(\"{kind}\", {}){case}", text(1).and(text(2)).string_expression())
            }
            "__intSum" | "__longSum" => {
                let terms: Vec<String> = given.iter().map(|it| self.whole(it)).collect();
                format!("({})", terms.join(" + "))
            }
            "__V" | "__evalVar" => self.indirect(&text(0))?,
            "__eval" => return Some(text(0)).filter(|it| self.value_of(it).is_some()),
            "__FileToString" => {
                let bytes = (self.test.options.read_file)(&self.value_of(&text(0))?)?;
                return Some(String::from_utf8(bytes).ok()?.as_str().into());
            }
            _ => self.computed(&text(0), Language::of(name)?)?,
        }))
    }

    /// `name` is part of the plan's text, so its address identifies the call.
    pub(super) fn function(
        &mut self,
        name: &str,
        given: &[Text],
        element: &Element,
    ) -> Option<Text> {
        let value = self.evaluated(name, given, element)?;
        let written: Vec<&str> = given.iter().map(|it| it.as_literal().unwrap_or("${}")).collect();
        let Some(result) = result_variable(name, &written) else { return Some(value) };
        self.before.push(Step::Set { variable: result.to_owned(), value: value.expression() });
        Some(Text::placeholder(variable(result)))
    }
}
