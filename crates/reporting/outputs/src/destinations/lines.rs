//! Text line protocols: StatsD, Datadog's dialect with tags, and Graphite.

use std::collections::BTreeMap;

use crate::delivery::send::Transport;
use crate::live::batch::{AlreadySent, Batch, Counts, Run};
use crate::live::custom::{SeriesStats, Tags};
use crate::live::names::{Alphabet, Distinct, dimensions, words};
use crate::{Format, OutputKind};

pub(crate) const STATSD: OutputKind = OutputKind {
    name: "statsd",
    open: |destination| {
        Ok((
            Box::new(Lines::new(Dialect::StatsD)),
            Transport::Udp(Transport::address(destination, 8125)?),
        ))
    },
};
pub(crate) const DATADOG: OutputKind = OutputKind {
    name: "datadog",
    open: |destination| {
        Ok((
            Box::new(Lines::new(Dialect::Datadog)),
            Transport::Udp(Transport::address(destination, 8125)?),
        ))
    },
};
pub(crate) const GRAPHITE: OutputKind = OutputKind {
    name: "graphite",
    open: |destination| {
        Ok((
            Box::new(Lines::new(Dialect::Graphite)),
            Transport::Tcp(Transport::address(destination, 2003)?),
        ))
    },
};

/// Small enough to avoid fragmentation on usual networks.
const DATAGRAM_BYTES_MAX: usize = 1_400;

#[derive(Clone, Copy, PartialEq)]
enum Dialect {
    StatsD,
    Datadog,
    Graphite,
}

/// Alphabet of path segments.
const PATHS: Alphabet = Alphabet::exact(|text| words(text, "-_"));
/// <https://docs.datadoghq.com/getting_started/tagging/#define-tags>
const DATADOG_TAGS: Alphabet = Alphabet {
    clean: |text| text.replace([',', '|', '\n', '\r', ' '], "_"),
    stored: |tag| {
        let words = tag.split(|c: char| !c.is_alphanumeric() && !"-:./".contains(c));
        let words: Vec<&str> = words.filter(|word| !word.is_empty()).collect();
        // A tag with its name has up to 200 characters.
        words.join("_").to_lowercase().chars().take(190).collect()
    },
};
const DATADOG_METRICS: Alphabet = Alphabet::exact(|text| words(text, "_"));
/// Segments after a datacenter that step names must not collide with.
const BESIDE_STEPS: [&str; 3] = ["vus", "busy", "tags"];

/// A value of a second.
#[derive(Clone, Copy)]
enum Value {
    /// A counter: the total of the second, and the increase since it was last sent.
    Count {
        whole: f64,
        more: f64,
    },
    Gauge(f64),
}

impl Value {
    #[expect(clippy::cast_precision_loss, reason = "counts of a second")]
    const fn count(whole: u64, more: u64) -> Self {
        Self::Count { whole: whole as f64, more: more as f64 }
    }
}

/// The prefix and suffix of a value's name: the path, and Datadog's tags.
struct Series {
    path: String,
    tags: String,
}

struct Lines {
    dialect: Dialect,
    /// Assigned names, by their kind and parent names.
    names: BTreeMap<Vec<String>, Distinct>,
    /// Lines of the batch that is being encoded.
    lines: Vec<String>,
}

impl Lines {
    const fn new(dialect: Dialect) -> Self {
        Self { dialect, names: BTreeMap::new(), lines: Vec::new() }
    }

    /// Converts a name to a path segment or tag value that is unique within its kind.
    fn name(&mut self, run: &Run, kind: &[&str], name: &str) -> String {
        let alphabet = match (self.dialect, kind) {
            (Dialect::Datadog, ["metric"]) => DATADOG_METRICS,
            (Dialect::Datadog, _) => DATADOG_TAGS,
            (Dialect::StatsD | Dialect::Graphite, _) => PATHS,
        };
        let known = || match kind {
            ["step"] => run.step_names(alphabet, &BESIDE_STEPS),
            ["datacenter"] => Distinct::new(alphabet, &[], &run.datacenters),
            ["tag", tag] => {
                Distinct::new(alphabet, &[], run.steps.values().filter_map(|it| it.get(*tag)))
            }
            _ => Distinct::new(alphabet, &[], []),
        };
        let kind = kind.iter().map(|part| (*part).to_owned()).collect();
        self.names.entry(kind).or_insert_with(known).of(name)
    }

    /// A Datadog series with built-in tags (`own`), the test's labels, and `tags`.
    fn tagged(&mut self, run: &Run, path: &str, own: &[(&str, &str)], tags: &Tags) -> Series {
        let own = [&[("test", run.test.as_str())], own].concat();
        let all = dimensions(DATADOG_TAGS, &[], &own, (&run.labels, tags));
        let tags = all.iter().enumerate().map(|(at, (name, value))| {
            let kind: &[&str] = if at < own.len() { &[name] } else { &["tag", name] };
            format!("{name}:{}", self.name(run, kind, value))
        });
        Series { tags: format!("|#{}", tags.collect::<Vec<_>>().join(",")), path: path.to_owned() }
    }

    /// The series below the test's path.
    fn below(&mut self, run: &Run, parts: &[&str]) -> Series {
        let test = self.name(run, &["test"], &run.test);
        Series { path: format!("hyperscale.{test}.{}", parts.join(".")), tags: String::new() }
    }

    fn put(&mut self, batch: &Batch, Series { path, tags }: &Series, name: &str, value: Value) {
        self.lines.push(match (self.dialect, value) {
            // Graphite overwrites the value of a second; the others accumulate.
            (Dialect::Graphite, Value::Count { whole: value, .. } | Value::Gauge(value)) => {
                format!("{path}.{name} {value} {}\n", batch.at / 1_000)
            }
            (_, Value::Count { more, .. }) => format!("{path}.{name}:{more}|c{tags}\n"),
            // In StatsD, a value with a sign changes a gauge instead of setting it.
            (Dialect::StatsD, Value::Gauge(value)) if value < 0.0 => {
                format!("{path}.{name}:0|g\n{path}.{name}:{value}|g\n")
            }
            (_, Value::Gauge(value)) => format!("{path}.{name}:{value}|g{tags}\n"),
        });
    }

    fn requests(&mut self, batch: &Batch, series: &Series, whole: &Counts, more: &Counts) {
        self.put(batch, series, "requests", Value::count(whole.requests, more.requests));
        self.put(batch, series, "failed", Value::count(whole.all_failed(), more.all_failed()));
        for (name, percent) in [("p50", 50.0), ("p95", 95.0), ("p99", 99.0)] {
            if let Some(ms) = whole.percentile(percent) {
                self.put(batch, series, name, Value::Gauge((ms * 1e3).round() / 1e3));
            }
        }
    }

    /// A series of a datacenter, a step in it, or a check of that.
    fn series(&mut self, run: &Run, own: &[(&str, &str)], tags: &Tags) -> Series {
        let is_check = own.iter().any(|(kind, _)| *kind == "check");
        if self.dialect == Dialect::Datadog {
            return self.tagged(
                run,
                if is_check { "hyperscale.checks" } else { "hyperscale" },
                own,
                tags,
            );
        }
        let names: Vec<String> =
            own.iter().map(|(kind, name)| self.name(run, &[kind], name)).collect();
        let mut parts: Vec<&str> = names.iter().map(String::as_str).collect();
        if is_check {
            parts.insert(parts.len() - 1, "checks");
        }
        self.below(run, &parts)
    }

    fn steps(&mut self, batch: &Batch) {
        for stats in &batch.steps {
            let own = [("datacenter", &*stats.datacenter), ("step", &*stats.step)];
            let series = self.series(&batch.run, &own, &stats.tags);
            self.requests(batch, &series, &stats.whole, &stats.more);
            for (check, whole) in &stats.whole.checks {
                let more = stats.more.checks.get(check).copied().unwrap_or_default();
                let series =
                    self.series(&batch.run, &[own[0], own[1], ("check", check)], &stats.tags);
                self.put(batch, &series, "passed", Value::count(whole.passed, more.passed));
                self.put(batch, &series, "failed", Value::count(whole.failed, more.failed));
            }
        }
    }

    /// Paths have no tags, so each value of a tag gets the sum of its steps.
    fn tags(&mut self, batch: &Batch) {
        for stats in &batch.tags {
            let run = &batch.run;
            let datacenter = self.name(run, &["datacenter"], &stats.datacenter);
            let name = self.name(run, &["tags"], &stats.name);
            let value = self.name(run, &["tag", &stats.name], &stats.value);
            let series = self.below(run, &[&datacenter, "tags", &name, &value]);
            self.requests(batch, &series, &stats.whole, &stats.more);
        }
    }

    fn metric(&mut self, batch: &Batch, metric: &SeriesStats) {
        let run = &batch.run;
        let name = self.name(run, &["metric"], &metric.name);
        let series = if self.dialect == Dialect::Datadog {
            self.tagged(run, &format!("hyperscale.metric.{name}"), &[], &metric.tags)
        } else {
            // Tags cannot contain control characters, so different tags are different texts.
            let tags: Vec<_> =
                metric.tags.iter().map(|(name, value)| format!("{name}\t{value}")).collect();
            let tags = self.name(run, &["series", &metric.name], &tags.join("\t"));
            self.below(run, &["metrics", &name, &tags])
        };
        for statistic in &metric.statistics {
            let whole = statistic.value;
            let value =
                statistic.more.map_or(Value::Gauge(whole), |more| Value::Count { whole, more });
            self.put(batch, &series, statistic.name, value);
        }
    }
}

impl Format for Lines {
    fn adds(&self) -> bool {
        self.dialect != Dialect::Graphite
    }

    fn encode(&mut self, batch: &Batch) -> Vec<Vec<u8>> {
        if batch.sent != AlreadySent::Nothing && self.adds() {
            return Vec::new();
        }
        self.steps(batch);
        if self.dialect != Dialect::Datadog {
            self.tags(batch);
        }
        for load in &batch.loads {
            let series = self.series(&batch.run, &[("datacenter", &load.datacenter)], &Tags::new());
            self.put(batch, &series, "vus", Value::Gauge(f64::from(load.vus)));
            self.put(batch, &series, "busy", Value::Gauge(load.busy_share));
        }
        batch.metrics.iter().for_each(|metric| self.metric(batch, metric));
        let lines = std::mem::take(&mut self.lines);
        if self.dialect == Dialect::Graphite {
            return vec![lines.concat().into_bytes()];
        }
        let mut datagrams: Vec<Vec<u8>> = Vec::new();
        for line in lines {
            match datagrams.last_mut() {
                Some(last) if last.len() + line.len() <= DATAGRAM_BYTES_MAX => {
                    last.extend(line.bytes())
                }
                _ => datagrams.push(line.into_bytes()),
            }
        }
        datagrams
    }
}
