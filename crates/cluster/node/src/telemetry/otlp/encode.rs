//! Encodes spans in the JSON format of OTLP.

use std::collections::BTreeMap;

use hyperscale_metrics::otlp::{Message, number_attribute, text_attribute};
use hyperscale_model::WallTime;
use hyperscale_wire::SOFTWARE;
use serde_json::{Value as Json, json};

use crate::telemetry::span::{Attribute, Source, Span, SpanEvent, Value, text};

/// Values of the enums `SpanKind` and `StatusCode` in the OTLP specification.
const SPAN_KIND_INTERNAL: u8 = 1;
const STATUS_CODE_ERROR: u8 = 2;

/// Builds an `ExportTraceServiceRequest`, which groups spans by the node that exports them.
pub(super) fn request(batch: &[Span]) -> Json {
    let mut by_source: BTreeMap<&Source, Vec<Json>> = BTreeMap::new();
    for span in batch {
        by_source.entry(&span.source).or_default().push(span_json(span));
    }

    let all = by_source.into_iter().map(|(source, spans)| {
        json!({
            "resource": { "attributes": resource(source) },
            "scopeSpans": [{
                "scope": { "name": "hyperscale", "version": SOFTWARE },
                "spans": spans,
            }],
        })
    });
    json!({ "resourceSpans": all.collect::<Vec<_>>() })
}

fn resource(source: &Source) -> Vec<Message> {
    let Source { role, node, datacenter, cluster, environment } = source;
    attributes(&[
        ("service.namespace", text("hyperscale")),
        ("service.name", text(format_args!("hyperscale-{role}"))),
        ("service.version", text(SOFTWARE)),
        ("service.instance.id", text(node)),
        ("deployment.environment.name", text(environment)),
        ("hyperscale.cluster", text(cluster)),
        ("hyperscale.datacenter", text(datacenter)),
        ("hyperscale.role", text(role)),
        ("hyperscale.node", text(node)),
    ])
}

fn span_json(span: &Span) -> Json {
    let status = match &span.failure {
        Some(failure) => json!({ "code": STATUS_CODE_ERROR, "message": failure.message }),
        None => json!({}), // Unset: nothing went wrong.
    };

    let mut json = json!({
        "traceId": span.subject.trace().to_string(),
        "spanId": span.subject.span().to_string(),
        "name": span.subject.name(),
        "kind": SPAN_KIND_INTERNAL,
        "startTimeUnixNano": nanos(span.start),
        "endTimeUnixNano": nanos(span.end),
        "attributes": attributes(&span.attributes),
        "events": span.events.iter().map(event_json).collect::<Vec<_>>(),
        "droppedEventsCount": span.events_dropped,
        "status": status,
    });
    if let Some(parent) = span.subject.parent() {
        json["parentSpanId"] = parent.to_string().into();
    }
    json
}

fn event_json(event: &SpanEvent) -> Json {
    json!({
        "timeUnixNano": nanos(event.at),
        "name": event.name,
        "attributes": attributes(&event.attributes),
    })
}

fn attributes(attributes: &[Attribute]) -> Vec<Message> {
    let all = attributes.iter().map(|(key, value)| match value {
        Value::Text(text) => text_attribute(key, text),
        Value::Number(number) => number_attribute(key, *number),
    });
    all.collect()
}

/// OTLP encodes 64-bit integers as JSON strings.
fn nanos(at: WallTime) -> String {
    (u128::from(at.as_millis()) * 1_000_000).to_string()
}
