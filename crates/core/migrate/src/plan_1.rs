//! Plans of format 1. They know only HTTP/1.1, and their thresholds count nanoseconds.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyperscale_metrics::BuiltIn;
use hyperscale_plan::{Metric, Plan, Unit};
use serde_json::{Value, json};

use crate::{ReadError, items, put, take, take_optional, typed};

/// Converts a plan of format 1 to format 2.
pub(crate) fn read(mut plan: Value) -> Result<Plan, ReadError> {
    put(&mut plan, "format", json!(2))?;
    convert_settings(&mut plan)?;
    for workflow in items(&mut plan, "workflows") {
        rename_holes(workflow);
        for list in ["steps", "vu_setup", "vu_teardown", "finally"] {
            items(workflow, list).try_for_each(convert_step)?;
        }
    }
    rename_custom_metrics(&mut plan)?;

    let mut plan: Plan = typed(&plan)?;
    set_threshold_units(&mut plan)?;
    Ok(plan)
}

/// Format 1 calls a placeholder `hole`, in templates of text and of JSON.
fn rename_holes(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            // The keys of a constant are the user's.
            fields
                .iter_mut()
                .filter(|(name, _)| *name != "literal")
                .for_each(|(_, field)| rename_holes(field));
            if let Some(expression) = fields.shift_remove("hole") {
                fields.insert("placeholder".to_owned(), expression);
            }
        }
        Value::Array(items) => items.iter_mut().for_each(rename_holes),
        _ => {}
    }
}

/// Gives custom metrics their names of format 2, in their declarations and in thresholds.
fn rename_custom_metrics(plan: &mut Value) -> Result<(), ReadError> {
    for metric in items(plan, "metrics") {
        let name = custom_name(take(metric, "name")?);
        put(metric, "name", name)?;
    }

    // Format 1 refers to a custom metric as `{"own": name}`, and format 2 by its name alone.
    for threshold in items(plan, "thresholds") {
        if let Some(name) = threshold.pointer_mut("/metric/own").map(Value::take) {
            put(threshold, "metric", custom_name(name))?;
        }
    }
    Ok(())
}

/// Gives each threshold its unit, and converts the limits of built-in times to seconds.
fn set_threshold_units(plan: &mut Plan) -> Result<(), ReadError> {
    for threshold in &mut plan.thresholds {
        let own = plan.metrics.iter().find(|metric| metric.name == threshold.metric);
        let built_in = BuiltIn::named(&threshold.metric);
        let (kind, unit) = match (own, built_in) {
            (Some(metric), _) => (metric.kind, metric.unit.clone()),
            (None, Some(metric)) => (metric.definition().kind, metric.unit()),
            (None, None) => return Err(ReadError::Field("metric")),
        };

        threshold.unit = threshold.aggregate.unit(kind, &unit);
        if built_in.is_some() && threshold.unit == Unit::SECONDS {
            threshold.value /= 1e9;
        }
    }
    Ok(())
}

/// Format 1 has fewer built-in metrics, so a custom one may have the name of a later one.
fn custom_name(name: Value) -> Value {
    let taken = name.as_str().filter(|name| BuiltIn::named(name).is_some());
    taken.map(Metric::disambiguated_name).map_or(name, Value::from)
}

/// Divides `http` into the settings of the network, of HTTP, and of the job.
fn convert_settings(plan: &mut Value) -> Result<(), ReadError> {
    let mut net = take(plan, "http")?;
    let samples = take(&mut net, "samples")?;
    put(plan.get_mut("run").ok_or(ReadError::Field("run"))?, "samples", samples)?;

    let cookies = if take(&mut net, "cookies")? == true { "per-vu" } else { "off" };
    let mut http = json!({ "version": "1.1", "cookies": cookies });
    for name in ["connections", "max_requests", "max_age", "idle", "compression"] {
        if let Some(value) = take_optional(&mut net, name) {
            put(&mut http, name, value)?;
        }
    }

    put(plan, "net", net)?;
    put(plan, "protocols", json!({ "http": http }))
}

/// Converts the requests in a step and its nested steps. All other actions are unchanged.
fn convert_step(step: &mut Value) -> Result<(), ReadError> {
    let action = step.get_mut("action").and_then(Value::as_object_mut);
    let (kind, action) =
        action.and_then(|action| action.iter_mut().next()).ok_or(ReadError::Field("action"))?;

    match (kind.as_str(), action) {
        ("request", action) => convert_request(action),
        ("group" | "parallel", Value::Array(steps)) => steps.iter_mut().try_for_each(convert_step),
        ("choose", Value::Array(choices)) => {
            choices.iter_mut().flat_map(|choice| items(choice, "steps")).try_for_each(convert_step)
        }
        ("repeat" | "while" | "if", action) => ["steps", "then", "otherwise"]
            .into_iter()
            .try_for_each(|list| items(action, list).try_for_each(convert_step)),
        _ => Ok(()),
    }
}

/// Moves the fields of a request into a call of the protocol `http`.
fn convert_request(request: &mut Value) -> Result<(), ReadError> {
    let mut keys = vec![
        json!(["method", constant(&take(request, "method")?)]),
        json!(["url", { "text": take(request, "url")? }]),
    ];
    for name in ["headers", "query"] {
        if let Some(pairs) = take_optional(request, name) {
            keys.push(json!([name, template_object(&pairs)?]));
        }
    }

    let mut files = Vec::new();
    if let Some((kind, body)) = take_variant(request, "body") {
        keys.push(body_key(&kind, &body)?);
        if kind == "file" {
            files.push(body);
        }
    }
    if let Some((kind, auth)) = take_variant(request, "auth") {
        keys.push(auth_key(&kind, auth)?);
    }

    keys.push(json!(["redirects", constant(&take(request, "redirects")?)]));
    put(request, "call", json!({ "protocol": "http", "keys": { "object": keys }, "files": files }))
}

/// Returns the `[name, template]` pair of a call that sends this body.
fn body_key(kind: &str, body: &Value) -> Result<Value, ReadError> {
    Ok(match kind {
        "json" => json!(["json", body]),
        "form" => json!(["form", template_object(body)?]),
        "text" => json!(["text", { "text": body }]),
        "bytes" => json!(["base64", constant(&base64_of_hex(body)?.into())]),
        "file" => json!(["file", constant(body)]),
        _ => return Err(ReadError::Field("body")),
    })
}

/// Returns the `[name, template]` pair of a call that sends these credentials.
fn auth_key(kind: &str, mut auth: Value) -> Result<Value, ReadError> {
    match kind {
        "bearer" => Ok(json!(["bearer", { "text": auth }])),
        "basic" => {
            let user = take(&mut auth, "user")?;
            let password = take(&mut auth, "password")?;
            let credentials = template_object(&json!([["user", user], ["password", password]]))?;
            Ok(json!(["basic", credentials]))
        }
        _ => Err(ReadError::Field("auth")),
    }
}

/// Removes a field that is an enum with content, and returns the variant's name and content.
fn take_variant(object: &mut Value, name: &str) -> Option<(String, Value)> {
    match take_optional(object, name)? {
        Value::Object(variant) => variant.into_iter().next(),
        _ => None,
    }
}

fn constant(value: &Value) -> Value {
    json!({ "constant": value.to_string() })
}

/// Converts a list of `[name, template]` pairs into an object of a call.
fn template_object(pairs: &Value) -> Result<Value, ReadError> {
    let pairs: Vec<(String, Value)> = typed(pairs)?;
    let pairs = pairs.into_iter().map(|(name, template)| json!([name, { "text": template }]));
    Ok(json!({ "object": pairs.collect::<Value>() }))
}

fn base64_of_hex(hex: &Value) -> Result<String, ReadError> {
    let bytes = hex.as_str().and_then(|hex| const_hex::decode(hex).ok());
    bytes.map(|bytes| STANDARD.encode(bytes)).ok_or(ReadError::Field("bytes"))
}
