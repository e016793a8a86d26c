//! InfluxDB, and others that read its line protocol, such as Telegraf and VictoriaMetrics.

use crate::delivery::endpoint::take_parameter;
use crate::delivery::send::Transport;
use crate::live::batch::{Batch, Run};
use crate::live::custom::Tags;
use crate::live::names::{Alphabet, dimensions, with_suffix};
use crate::{Format, OutputKind};

pub(crate) const OUTPUT: OutputKind = OutputKind {
    name: "influxdb",
    open: |destination| {
        let mut url = Transport::url(destination)?;
        match url.path().trim_matches('/').to_owned() {
            path if path.is_empty() => {
                return Err(format!(
                    "`{destination}` has no path; write http://HOST:8086/write?db=NAME"
                ));
            }
            // The form that k6 and others use: http://HOST:8086/NAME.
            name if url.query_pairs().all(|(name, _)| name.starts_with("header."))
                && !name.contains('/')
                && name != "write" =>
            {
                url.set_path("/write");
                url.query_pairs_mut().append_pair("db", &name);
            }
            _ => {}
        }
        // Timestamps are always milliseconds. The version 3 API spells out the unit.
        let given = take_parameter(&mut url, "precision").unwrap_or_default();
        let is_word = given.ends_with("second") || given == "auto";
        url.query_pairs_mut().append_pair("precision", if is_word { "millisecond" } else { "ms" });
        Ok((
            Box::new(InfluxDb),
            Transport::http(url, &[("content-type", "text/plain; charset=utf-8")])?,
        ))
    },
};

struct InfluxDb;

/// Names that no tag can have in version 1 or 2.
pub(crate) const RESERVED: [&str; 5] = ["time", "_time", "_field", "_measurement", "_value"];

/// Escapes a tag for the line protocol. A backslash cannot be escaped, so it is replaced at the end
/// of a tag and before an escaped character.
pub(crate) fn tag(text: &str) -> String {
    const ESCAPED: [char; 3] = [',', ' ', '='];
    let (mut escaped, mut is_changed) = (String::with_capacity(text.len()), false);
    let mut rest = text.chars().peekable();
    while let Some(c) = rest.next() {
        let is_lost =
            c.is_control() || c == '\\' && rest.peek().is_none_or(|next| ESCAPED.contains(next));
        is_changed |= is_lost;
        escaped.extend(ESCAPED.contains(&c).then_some('\\'));
        escaped.push(if is_lost { '_' } else { c });
    }
    if is_changed { format!("{escaped}_{}", with_suffix("", text)) } else { escaped }
}

/// The beginning of a line: the measurement with its tags.
fn series(measurement: &str, run: &Run, own: &[(&str, &str)], tags: &Tags) -> String {
    let own = [&[("test", run.test.as_str()), ("run", run.job.as_str())], own].concat();
    let all = dimensions(Alphabet::exact(tag), &RESERVED, &own, (&run.labels, tags));
    let all = all.iter().filter(|(_, value)| !value.is_empty());
    all.fold(measurement.to_owned(), |line, (name, value)| format!("{line},{name}={}", tag(value)))
}

impl Format for InfluxDb {
    fn can_join(&self) -> bool {
        true
    }

    fn encode(&mut self, batch: &Batch) -> Vec<Vec<u8>> {
        let (run, at) = (&batch.run, batch.at);
        let mut text = String::new();
        let mut put =
            |series: String, fields: &str| text.push_str(&format!("{series} {fields} {at}\n"));
        for stats in &batch.steps {
            let whole = &stats.whole;
            let own = [("step", &*stats.step), ("datacenter", &*stats.datacenter)];
            let mut fields = format!("requests={}i,failed={}i", whole.requests, whole.all_failed());
            for (outcome, count) in &whole.failed {
                fields.push_str(&format!(",failed_{outcome}={count}i"));
            }
            for (name, percent) in [("p50", 50.0), ("p95", 95.0), ("p99", 99.0), ("max", 100.0)] {
                fields.extend(whole.percentile(percent).map(|ms| format!(",{name}={ms:.3}")));
            }
            put(series("hyperscale", run, &own, &stats.tags), &fields);
            for (check, counts) in &whole.checks {
                let own = [own[0], own[1], ("check", check)];
                let fields = format!("passed={}i,failed={}i", counts.passed, counts.failed);
                put(series("hyperscale_checks", run, &own, &stats.tags), &fields);
            }
        }
        for load in &batch.loads {
            let (vus, busy, lag) = (load.vus, load.busy_share, load.lag_ms);
            let own = [("datacenter", &*load.datacenter)];
            let fields = format!("vus={vus}i,busy={busy:.3},lag={lag:.3}");
            put(series("hyperscale_load", run, &own, &Tags::new()), &fields);
        }
        for metric in &batch.metrics {
            let fields = metric.statistics.iter().map(|it| format!("{}={}", it.name, it.value));
            let own = [("metric", &*metric.name)];
            put(
                series("hyperscale_metrics", run, &own, &metric.tags),
                &fields.collect::<Vec<_>>().join(","),
            );
        }
        vec![text.into_bytes()]
    }
}
