//! Text line protocols: StatsD, Datadog's dialect with tags, and Graphite.
//!
//! ```text
//! StatsD    hyperscale.shop.fra.buy_pay.requests:30|c
//! Datadog   hyperscale.requests:30|c|#test:shop,datacenter:fra,step:buy/pay
//! Graphite  hyperscale.shop.fra.buy_pay.requests 130 1800000001
//! ```
//!
//! Late data makes a second appear again. Graphite overwrites the value of that second, so it gets
//! the new total. StatsD and Datadog add up counters, so they get only the increase.
//!
//! By default, all three keep only the last value of an interval. StatsD and Datadog do that for
//! gauges, every ten seconds, so each gauge covers the last ten seconds. Graphite does it for all
//! values, every minute, so it gets each series a second time, with the totals of the current minute.

mod series;

use crate::delivery::endpoint::{EndpointError, with_default_port};
use crate::delivery::transport::Transport;
use crate::destinations::lines::series::{Naming, Series, SeriesNames};
use crate::destinations::{OutputKind, OutputParts};
use crate::live::batch::{AlreadySent, Batch, StepStats};
use crate::live::counts::Counts;
use crate::live::custom::SeriesStats;
use crate::live::format::Format;
use crate::live::periods::RecentSeconds;
use crate::live::windows::RETENTION_MS;

pub(crate) const STATSD: OutputKind =
    OutputKind { name: "statsd", open: |destination| Ok(open(destination, Dialect::StatsD)?) };
pub(crate) const DATADOG: OutputKind =
    OutputKind { name: "datadog", open: |destination| Ok(open(destination, Dialect::Datadog)?) };
pub(crate) const GRAPHITE: OutputKind =
    OutputKind { name: "graphite", open: |destination| Ok(open(destination, Dialect::Graphite)?) };

const STATSD_PORT: u16 = 8125;
const GRAPHITE_PORT: u16 = 2003;
/// The default interval at which StatsD and Datadog's agent pass on their values.
const FLUSH_SECONDS: u64 = 10;
/// Graphite's default resolution, and the suffix of the series that have it.
const MINUTE_SECONDS: u64 = 60;
const MINUTE_SUFFIX: &str = "_1m";
/// Small enough to avoid fragmentation on usual networks.
const DATAGRAM_BYTES_MAX: usize = 1_400;

#[derive(Clone, Copy, PartialEq)]
enum Dialect {
    StatsD,
    Datadog,
    Graphite,
}

fn open(destination: &str, dialect: Dialect) -> Result<OutputParts, EndpointError> {
    let transport = match dialect {
        Dialect::StatsD | Dialect::Datadog => {
            Transport::Udp(with_default_port(destination, STATSD_PORT)?)
        }
        Dialect::Graphite => Transport::Tcp(with_default_port(destination, GRAPHITE_PORT)?),
    };

    let naming = if dialect == Dialect::Datadog { Naming::Tags } else { Naming::Paths };
    let recent = RecentSeconds::new(match dialect {
        Dialect::StatsD | Dialect::Datadog => FLUSH_SECONDS,
        // Late data can update any minute that overlaps the retention.
        Dialect::Graphite => RETENTION_MS / 1_000 + MINUTE_SECONDS,
    });
    let format = Box::new(Lines { dialect, names: SeriesNames::new(naming), recent });
    Ok(OutputParts { format, transport })
}

struct Lines {
    dialect: Dialect,
    names: SeriesNames,
    recent: RecentSeconds,
}

impl Format for Lines {
    fn accumulates(&self) -> bool {
        self.dialect != Dialect::Graphite
    }

    fn can_join(&self) -> bool {
        self.dialect == Dialect::Graphite
    }

    fn encode(&mut self, batch: &Batch) -> Vec<Vec<u8>> {
        self.recent.add(batch);

        if self.dialect == Dialect::Graphite {
            let first = batch.end_seconds() - batch.end_seconds() % MINUTE_SECONDS;
            let minute = self.recent.over(batch, first..=first + MINUTE_SECONDS - 1);
            let minute = Batch { end_ms: first * 1_000, ..minute };
            let lines = [self.lines(batch, ""), self.lines(&minute, MINUTE_SUFFIX)];
            return vec![lines.concat().concat().into_bytes()];
        }

        // The backend would count twice what another gate has sent before a failover.
        if batch.already_sent != AlreadySent::No {
            return Vec::new();
        }
        let newest = self.recent.newest();
        let interval = self.recent.over(batch, newest.saturating_sub(FLUSH_SECONDS - 1)..=newest);
        pack_datagrams(self.lines(&interval, ""))
    }
}

impl Lines {
    /// `suffix` follows the name of each value.
    fn lines(&mut self, batch: &Batch, suffix: &str) -> Vec<String> {
        let mut writer = LineWriter {
            dialect: self.dialect,
            names: &mut self.names,
            batch,
            suffix,
            lines: Vec::new(),
        };
        writer.write_batch();
        writer.lines
    }
}

/// A value of a batch.
#[derive(Clone, Copy)]
enum Value {
    Count { total: f64, increase: f64 },
    Gauge(f64),
}

impl Value {
    #[expect(clippy::cast_precision_loss, reason = "counts of a second")]
    const fn count(total: u64, increase: u64) -> Self {
        Self::Count { total: total as f64, increase: increase as f64 }
    }
}

/// Collects the lines of one batch.
struct LineWriter<'a> {
    dialect: Dialect,
    names: &'a mut SeriesNames,
    batch: &'a Batch,
    suffix: &'a str,
    lines: Vec<String>,
}

impl LineWriter<'_> {
    fn write_batch(&mut self) {
        let batch = self.batch;
        for stats in &batch.steps {
            self.write_step(stats);
        }

        // Only Datadog can group by tags. For the others, each tag value gets the sum of its steps.
        if self.dialect != Dialect::Datadog {
            for stats in &batch.tags {
                let series = self.names.tag_sum(&batch.run, stats);
                self.write_requests(&series, &stats.total, &stats.increase);
            }
        }

        for load in &batch.loads {
            let series = self.names.datacenter(&batch.run, &load.datacenter);
            self.write_value(&series, "vus", Value::Gauge(f64::from(load.vus)));
            self.write_value(&series, "busy", Value::Gauge(load.busy_share));
            self.write_value(&series, "sent", Value::count(load.sent, load.sent_increase));
            self.write_value(&series, "in_flight", Value::Gauge(f64::from(load.in_flight)));
        }

        for metric in &batch.metrics {
            self.write_custom_metric(metric);
        }
    }

    fn write_step(&mut self, stats: &StepStats) {
        let series = self.names.step(&self.batch.run, stats);
        self.write_requests(&series, &stats.total, &stats.increase);

        for (check, total) in &stats.total.checks {
            let increase = stats.increase.checks.get(check).copied().unwrap_or_default();
            let series = self.names.check(&self.batch.run, stats, check);
            self.write_value(&series, "passed", Value::count(total.passed, increase.passed));
            self.write_value(&series, "failed", Value::count(total.failed, increase.failed));
        }
    }

    fn write_requests(&mut self, series: &Series, total: &Counts, increase: &Counts) {
        let failed = Value::count(total.failed_requests(), increase.failed_requests());
        self.write_value(series, "requests", Value::count(total.requests, increase.requests));
        self.write_value(series, "failed", failed);

        for (name, percent) in [("p50", 50.0), ("p95", 95.0), ("p99", 99.0)] {
            if let Some(latency_ms) = total.rounded_percentile_ms(percent) {
                self.write_value(series, name, Value::Gauge(latency_ms));
            }
        }
    }

    fn write_custom_metric(&mut self, metric: &SeriesStats) {
        let series = self.names.custom_metric(&self.batch.run, metric);

        for statistic in &metric.statistics {
            let value = match statistic.increase {
                Some(increase) => Value::Count { total: statistic.value, increase },
                None => Value::Gauge(statistic.value),
            };
            self.write_value(&series, statistic.name, value);
        }
    }

    fn write_value(&mut self, Series { path, tags }: &Series, name: &str, value: Value) {
        self.lines.push(match (self.dialect, value) {
            (Dialect::Graphite, Value::Count { total: value, .. } | Value::Gauge(value)) => {
                format!("{path}.{name}{} {value} {}\n", self.suffix, self.batch.end_seconds())
            }
            (_, Value::Count { increase, .. }) => format!("{path}.{name}:{increase}|c{tags}\n"),
            // In StatsD, a value with a sign changes a gauge instead of setting it.
            (Dialect::StatsD, Value::Gauge(value)) if value < 0.0 => {
                format!("{path}.{name}:0|g\n{path}.{name}:{value}|g\n")
            }
            (_, Value::Gauge(value)) => format!("{path}.{name}:{value}|g{tags}\n"),
        });
    }
}

/// Fills datagrams with whole lines.
fn pack_datagrams(lines: Vec<String>) -> Vec<Vec<u8>> {
    let mut datagrams: Vec<Vec<u8>> = Vec::new();
    for line in lines {
        match datagrams.last_mut() {
            Some(last) if last.len() + line.len() <= DATAGRAM_BYTES_MAX => {
                last.extend(line.bytes());
            }
            _ => datagrams.push(line.into_bytes()),
        }
    }
    datagrams
}
