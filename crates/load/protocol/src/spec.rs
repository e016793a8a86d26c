//! Tables that describe the keys of the test language and their types. Validation, the JSON Schema,
//! and the reference are derived from them.
#![expect(missing_docs, reason = "most names need no explanation")]

use hyperscale_metrics::{MetricKind, Unit};

/// The type of a key's value.
#[derive(Debug, Clone, Copy)]
pub enum Kind {
    /// Text, known before the test runs.
    Text,
    /// Text with `${…}` placeholders that are filled while the test runs.
    Template,
    /// A URL with placeholders. One that begins with `/` is relative to the test's `target`, with
    /// this scheme and an `s` for TLS.
    Url(&'static str),
    /// An expression.
    Expr,
    Bool,
    /// An integer.
    Count,
    Duration,
    Rate,
    /// A percentage or a fraction.
    Share,
    /// An RFC 3339 instant.
    Instant,
    /// A file, relative to the test file.
    File,
    /// Any YAML value, with placeholders.
    Json,
    Choice(&'static [&'static str]),
    Section(&'static str),
    List(&'static Kind),
    Map(&'static Kind),
    OneOf(&'static [Kind]),
}

/// A key of the test language, with its help text.
#[derive(Debug)]
pub struct Key {
    pub name: &'static str,
    pub kind: Kind,
    /// The default value as the reference shows it, or empty if there is none.
    pub default: &'static str,
    /// Describes the key in full sentences, for the reference and for tooltips. The last period is
    /// optional. Links are relative to `docs/reference/test-file`.
    pub doc: &'static str,
}

/// A mapping with known keys.
#[derive(Debug)]
pub struct Section {
    /// Its name in the schema.
    pub name: &'static str,
    /// Its heading in the reference.
    pub heading: &'static str,
    /// Its topic in `hyperscale reference`. Error messages name the topic, so it must not change.
    pub anchor: &'static str,
    /// The first paragraph states the purpose. The reference shows an example after that paragraph.
    pub doc: &'static str,
    pub required: &'static [&'static str],
    pub keys: &'static [Key],
}

impl Section {
    /// The names of its keys.
    pub fn names(&self) -> impl Iterator<Item = &'static str> {
        self.keys.iter().map(|key| key.name)
    }

    /// Whether it has a key.
    #[must_use]
    pub fn has(&self, name: &str) -> bool {
        self.names().any(|known| known == name)
    }
}

/// Shorthand for a [`Key`] in a table.
#[must_use]
pub const fn key(name: &'static str, kind: Kind, default: &'static str, doc: &'static str) -> Key {
    Key { name, kind, default, doc }
}

/// A mapping whose keys are those of a section.
#[must_use]
pub const fn sub(name: &'static str) -> Kind {
    Kind::Section(name)
}

/// The static description of a protocol, available even in builds without its code.
#[derive(Debug)]
pub struct Spec {
    /// The key of its steps, which is its name.
    pub key: Key,
    /// The key whose first word names an unnamed step; by default, the first key.
    pub title: Option<&'static str>,
    /// Alternative to `title`: a step is named after the first of these keys that it has, and its
    /// value.
    pub actions: &'static [&'static str],
    /// The keys of a step.
    pub section: &'static Section,
    /// The keys of nested mappings.
    pub subsections: &'static [&'static Section],
    /// A whole test file. If it names port 8080, it works with `hyperscale target`.
    pub example: &'static str,
    /// Metrics in addition to those of all requests.
    pub metrics: &'static [MetricSpec],
    /// The schemes of the URLs that `ping` takes, the usual one first.
    pub schemes: &'static [&'static str],
    /// Keys whose values the protocol gets as raw JSON text, because parsing would round numbers.
    pub verbatim: &'static [&'static str],
    /// Keys that cannot have placeholders, each with what to do instead.
    pub fixed: &'static [(&'static str, &'static str)],
    /// Parameters of the key `url` that name a file. The compiler attaches it as the key `url_files`.
    pub url_files: &'static [&'static str],
    /// The key that is often the only one to change between calls.
    pub varying: Option<&'static str>,
    /// Set if its steps take `auth`.
    pub auth: Option<AuthSpec>,
    /// A key whose value becomes a tag of the step's metrics.
    pub tag: Option<&'static str>,
    /// The files of its steps are programs, which the operator of a worker must allow.
    pub runs_programs: bool,
}

impl Spec {
    /// Returns the index under which a call reports the metric with this name.
    ///
    /// # Panics
    ///
    /// If the protocol has no such metric. Call it in a constant, so that a wrong name fails the build.
    #[must_use]
    pub const fn metric_index(&self, name: &str) -> usize {
        let mut index = 0;
        while !self.metrics[index].name.eq_ignore_ascii_case(name) {
            index += 1;
        }
        index
    }

    /// Default values for all fields except `key`, `section` and `example`, which must be set.
    pub const DEFAULT: Self = Self {
        key: key("", Kind::Json, "", ""),
        title: None,
        actions: &[],
        section: &Section { name: "", heading: "", anchor: "", doc: "", required: &[], keys: &[] },
        subsections: &[],
        example: "",
        metrics: &[],
        schemes: &[],
        verbatim: &[],
        fixed: &[],
        url_files: &[],
        varying: None,
        auth: None,
        tag: None,
        runs_programs: false,
    };
}

/// The place of credentials in the steps of a protocol on top of HTTP.
#[derive(Debug, Clone, Copy)]
pub struct AuthSpec {
    /// The key of the steps that send a request.
    pub url: &'static str,
    /// The key of their headers.
    pub headers: &'static str,
    /// Whether they can be signed for AWS.
    pub signs: bool,
}

impl AuthSpec {
    /// For requests that have the key `headers`, and their URL under `url`.
    #[must_use]
    pub const fn of(url: &'static str) -> Option<Self> {
        Some(Self { url, headers: "headers", signs: true })
    }
}

/// A metric that a protocol records.
#[derive(Debug)]
pub struct MetricSpec {
    pub name: &'static str,
    pub kind: MetricKind,
    pub unit: Unit,
    pub doc: &'static str,
    /// Whether some steps add to it and others subtract, so that it is not broken down by step.
    pub is_balance: bool,
    /// Whether a stamped message that never arrives leaves one of its values unknown.
    pub depends_on_delivery: bool,
}

/// The value of a sample that a call should have, but could not measure. Thresholds assume the worst
/// of it.
pub const UNKNOWN_VALUE: f64 = f64::NAN;

impl MetricSpec {
    pub const fn new(name: &'static str, kind: MetricKind, unit: Unit, doc: &'static str) -> Self {
        Self { name, kind, unit, doc, is_balance: false, depends_on_delivery: false }
    }

    pub const fn counter(name: &'static str, doc: &'static str) -> Self {
        Self::new(name, MetricKind::Counter, Unit::NONE, doc)
    }

    pub const fn into_balance(mut self) -> Self {
        self.is_balance = true;
        self
    }

    pub const fn depending_on_delivery(mut self) -> Self {
        self.depends_on_delivery = true;
        self
    }

    /// A distribution of seconds.
    pub const fn time(name: &'static str, doc: &'static str) -> Self {
        Self::new(name, MetricKind::Distribution, Unit::SECONDS, doc)
    }
}
