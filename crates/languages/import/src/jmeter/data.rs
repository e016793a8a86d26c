//! Elements that give variables new values at the start of each pass of their controller: data
//! sets, counters, random variables, and User Parameters.
//!
//! Their assignments are collected in the reader's pending steps, behind any steps that functions
//! in their settings need.

mod data_set;
mod source;
mod table;

use hyperscale_charset::DecodeError;
use hyperscale_data_files::ReadError;

pub(super) use self::source::DataSources;
use super::Reader;
use super::constant::PropertyError;
use super::cursor::{BEFORE_FIRST, Sharing};
use super::scope::Scope;
use super::steps::assign;
use super::tree::Element;
use crate::expression::{string_literal, variable};
use crate::step::Step;

/// The reason why a data set, a counter, or a random variable is not translated.
#[derive(Debug, thiserror::Error)]
pub(super) enum DataError {
    #[error(transparent)]
    Property(#[from] PropertyError),

    #[error("the data file `{file}` is not beside the plan, which does not name its columns")]
    MissingFile { file: String },
    #[error("cannot read `{file}`: {source}, or set the data set's file encoding in JMeter")]
    Decode { file: String, source: DecodeError },
    #[error("cannot read `{file}`: {source}")]
    Parse { file: String, source: ReadError },
    #[error("`{file}` has no rows")]
    NoRows { file: String },

    #[error("a counter that falls from above its maximum is not translated")]
    FallsFromAboveMaximum,
    #[error("a format for negative numbers is not translated")]
    FormattedNegativeNumber,
    #[error("the format `{format}` is not translated")]
    UnsupportedFormat { format: String },
}

/// The numbers that a Counter goes through.
struct CounterRange {
    start: i64,
    increment: i64,
    maximum: Option<i64>,
}

impl CounterRange {
    /// Returns the number of values after which the counter starts over, if it ever does.
    fn period(&self) -> Result<Option<i128>, DataError> {
        let Some(maximum) = self.maximum else { return Ok(None) };
        let span = i128::from(maximum) - i128::from(self.start);

        if self.increment > 0 {
            Ok(Some(span.max(0) / i128::from(self.increment) + 1))
        } else if self.increment < 0 && span < 0 {
            Err(DataError::FallsFromAboveMaximum)
        } else {
            Ok(None)
        }
    }
}

impl Reader<'_, '_, '_> {
    /// Returns the steps that an element runs at the start of each pass. Most kinds have none.
    pub(super) fn next_value_steps(
        &mut self,
        element: &Element,
        scope: &Scope<'_>,
    ) -> Result<Vec<Step>, DataError> {
        let result = match element.kind() {
            "CSVDataSet" | "RandomCSVDataSetConfig" => self.add_data_set(element, scope),
            "CounterConfig" => self.add_counter(element, scope),
            "RandomVariableConfig" => self.add_random_variable(element),
            "UserParameters" if element.is_true("UserParameters.per_iteration") => {
                return Ok(self.user_parameter_steps(element));
            }
            _ => return Ok(Vec::new()),
        };

        // The steps are taken out even after an error, so that no other element gets them.
        let steps = std::mem::take(&mut self.pending_steps);
        result.map(|()| steps)
    }

    /// Translates a Counter into `start + count % period * increment`. The count is a cursor: a
    /// variable that goes up from 0, for each VU or for all VUs together.
    fn add_counter(&mut self, counter: &Element, scope: &Scope<'_>) -> Result<(), DataError> {
        let name = self.constant_property(counter, "CounterConfig.name")?;
        let range = self.read_counter_range(counter)?;

        // `BEFORE_FIRST` is the initial value, -1, because a cursor advances before it is read.
        let cursor = self.state_variable(counter, &format!("{name} count"), BEFORE_FIRST);
        let sharing = Sharing::per_thread_if(counter.is_true("CounterConfig.per_user"));
        if counter.is_true("CounterConfig.reset_on_tg_iteration") && sharing == Sharing::PerThread {
            self.group.iteration_start.push(assign(&cursor, BEFORE_FIRST));
        }
        // A counter that all thread groups share continues where the earlier groups end. This also
        // records how far the current group advances it.
        let used_by_earlier_groups = self.register_cursor_use(&cursor, sharing, scope, counter);

        let format = self.constant_property(counter, "CounterConfig.format")?;
        let period = range.period()?;
        // This adds the pending step that advances the cursor, and returns an expression for it.
        let mut count = self.advance_cursor(&cursor, sharing);
        if used_by_earlier_groups > 0 {
            count = format!("({count} + {used_by_earlier_groups})");
        }
        if let Some(period) = period {
            count = format!("{count} % {period}");
        }

        let mut value = format!("{} + {count} * {}", range.start, range.increment);
        if !format.is_empty() {
            if range.start < 0 || range.increment < 0 {
                return Err(DataError::FormattedNegativeNumber);
            }
            value = format_number(&value, &format)?;
        }
        self.pending_steps.push(assign(&name, &value));
        Ok(())
    }

    fn read_counter_range(&mut self, counter: &Element) -> Result<CounterRange, PropertyError> {
        Ok(CounterRange {
            start: self.integer_property(counter, "CounterConfig.start")?,
            increment: self.integer_property(counter, "CounterConfig.incr")?,
            maximum: match counter.text("CounterConfig.end") {
                "" => None,
                _ => Some(self.integer_property(counter, "CounterConfig.end")?),
            },
        })
    }

    fn add_random_variable(&mut self, element: &Element) -> Result<(), DataError> {
        let minimum = self.integer_property(element, "minimumValue")?;
        let maximum = self.integer_property(element, "maximumValue")?.max(minimum);
        let name = self.constant_property(element, "variableName")?;
        let format = self.constant_property(element, "outputFormat")?;
        // Without a seed, it does not matter whether threads share their generator.
        element.mark_read("perThread");

        self.pending_steps.push(assign(&name, &format!("random_int({minimum}, {maximum})")));
        // Formatting is a separate step, because it can read the number twice.
        if !format.is_empty() {
            self.pending_steps.push(assign(&name, &format_number(&variable(&name), &format)?));
        }
        Ok(())
    }

    /// Translates User Parameters: a table with a row for each variable, and a column for each
    /// thread. If there are more threads than columns, the columns repeat.
    pub(super) fn user_parameter_steps(&mut self, element: &Element) -> Vec<Step> {
        let mut steps = Vec::new();
        for (row, name) in element.list("UserParameters.names").map(Element::own_text).enumerate() {
            let mut values = Vec::new();
            for column in element.list("UserParameters.thread_values") {
                let written = column.items().nth(row).map_or("", Element::own_text);
                values.push(self.template(written, element).expression());
            }

            let value = match &values[..] {
                [] => continue,
                [only] => only.clone(),
                _ => format!("[{}][(vu.id - 1) % {}]", values.join(", "), values.len()),
            };
            steps.append(&mut self.pending_steps);
            steps.push(assign(name, &value));
        }
        steps
    }
}

/// Returns an expression that formats a non-negative integer like Java's `DecimalFormat`. Only a
/// prefix, digits, and a suffix are supported: `user_000` turns 7 into `user_007`. `number` is an
/// expression too, and the result may evaluate it twice.
fn format_number(number: &str, format: &str) -> Result<String, DataError> {
    const DIGITS: [char; 2] = ['0', '#'];
    const UNSUPPORTED_SYMBOLS: [char; 6] = ['\'', '%', ';', '.', ',', '¤'];

    let (prefix, rest) = format.split_at(format.find(DIGITS).unwrap_or(format.len()));
    let suffix = rest.trim_start_matches(DIGITS);
    if format.contains(UNSUPPORTED_SYMBOLS) || suffix.contains(DIGITS) {
        return Err(DataError::UnsupportedFormat { format: format.to_owned() });
    }

    let mut text = format!("string({number})");
    let width = rest.matches('0').count();
    if width > 1 {
        // The slice has one zero for each digit that the number lacks.
        let zeros = "0".repeat(width);
        text = format!("\"{zeros}\".slice(min(size({text}), {width}), {width}) + {text}");
    }

    if !prefix.is_empty() {
        text = format!("{} + {text}", string_literal(prefix));
    }
    if !suffix.is_empty() {
        text = format!("{text} + {}", string_literal(suffix));
    }
    Ok(text)
}
