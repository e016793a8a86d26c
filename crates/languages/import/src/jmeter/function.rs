//! Translates JMeter's functions, such as `${__Random(1,9)}`, into expressions.
//!
//! Each translation returns `None` if it does not support the arguments. Its comment shows the
//! function's parameters in JMeter, where `result` names a variable that also gets the value.

mod date;

use super::Reader;
use super::condition::Language;
use super::cursor::{BEFORE_FIRST, Sharing};
use super::steps::assign;
use super::tree::Element;
use crate::expression::{string_literal, variable};
use crate::text::Text;

/// The longest string that `random_string()` generates.
const RANDOM_STRING_LENGTH_MAX: usize = 1 << 16;
/// The longest random string from a custom alphabet, which takes one `pick()` per character.
const PICKS_MAX: usize = 200;

/// A function call whose arguments have been translated.
pub(super) struct Call<'c> {
    /// The function's name. It is a slice of the plan's text, so its address identifies the call.
    pub(super) name: &'c str,
    pub(super) arguments: Vec<Text>,
    /// The element that contains the call, for notes.
    pub(super) element: &'c Element,
}

impl Call<'_> {
    /// Returns an argument. A missing one is empty.
    fn argument(&self, index: usize) -> Text {
        self.arguments.get(index).cloned().unwrap_or_default()
    }

    /// Like [`Self::argument`], but returns `None` if the argument has variables or functions.
    fn literal(&self, index: usize) -> Option<&str> {
        self.arguments.get(index).map_or(Some(""), Text::as_literal)
    }
}

/// Returns the variable in which a call also stores its result, unless its name is computed.
pub(super) fn result_variable<'a>(function: &str, arguments: &[&'a str]) -> Option<&'a str> {
    let name = match function {
        "__time" | "__counter" | "__base64Encode" | "__base64Decode" | "__property" | "__env"
        | "__uppercase" | "__lowercase" => arguments.get(1)?,
        _ if Language::of_function(function).is_some() => arguments.get(1)?,
        "__Random" | "__RandomString" | "__changeCase" | "__FileToString" => arguments.get(2)?,
        "__digest" | "__timeShift" => arguments.get(4)?,
        // A sum has two or more terms. A last argument that is not a number is the variable.
        _ if function.ends_with("Sum") && arguments.len() > 2 => {
            arguments.last().filter(|last| last.trim().parse::<i64>().is_err())?
        }
        _ => return None,
    };

    let name = name.trim();
    if name.is_empty() || name.contains("${") { None } else { Some(name) }
}

impl Reader<'_, '_, '_> {
    /// Returns the value of a call. If the call has a result variable, a pending step sets that
    /// variable before the step that contains the call.
    pub(super) fn translate_call(&mut self, call: &Call<'_>) -> Option<Text> {
        let value = self.call_value(call)?;

        // An argument with placeholders cannot name the variable, so it counts as empty.
        let literals: Vec<&str> =
            call.arguments.iter().map(|argument| argument.as_literal().unwrap_or("")).collect();
        let Some(result) = result_variable(call.name, &literals) else { return Some(value) };

        self.pending_steps.push(assign(result, &value.expression()));
        Some(Text::placeholder(variable(result)))
    }

    fn call_value(&mut self, call: &Call<'_>) -> Option<Text> {
        match call.name {
            "__threadGroupName" => Some(self.group.name.as_str().into()),
            "__time" => self.formatted_time("now", call),
            "__timeShift" => self.shifted_time(call),
            "__FileToString" => self.file_content(call),
            // The test cannot evaluate text that it gets at run time, so the text must be constant.
            "__eval" => Some(call.argument(0)).filter(|text| self.constant_value(text).is_some()),
            _ => self.call_expression(call).map(Text::placeholder),
        }
    }

    /// Translates the functions whose value is a single expression.
    fn call_expression(&mut self, call: &Call<'_>) -> Option<String> {
        if let Some(language) = Language::of_function(call.name) {
            return self.code_value(&call.argument(0), language);
        }

        match call.name {
            "__P" | "__property" | "__env" => self.environment_variable(call),
            "__V" | "__evalVar" => self.indirect_variable(&call.argument(0)),
            "__threadNum" => Some("vu.id".to_owned()),
            "__counter" => self.call_counter(call),
            "__UUID" => Some("uuid()".to_owned()),
            "__Random" => self.random_integer(call),
            "__RandomString" => self.random_string(call),
            "__intSum" | "__longSum" => Some(self.sum(call)),
            "__digest" => digest(call),
            _ => string_conversion(call),
        }
    }

    /// `__P(name, default)`, `__property(name, result, default)`, or `__env(name, result, default)`
    fn environment_variable(&mut self, call: &Call<'_>) -> Option<String> {
        let default_index = if call.name == "__P" { 1 } else { 2 };
        let mut default = call.arguments.get(default_index).and_then(Text::as_literal);
        if call.name != "__env" {
            // `JMeterUtils.getPropDefault` trims a property's value, even if that is the default.
            default = default.map(str::trim_ascii);
        }

        Some(self.test.declare_env(call.literal(0)?.trim(), default))
    }

    /// `__counter(per_thread, result)`, which counts from 1 for each place that calls it.
    fn call_counter(&mut self, call: &Call<'_>) -> Option<String> {
        let sharing = Sharing::per_thread_if(call.literal(0)?.trim().eq_ignore_ascii_case("true"));
        let cursor = self.state_variable_at(call.name, "counter", BEFORE_FIRST);
        let count = self.advance_cursor_without_offset(&cursor, sharing, call.element);
        Some(format!("({count} + 1)"))
    }

    /// `__Random(minimum, maximum, result)`
    fn random_integer(&self, call: &Call<'_>) -> Option<String> {
        let minimum = self.integer_expression(&call.argument(0));
        let maximum = self.integer_expression(&call.argument(1));
        if let Ok(minimum) = minimum.parse::<i64>()
            && let Ok(maximum) = maximum.parse::<i64>()
            && minimum > maximum
        {
            return None;
        }
        Some(format!("random_int({minimum}, {maximum})"))
    }

    /// `__RandomString(length, alphabet, result)`
    fn random_string(&mut self, call: &Call<'_>) -> Option<String> {
        let length: usize = self.constant_value(&call.argument(0))?.trim().parse().ok()?;
        let alphabet = call.literal(1)?.trim();
        if alphabet.is_empty() {
            let message = "a random string has letters and digits, not any character";
            self.note_difference(call.element, message);
            return (length <= RANDOM_STRING_LENGTH_MAX)
                .then(|| format!("random_string({length})"));
        }

        let letters: Vec<String> =
            alphabet.chars().map(|c| string_literal(&c.to_string())).collect();
        let list =
            self.state_variable_at(call.name, "letters", &format!("[{}]", letters.join(", ")));
        if length > PICKS_MAX {
            return None;
        }
        let picks = vec![format!("pick({})", variable(&list)); length];
        Some(format!("[{}].join(\"\")", picks.join(", ")))
    }

    /// `__intSum(a, b, …, result)`. The name of a result variable is not a number, so it adds 0.
    fn sum(&self, call: &Call<'_>) -> String {
        let terms: Vec<String> =
            call.arguments.iter().map(|term| self.integer_expression(term)).collect();
        format!("({})", terms.join(" + "))
    }

    /// `__FileToString(path, encoding, result)`. The file is read now, and must be UTF-8.
    fn file_content(&self, call: &Call<'_>) -> Option<Text> {
        let path = self.constant_value(&call.argument(0))?;
        let bytes = (self.test.options.read_file)(&path)?;
        Some(String::from_utf8(bytes).ok()?.as_str().into())
    }

    /// `__timeShift(format, date, duration, locale, result)`, without a date or a locale.
    fn shifted_time(&mut self, call: &Call<'_>) -> Option<Text> {
        if !call.argument(1).is_empty() || !call.argument(3).is_empty() {
            return None;
        }
        let shift = date::duration_millis(call.literal(2)?.trim())?;
        self.formatted_time(&format!("(now + {shift})"), call)
    }

    /// Formats the expression `millis`, a Unix time, as the first argument of a call says.
    fn formatted_time(&mut self, millis: &str, call: &Call<'_>) -> Option<Text> {
        let format = call.literal(0)?;
        if format.is_empty() {
            return Some(Text::placeholder(millis.to_owned()));
        }
        // A format such as `/1000` gives the number in another unit.
        if let Some(Ok(divisor @ 1..)) = format.strip_prefix('/').map(str::parse::<u32>) {
            return Some(Text::placeholder(format!("({millis} / {divisor})")));
        }

        let pattern = match format {
            "YMD" => "yyyyMMdd",
            "HMS" => "HHmmss",
            "YMDHMS" => "yyyyMMdd-HHmmss",
            pattern => pattern,
        };
        self.remark(call.element, "dates are in UTC, and in English");
        date::format_time(millis, pattern)
    }
}

/// `__digest(algorithm, text, salt, upper_case, result)`
fn digest(call: &Call<'_>) -> Option<String> {
    let algorithm = call.literal(0)?.trim().to_lowercase().replace('-', "");
    if !matches!(algorithm.as_str(), "md5" | "sha1" | "sha256" | "sha384" | "sha512") {
        return None;
    }

    let salted = call.argument(1).and(call.argument(2)).string_expression();
    let case = if call.literal(3)?.trim() == "true" { ".upper()" } else { "" };
    Some(format!("hash(\"{algorithm}\", {salted}){case}"))
}

/// Translates the functions that encode, decode, or change the case of their first argument.
fn string_conversion(call: &Call<'_>) -> Option<String> {
    let text = call.argument(0).string_expression();
    Some(match call.name {
        // Java uses the encoding of forms, in which a space is `+`.
        "__urlencode" => format!("url_encode({text}).replace(\"%20\", \"+\")"),
        "__urldecode" => format!("url_decode({text}.replace(\"+\", \" \"))"),
        "__base64Encode" => format!("base64({text})"),
        "__base64Decode" => format!("base64_decode({text})"),
        "__unescapeHtml" => format!("html_decode({text})"),

        "__lowercase" => format!("{text}.lower()"),
        "__uppercase" => format!("{text}.upper()"),
        "__changeCase" => match call.literal(1)?.trim().to_lowercase().as_str() {
            "" | "upper" => format!("{text}.upper()"),
            "lower" => format!("{text}.lower()"),
            _ => return None,
        },
        _ => return None,
    })
}
