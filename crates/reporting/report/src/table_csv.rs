//! The summary's tables of steps, stages, and errors as CSV, with plain numbers.

use hyperscale_results::{ErrorSummary, JobResult, Latency, Totals, nine_digits, plain};

use crate::csv::{csv_field, per_second};
use crate::view::measured::Measured;

const STEP_HEADER: &str = "step,requests,failed,failed_fraction,retries,requests_per_second,\
    min_ms,mean_ms,p50_ms,p90_ms,p95_ms,p99_ms,p99_9_ms,max_ms,bytes_in,bytes_out\n";
const ERROR_HEADER: &str = "step,outcome,cause,status,count,fraction_of_step,first_ms,last_ms,\
    first_example,recent_example,message\n";
const STAGE_HEADER: &str = "from_ms,to_ms,planned_vus,actual_vus,planned_rate,actual_rate,\
    requests_per_second,requests,failed,p50_ms,p90_ms,p95_ms,p99_ms,max_ms\n";

/// Renders one row for each step, and a last one for all steps together. Like the summary, it leaves
/// out the warm-up.
#[must_use]
pub fn steps_csv(result: &JobResult) -> String {
    let measured = Measured::of(result);

    let mut text = STEP_HEADER.to_owned();
    for step in measured.steps {
        let duration_ms = measured.duration_ms;
        let rate = (duration_ms > 0).then(|| per_second(step.totals.requests, duration_ms));
        text += &step_row(&step.name, &step.totals, &step.latency_us, rate);
    }
    text + &step_row("TOTAL", measured.totals, &measured.latency, measured.throughput())
}

/// Renders one row for each step and cause of failed requests, the most frequent first.
#[must_use]
pub fn errors_csv(result: &JobResult) -> String {
    let mut text = ERROR_HEADER.to_owned();
    text.extend(result.reported_errors().iter().map(error_row));
    text
}

/// Renders one row for each stage, with the mean of each load.
#[must_use]
pub fn stages_csv(result: &JobResult) -> String {
    let mut text = STAGE_HEADER.to_owned();
    for stage in &result.summary.stages {
        let mut fields = vec![stage.from_ms.to_string(), stage.to_ms.to_string()];
        for load in [stage.vus, stage.rate] {
            fields.push(optional_field(load.map(|load| load.planned)));
            fields.push(optional_field(load.map(|load| load.actual)));
        }
        fields.push(stage.requests_per_second.to_string());
        fields.extend([stage.requests, stage.failed].map(|number| number.to_string()));

        let Latency { count, p50, p90, p95, p99, max, .. } = stage.latency_us;
        for microseconds in [p50, p90, p95, p99, max] {
            fields.push(optional_field((count > 0).then(|| nine_digits(microseconds / 1e3))));
        }
        text += &(fields.join(",") + "\n");
    }
    text
}

#[expect(clippy::cast_precision_loss, reason = "a fraction needs few digits")]
fn step_row(name: &str, totals: &Totals, latency_us: &Latency, rate: Option<f64>) -> String {
    let ended = totals.ended();
    let failed_fraction = (ended > 0).then(|| nine_digits(totals.failed as f64 / ended as f64));
    let rate = rate.map(nine_digits);
    let mut fields = vec![
        text_field(name),
        totals.requests.to_string(),
        totals.failed.to_string(),
        optional_field(failed_fraction),
        totals.retries.to_string(),
        optional_field(rate),
    ];

    let Latency { count, min, mean, p50, p90, p95, p99, p99_9, max } = *latency_us;
    for microseconds in [min, mean, p50, p90, p95, p99, p99_9, max] {
        fields.push(optional_field((count > 0).then(|| nine_digits(microseconds / 1e3))));
    }
    fields.extend([totals.bytes_in.to_string(), totals.bytes_out.to_string()]);
    fields.join(",") + "\n"
}

fn error_row(error: &ErrorSummary) -> String {
    let fields = [
        text_field(&error.step),
        text_field(&error.outcome),
        text_field(&error.cause),
        optional_field(error.status),
        error.count.to_string(),
        nine_digits(error.fraction).to_string(),
        optional_field(error.first_ms),
        optional_field(error.last_ms),
        text_field(&error.first_example),
        text_field(&error.recent_example),
        text_field(&error.message),
    ];
    fields.join(",") + "\n"
}

fn text_field(text: &str) -> String {
    csv_field(&plain(text))
}

/// An unknown number stays empty, because a zero would distort the averages of a spreadsheet.
fn optional_field(number: Option<impl ToString>) -> String {
    number.map_or_else(String::new, |number| number.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;

    #[test]
    fn the_steps_add_up_to_the_total_row() {
        let result = sample::result();
        let text = steps_csv(&result);

        // The reader rejects a row that has more or fewer fields than the header.
        let mut reader = ::csv::Reader::from_reader(text.as_bytes());
        let mut requests: Vec<u64> =
            reader.records().map(|row| row.unwrap()[1].parse().unwrap()).collect();

        assert_eq!(requests.pop(), Some(result.summary.totals.requests));
        assert_eq!(requests.iter().sum::<u64>(), result.summary.totals.requests);
    }

    #[test]
    fn step_times_are_milliseconds_and_unknown_values_are_empty() {
        let totals = Totals { requests: 4_000, failed: 1_000, ..Totals::default() };
        let latency = Latency { count: 4_000, max: 1_500.0, ..Latency::default() };

        let measured = step_row("a", &totals, &latency, Some(2_000.0));
        let unknown = step_row("a", &Totals::default(), &Latency::default(), None);

        assert_eq!(measured, "a,4000,1000,0.25,0,2000,0,0,0,0,0,0,0,1.5,0,0\n");
        assert_eq!(unknown, "a,0,0,,0,,,,,,,,,,0,0\n");
    }

    #[test]
    fn an_error_has_plain_numbers_and_its_example_is_no_formula() {
        let mut result = sample::result();
        result.summary.errors = vec![ErrorSummary {
            step: "shop/pay".to_owned(),
            outcome: "http_5xx".to_owned(),
            cause: "HTTP 503".to_owned(),
            status: Some(503),
            count: 1_200,
            fraction: 0.25,
            first_ms: Some(40),
            first_example: "=1,2".to_owned(),
            ..ErrorSummary::default()
        }];

        let row = "shop/pay,http_5xx,HTTP 503,503,1200,0.25,40,,\"'=1,2\",,\n";
        assert_eq!(errors_csv(&result), format!("{ERROR_HEADER}{row}"));
    }
}
