//! Applies the table of exporters to the samples of one server.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use hyperscale_metrics::{Measure, Period, Reading, SeriesName, label_value, matches_pattern};

use crate::rules::{EXPORTERS, Exporter, Part, Rule, Term};

/// A measure is reported for at most this many disks, pools, or containers: those with the highest values.
const PARTS_MAX: usize = 10;
/// The names of containers can be much longer than a chart has room for.
const PART_BYTES_MAX: usize = 120;

pub(crate) const START_TIME: &str = "process_start_time_seconds";
const NODE_JS_VERSION: &str = "nodejs_version_info";

/// The state of one series at a scrape.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Observed<'a> {
    pub(crate) metric: &'a str,
    /// With their braces, or empty.
    pub(crate) labels: &'a str,
    pub(crate) value: f64,
    /// The increase per second, if the series is cumulative and has an earlier value.
    pub(crate) rate: Option<f64>,
}

/// The metrics that any rule or marker needs.
pub(crate) fn known_metrics() -> BTreeSet<&'static str> {
    let markers = EXPORTERS.iter().flat_map(|exporter| exporter.markers.iter().copied());
    terms().map(|term| term.metric).chain(markers).chain([NODE_JS_VERSION, START_TIME]).collect()
}

/// The name of a gauge such as `mysql_up`, if this sample says that its exporter has lost the server.
pub(crate) fn lost_server(metric: &str, value: f64) -> Option<&'static str> {
    if value > 0.0 || !metric.ends_with("_up") {
        return None;
    }
    EXPORTERS.iter().flat_map(|exporter| exporter.markers).copied().find(|marker| *marker == metric)
}

/// The metrics whose increase a rule needs. Some exporters do not declare them as counters.
pub(crate) fn cumulative_metrics() -> BTreeSet<&'static str> {
    terms().filter(|term| term.is_rate).map(|term| term.metric).collect()
}

fn terms() -> impl Iterator<Item = &'static Term> {
    EXPORTERS.iter().flat_map(|exporter| exporter.rules).flat_map(Rule::terms)
}

/// The series of one server, by their metrics.
pub(crate) struct Snapshot<'a>(HashMap<&'a str, Vec<Observed<'a>>>);

impl<'a> Snapshot<'a> {
    pub(crate) fn of(all: impl IntoIterator<Item = Observed<'a>>) -> Self {
        let mut by_metric = HashMap::<_, Vec<_>>::new();
        all.into_iter().for_each(|series| by_metric.entry(series.metric).or_default().push(series));
        Self(by_metric)
    }

    /// Whether the endpoint is an exporter's own process, and not that of the target.
    pub(crate) fn is_agent(&self) -> bool {
        EXPORTERS.iter().any(|exporter| exporter.is_agent && self.has(exporter))
    }

    fn has(&self, exporter: &Exporter) -> bool {
        exporter.markers.is_empty() || exporter.markers.iter().any(|name| self.0.contains_key(name))
    }

    /// For a cluster of Node.js, prom-client adds up the workers' metrics, and drops their start
    /// times. It does not say how many workers there are.
    fn is_sum_of_processes(&self) -> bool {
        self.0.contains_key(NODE_JS_VERSION) && !self.0.contains_key(START_TIME)
    }

    /// What the server is, and the value of each measure that it provides.
    pub(crate) fn readings(
        &self,
        server: &str,
        source: Option<&str>,
        during: Period,
    ) -> Vec<Reading> {
        let is_agent = self.is_agent();
        let exporters =
            EXPORTERS.iter().filter(|exporter| exporter.is_agent == is_agent && self.has(exporter));

        let software = exporters.clone().find_map(|exporter| exporter.software).map(str::to_owned);
        let source = source.map(str::to_owned);
        let mut readings = vec![Reading::Server { server: server.to_owned(), software, source }];

        let mut measured = BTreeSet::new();
        for rule in exporters.flat_map(|exporter| exporter.rules) {
            let is_applicable = rule.terms().all(|term| self.has_term(term))
                && !(rule.needs_one_process && self.is_sum_of_processes());
            if !is_applicable || !measured.insert(rule.measure) {
                continue;
            }
            for (part, value) in self.apply(rule) {
                let (server, series) = (server.to_owned(), series_name(rule.measure, &part));
                readings.push(Reading::Value { server, series, during, value, is_chosen: true });
            }
        }
        readings
    }

    /// Older releases of an exporter may have a metric without the label that a rule needs.
    fn has_term(&self, term: &Term) -> bool {
        self.0.get(term.metric).is_some_and(|all| {
            term.filter.is_none_or(|(label, _)| {
                all.iter().any(|series| label_value(series.labels, label).is_some())
            })
        })
    }

    /// The value of a rule for each part, the highest first.
    fn apply(&self, rule: &Rule) -> Vec<(String, f64)> {
        let divisors = self.sums(rule.divisor, rule.part);
        let factors = self.sums(rule.factor, rule.part);

        let mut values = Vec::new();
        for (part, value) in self.sums(rule.value, rule.part) {
            let lookup = |terms: &[Term], sums: &BTreeMap<String, Option<f64>>| {
                if terms.is_empty() { Some(1.0) } else { *sums.get(&part)? }
            };
            // A limit of zero or less means that there is none.
            let divisor = lookup(rule.divisor, &divisors).filter(|divisor| *divisor > 0.0);
            if let (Some(value), Some(divisor), Some(factor)) =
                (value, divisor, lookup(rule.factor, &factors))
            {
                values.push((part, (value * factor / divisor).max(0.0)));
            }
        }

        values.sort_by(|a, b| b.1.total_cmp(&a.1));
        values.truncate(PARTS_MAX);
        values
    }

    /// The sum of some terms for each part. It is `None` where a rate is not known.
    fn sums(&self, terms: &[Term], part: Part) -> BTreeMap<String, Option<f64>> {
        let mut sums = BTreeMap::new();
        for term in terms {
            for series in self.0.get(term.metric).into_iter().flatten() {
                let is_selected = is_selected(term, series);
                // A whole server whose series are all filtered out has the value 0.
                let name =
                    part_name(part, series.labels).filter(|_| is_selected || part == Part::Whole);
                let Some(name) = name else { continue };

                let value = if term.is_rate { series.rate } else { Some(series.value) };
                let sum = sums.entry(name).or_insert(Some(0.0));
                if is_selected {
                    *sum = sum.zip(value).map(|(sum, value)| sum + value * term.weight);
                }
            }
        }
        sums
    }
}

fn is_selected(term: &Term, series: &Observed<'_>) -> bool {
    let Some((label, patterns)) = term.filter else { return true };
    let value = label_value(series.labels, label).unwrap_or_default();

    // The patterns of a rule either all include or all exclude.
    let is_exclusion = patterns.iter().all(|pattern| pattern.starts_with('!'));
    let mut names = patterns.iter().map(|pattern| pattern.trim_start_matches('!'));
    names.any(|pattern| matches_pattern(pattern, value)) != is_exclusion
}

/// The part that a series belongs to, which is empty for a whole server. `None` leaves the series out.
fn part_name(part: Part, labels: &str) -> Option<String> {
    let label = |name| label_value(labels, name).filter(|value| !value.is_empty());
    match part {
        Part::Whole => Some(String::new()),
        Part::Label(name) => Some(label(name).unwrap_or_default().to_owned()),
        // Where a metric of PgBouncer has both labels, `database` is the name on the real server.
        Part::PooledDatabase => label("name").or_else(|| label("database")).map(str::to_owned),
        // cAdvisor also reports the control groups that enclose containers, and each pod's sandbox.
        Part::Container => match (label("pod"), label("container")) {
            (Some(pod), Some(container)) if container != "POD" => {
                Some(format!("{pod}/{container}"))
            }
            (Some(_), _) => None,
            (None, _) => label("name").map(str::to_owned),
        },
    }
}

fn series_name(measure: Measure, part: &str) -> String {
    if part.is_empty() {
        return measure.name().to_owned();
    }
    // The escapes of the original label are not needed to recognize a part.
    let part = part[..part.floor_char_boundary(PART_BYTES_MAX)].replace(['\\', '"'], "");
    SeriesName::of(measure.name()).with_label(Measure::PART_LABEL, &part)
}
