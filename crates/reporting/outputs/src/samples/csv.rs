//! k6's CSV: a column for each system tag, and one for all other tags.

use std::time::Duration;

use hyperscale_metrics::{SampleBatch, SampleTags, SampledTest};
use hyperscale_report::csv_field;
use serde::{Deserialize, Serialize};
use time::OffsetDateTime;

use crate::samples::lane::MESSAGE_BYTES;
use crate::samples::variables::Variables;
use crate::samples::{Encoder, Format, Place, SampleOutput};

pub(super) const KIND: &str = "k6-csv";

const FILE: &str = "K6_CSV_FILENAME";
const INTERVAL: &str = "K6_CSV_SAVE_INTERVAL";
const TIMES: &str = "K6_CSV_TIME_FORMAT";

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum TimeFormat {
    Unix,
    UnixMilli,
    UnixMicro,
    UnixNano,
    Rfc3339,
    Rfc3339Nano,
}

impl TimeFormat {
    pub(super) fn write(self, at_ns: u64) -> String {
        let date = |fraction: &str| {
            let at = OffsetDateTime::UNIX_EPOCH + Duration::from_nanos(at_ns);
            let ((year, month, day), (hour, minute, second)) = (at.to_calendar_date(), at.to_hms());
            let month = u8::from(month);
            format!("{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}{fraction}Z")
        };
        match self {
            Self::Unix => (at_ns / 1_000_000_000).to_string(),
            Self::UnixMilli => (at_ns / 1_000_000).to_string(),
            Self::UnixMicro => (at_ns / 1_000).to_string(),
            Self::UnixNano => at_ns.to_string(),
            Self::Rfc3339 => date(""),
            Self::Rfc3339Nano => {
                let fraction = format!(".{:09}", at_ns % 1_000_000_000);
                date(fraction.trim_end_matches('0').trim_end_matches('.'))
            }
        }
    }
}

pub(super) fn read(argument: &str, variables: &mut Variables) -> Result<SampleOutput, String> {
    if argument.contains('=') {
        for pair in argument.split(',') {
            match pair.split_once('=').filter(|(_, value)| !value.is_empty()) {
                Some(("fileName", value)) => variables.set(FILE, value),
                Some(("saveInterval", value)) => variables.set(INTERVAL, value),
                Some(("timeFormat", value)) => variables.set(TIMES, value),
                _ => {
                    return Err(format!(
                        "invalid setting `{pair}`; expected fileName=…, saveInterval=…, or timeFormat=…"
                    ));
                }
            }
        }
    } else {
        variables.set(FILE, argument);
    }
    let times = variables.text(TIMES).unwrap_or_else(|| "unix".to_owned());
    let times = serde_json::from_value(times.to_ascii_lowercase().into())
        .map_err(|error| format!("invalid time format: {error}"))?;
    Ok(SampleOutput {
        interval: variables.interval(INTERVAL, Duration::from_secs(1))?,
        place: Place::file(variables.text(FILE).as_deref().unwrap_or("file.csv")),
        format: Format::Csv(times),
    })
}

pub(super) struct Csv {
    times: TimeFormat,
    /// The tags that have a column; known once the header is written.
    columns: Option<Vec<String>>,
    text: String,
}

impl Csv {
    pub(super) const fn new(times: TimeFormat) -> Self {
        Self { times, columns: None, text: String::new() }
    }

    /// Writes the header once, and returns the tag columns.
    fn begin(&mut self, test: &SampledTest) -> &[String] {
        self.columns.get_or_insert_with(|| {
            let mut columns = test.system_tags.clone();
            columns.retain(|name| name != "vu" && name != "iter");
            columns.sort();
            columns.dedup();
            self.text.push_str("metric_name,timestamp,metric_value,");
            self.text.extend(columns.iter().map(|name| csv_field(name) + ","));
            self.text.push_str("extra_tags,metadata\n");
            columns
        })
    }
}

/// The tag fields at the end of a sample's row.
fn tail(columns: &[String], SampleTags { tags, metadata }: &SampleTags) -> String {
    let others = [tags, metadata].map(|tags| {
        let others = tags.iter().filter(|(name, _)| columns.iter().all(|column| column != name));
        others.map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join("&")
    });
    let own = columns.iter().map(|column| tags.get(column).unwrap_or_default());
    let fields = own.chain(others.iter().map(String::as_str));
    fields.fold(String::new(), |row, field| row + "," + &csv_field(field)) + "\n"
}

impl Encoder for Csv {
    fn add(&mut self, batch: &SampleBatch) -> u64 {
        let columns = self.begin(&batch.test);
        let tails: Vec<String> = batch.tags.iter().map(|tags| tail(columns, tags)).collect();
        let names: Vec<String> = batch.metrics.iter().map(|it| csv_field(&it.name)).collect();
        for of_moment in batch.values.chunk_by(|a, b| a.at_ns == b.at_ns) {
            let time = self.times.write(of_moment[0].at_ns);
            for sample in of_moment {
                let (name, tail) = (&names[sample.metric], &tails[sample.tags]);
                let value = format!("{:.6}", sample.value);
                self.text.extend([name.as_str(), ",", &time, ",", &value, tail]);
            }
        }
        0
    }

    fn is_full(&self) -> bool {
        self.text.len() >= MESSAGE_BYTES
    }

    fn take(&mut self, _: u64) -> Vec<Vec<u8>> {
        vec![std::mem::take(&mut self.text).into_bytes()]
    }

    fn end(&mut self, now_ns: u64) -> Vec<Vec<u8>> {
        self.begin(&SampledTest::default());
        self.take(now_ns)
    }
}
