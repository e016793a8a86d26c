//! The messages of OpenTelemetry's protocol, in both of its encodings.
//!
//! Numbers and names of fields are those of <https://github.com/open-telemetry/opentelemetry-proto>.
//! [`Message::to_protobuf`] gives the binary encoding, and `Serialize` the one in JSON.

use serde::{Serialize, Serializer};

use crate::protobuf;

/// A message that can be written in either encoding.
#[derive(Debug, Clone)]
pub struct Message(Vec<Field>);

/// A field's number in the binary encoding, its name in JSON, and its value.
type Field = (u64, &'static str, Value);

/// The variants are the types of Protocol Buffers.
#[derive(Debug, Clone)]
enum Value {
    String(String),
    Bool(bool),
    Enum(u8),
    Sint32(i32),
    Int64(i64),
    Fixed64(u64),
    Double(f64),
    Message(Message),
    /// A list of messages or numbers.
    Repeated(Vec<Self>),
}

impl Message {
    /// The binary encoding.
    #[must_use]
    pub fn to_protobuf(&self) -> Vec<u8> {
        let mut out = protobuf::Message::default();
        for (field, _, value) in &self.0 {
            value.write(*field, &mut out);
        }
        out.0
    }
}

impl Value {
    fn messages(all: Vec<Message>) -> Self {
        Self::Repeated(all.into_iter().map(Self::Message).collect())
    }

    fn write(&self, field: u64, out: &mut protobuf::Message) {
        match self {
            Self::String(text) => out.bytes(field, text.as_bytes()),
            Self::Bool(flag) => out.number(field, (*flag).into()),
            Self::Enum(number) => out.number(field, (*number).into()),
            Self::Sint32(number) => out.signed(field, (*number).into()),
            Self::Int64(number) => out.number(field, number.cast_unsigned()),
            Self::Fixed64(number) => out.fixed(field, *number),
            Self::Double(number) => out.double(field, *number),
            Self::Message(message) => out.bytes(field, &message.to_protobuf()),
            Self::Repeated(values) => Self::write_repeated(values, field, out),
        }
    }

    /// Packs fixed-width numbers into one field, and repeats the field for any other values.
    fn write_repeated(values: &[Self], field: u64, out: &mut protobuf::Message) {
        let packed: Option<Vec<_>> = values.iter().map(Self::fixed_width_bytes).collect();
        match packed {
            Some(packed) if !packed.is_empty() => out.bytes(field, packed.as_flattened()),
            _ => values.iter().for_each(|value| value.write(field, out)),
        }
    }

    /// The encoding of a fixed-width number; `None` for any other value.
    const fn fixed_width_bytes(&self) -> Option<[u8; 8]> {
        match self {
            Self::Fixed64(number) => Some(number.to_le_bytes()),
            Self::Double(number) => Some(number.to_le_bytes()),
            _ => None,
        }
    }
}

impl Serialize for Message {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(_, name, value)| (name, value)))
    }
}

impl Serialize for Value {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::String(text) => text.serialize(serializer),
            Self::Bool(flag) => flag.serialize(serializer),
            Self::Enum(number) => number.serialize(serializer),
            Self::Sint32(number) => number.serialize(serializer),
            // 64-bit integers are strings, because a JSON number could lose digits.
            Self::Int64(number) => serializer.collect_str(number),
            Self::Fixed64(number) => serializer.collect_str(number),
            Self::Double(number) => number.serialize(serializer),
            Self::Message(message) => message.serialize(serializer),
            Self::Repeated(all) => all.serialize(serializer),
        }
    }
}

fn attribute(key: &str, value: Field) -> Message {
    let value = Value::Message(Message(vec![value]));
    Message(vec![(1, "key", Value::String(key.to_owned())), (2, "value", value)])
}

/// An attribute of a resource, a data point, or a span.
#[must_use]
pub fn text_attribute(key: &str, text: &str) -> Message {
    attribute(key, (1, "stringValue", Value::String(text.to_owned())))
}

/// An attribute whose value is an integer.
#[must_use]
pub fn number_attribute(key: &str, number: i64) -> Message {
    attribute(key, (3, "intValue", Value::Int64(number)))
}

/// The value of a data point.
#[derive(Debug, Clone, Copy)]
#[expect(missing_docs, reason = "the fields have OTLP's names")]
pub enum PointValue<'a> {
    /// The integer value of a sum or a gauge.
    Count(u64),
    /// The floating-point value of a sum or a gauge.
    Double(f64),
    /// A histogram with explicit bounds. It has one more bucket than bounds.
    Histogram { sum: f64, min: f64, max: f64, buckets: &'a [u64], bounds: &'a [f64] },
    /// An exponential histogram of positive values.
    Exponential { sum: f64, scale: i32, offset: i32, buckets: &'a [u64] },
}

/// A data point for the time from `start_ns` to `end_ns`, both since the Unix epoch.
#[must_use]
pub fn point(
    attributes: Vec<Message>,
    [start_ns, end_ns]: [u64; 2],
    value: PointValue<'_>,
) -> Message {
    let mut fields = vec![
        (2, "startTimeUnixNano", Value::Fixed64(start_ns)),
        (3, "timeUnixNano", Value::Fixed64(end_ns)),
        (value.attributes_field_number(), "attributes", Value::messages(attributes)),
    ];
    fields.extend(value.fields());
    Message(fields)
}

impl PointValue<'_> {
    /// OTLP has three message types for data points, and each numbers `attributes` differently.
    const fn attributes_field_number(self) -> u64 {
        match self {
            Self::Count(_) | Self::Double(_) => 7,
            Self::Histogram { .. } => 9,
            Self::Exponential { .. } => 1,
        }
    }

    /// The fields of a data point that hold this value.
    fn fields(self) -> Vec<Field> {
        match self {
            Self::Count(count) => vec![(6, "asInt", Value::Fixed64(count))],
            Self::Double(value) => vec![(4, "asDouble", Value::Double(value))],
            Self::Histogram { sum, min, max, buckets, bounds } => {
                let counts = buckets.iter().copied().map(Value::Fixed64).collect();
                let bounds = bounds.iter().copied().map(Value::Double).collect();

                vec![
                    (4, "count", Value::Fixed64(buckets.iter().sum())),
                    (5, "sum", Value::Double(sum)),
                    (6, "bucketCounts", Value::Repeated(counts)),
                    (7, "explicitBounds", Value::Repeated(bounds)),
                    (11, "min", Value::Double(min)),
                    (12, "max", Value::Double(max)),
                ]
            }
            Self::Exponential { sum, scale, offset, buckets } => {
                let counts =
                    buckets.iter().map(|count| Value::Int64(count.cast_signed())).collect();
                let positive = vec![
                    (1, "offset", Value::Sint32(offset)),
                    (2, "bucketCounts", Value::Repeated(counts)),
                ];

                vec![
                    (4, "count", Value::Fixed64(buckets.iter().sum())),
                    (5, "sum", Value::Double(sum)),
                    (6, "scale", Value::Sint32(scale)),
                    (7, "zeroCount", Value::Fixed64(0)),
                    (8, "positive", Value::Message(Message(positive))),
                ]
            }
        }
    }
}

/// How successive values relate. The discriminants are OTLP's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Temporality {
    /// Each value is the increase since the previous one.
    Delta = 1,
    /// Each value is the total since the start of the test.
    Cumulative = 2,
}

/// The kind of a metric.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// The latest value.
    Gauge,
    /// A sum that never falls.
    Counter,
    /// A sum that may fall.
    Sum,
    /// A metric whose points are [`PointValue::Histogram`].
    Histogram,
    /// A metric whose points are [`PointValue::Exponential`].
    Exponential,
}

/// A metric with its data points.
#[must_use]
pub fn metric(
    (name, unit): (&str, &str),
    kind: Kind,
    temporality: Temporality,
    points: Vec<Message>,
) -> Message {
    let mut data = vec![(1, "dataPoints", Value::messages(points))];
    if kind != Kind::Gauge {
        data.push((2, "aggregationTemporality", Value::Enum(temporality as u8)));
    }

    let (field, data_name) = match kind {
        Kind::Gauge => (5, "gauge"),
        Kind::Counter | Kind::Sum => {
            data.push((3, "isMonotonic", Value::Bool(kind == Kind::Counter)));
            (7, "sum")
        }
        Kind::Histogram => (9, "histogram"),
        Kind::Exponential => (10, "exponentialHistogram"),
    };

    Message(vec![
        (1, "name", Value::String(name.to_owned())),
        (3, "unit", Value::String(unit.to_owned())),
        (field, data_name, Value::Message(Message(data))),
    ])
}

/// An `ExportMetricsServiceRequest` for one resource with these attributes, and one scope.
#[must_use]
pub fn metrics_request(resource: Vec<Message>, scope: &str, metrics: Vec<Message>) -> Message {
    let scope = Message(vec![(1, "name", Value::String(scope.to_owned()))]);
    let scoped =
        vec![(1, "scope", Value::Message(scope)), (2, "metrics", Value::messages(metrics))];

    let resource = Message(vec![(1, "attributes", Value::messages(resource))]);
    let all = Message(vec![
        (1, "resource", Value::Message(resource)),
        (2, "scopeMetrics", Value::messages(vec![Message(scoped)])),
    ]);

    Message(vec![(1, "resourceMetrics", Value::messages(vec![all]))])
}
