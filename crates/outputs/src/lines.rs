//! Lines of text: StatsD, its dialect with tags that Datadog reads, and Graphite.

use std::collections::BTreeMap;

use crate::figures::{Batch, Counts, Run, Sent, Tags};
use crate::metrics::MetricFigures;
use crate::names::{Alphabet, Distinct, dimensions, words};
use crate::send::Way;
use crate::{Format, Registered};

pub(crate) const STATSD: Registered = Registered {
    name: "statsd",
    open: |place| Ok((Box::new(Lines::new(Dialect::StatsD)), Way::Udp(Way::address(place, 8125)?))),
};
pub(crate) const DATADOG: Registered = Registered {
    name: "datadog",
    open: |place| {
        Ok((Box::new(Lines::new(Dialect::Datadog)), Way::Udp(Way::address(place, 8125)?)))
    },
};
pub(crate) const GRAPHITE: Registered = Registered {
    name: "graphite",
    open: |place| {
        Ok((Box::new(Lines::new(Dialect::Graphite)), Way::Tcp(Way::address(place, 2003)?)))
    },
};

/// What fits into a datagram on every way.
const DATAGRAM_BYTES_MAX: usize = 1_400;

#[derive(Clone, Copy, PartialEq)]
enum Dialect {
    StatsD,
    Datadog,
    Graphite,
}

/// Parts of a path.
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
/// What follows a datacenter in a path, beside steps.
const BESIDE_STEPS: [&str; 3] = ["vus", "busy", "tags"];

/// A value of a second.
#[derive(Clone, Copy)]
enum Value {
    /// It adds up: all of it, and what was not told before.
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

/// What stands before and after the name of a value: the path, and Datadog's tags.
struct Series {
    path: String,
    tags: String,
}

struct Lines {
    dialect: Dialect,
    /// The names that were given, by their kind and the names above them.
    names: BTreeMap<Vec<String>, Distinct>,
    /// Of the second that is being written.
    lines: Vec<String>,
}

impl Lines {
    const fn new(dialect: Dialect) -> Self {
        Self { dialect, names: BTreeMap::new(), lines: Vec::new() }
    }

    /// A name as a part of a path or as the value of a tag, different from all others of its kind.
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

    /// The series of Datadog with these tags of its own and of the test.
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
            // Graphite replaces what it had for a second, the others add.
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
        for figures in &batch.steps {
            let own = [("datacenter", &*figures.datacenter), ("step", &*figures.step)];
            let series = self.series(&batch.run, &own, &figures.tags);
            self.requests(batch, &series, &figures.whole, &figures.more);
            for (check, whole) in &figures.whole.checks {
                let more = figures.more.checks.get(check).copied().unwrap_or_default();
                let series =
                    self.series(&batch.run, &[own[0], own[1], ("check", check)], &figures.tags);
                self.put(batch, &series, "passed", Value::count(whole.passed, more.passed));
                self.put(batch, &series, "failed", Value::count(whole.failed, more.failed));
            }
        }
    }

    /// Paths have no tags, so each value of a tag gets the sum of its steps.
    fn tags(&mut self, batch: &Batch) {
        for figures in &batch.tags {
            let run = &batch.run;
            let datacenter = self.name(run, &["datacenter"], &figures.datacenter);
            let name = self.name(run, &["tags"], &figures.name);
            let value = self.name(run, &["tag", &figures.name], &figures.value);
            let series = self.below(run, &[&datacenter, "tags", &name, &value]);
            self.requests(batch, &series, &figures.whole, &figures.more);
        }
    }

    fn metric(&mut self, batch: &Batch, metric: &MetricFigures) {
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
    fn encode(&mut self, batch: &Batch) -> Vec<Vec<u8>> {
        if batch.sent != Sent::Nothing && self.dialect != Dialect::Graphite {
            return Vec::new();
        }
        self.steps(batch);
        if self.dialect != Dialect::Datadog {
            self.tags(batch);
        }
        for place in &batch.places {
            let series =
                self.series(&batch.run, &[("datacenter", &place.datacenter)], &Tags::new());
            self.put(batch, &series, "vus", Value::Gauge(f64::from(place.vus)));
            self.put(batch, &series, "busy", Value::Gauge(place.busy_share));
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
