//! Generates the reference and the JSON Schema from the table of keys.

use std::fmt::Write as _;

use hyperscale_metrics::{BuiltIn, MetricKind};
use hyperscale_plan::expr::functions::SIGNATURES;
use hyperscale_protocol::Registry;
use hyperscale_protocol::spec::{Key, Kind, Section, Spec};
use serde_json::{Map, Value, json};

use crate::keys::{EXECUTORS, keys_of, sections};
use crate::shape::{section as section_of, words};

/// The JSON Schema (draft 2020-12) of test files, for editors.
#[must_use]
pub fn json_schema(protocols: Registry) -> Value {
    let definitions: Map<String, Value> = sections(protocols)
        .filter(|section| !section.keys.is_empty())
        .map(|section| (section.name.to_owned(), section_schema(protocols, section)))
        .collect();
    json!({
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "title": "Hyperscale test",
        "$ref": "#/$defs/test",
        "$defs": definitions,
    })
}

fn section_schema(protocols: Registry, section: &'static Section) -> Value {
    let properties: Map<String, Value> =
        keys_of(protocols, section).map(|key| (key.name.to_owned(), key_schema(key))).collect();
    let kind = if section.name == "env" { json!(["object", "null"]) } else { json!("object") };
    let mut schema = json!({
        "type": kind,
        "properties": properties,
        "additionalProperties": false,
    });
    if !section.required.is_empty() {
        schema["required"] = json!(section.required);
    }
    if !section.doc.is_empty() {
        schema["description"] = json!(section.doc);
    }
    schema
}

fn key_schema(key: &Key) -> Value {
    let mut schema = kind_schema(&key.kind);
    if let Some(object) = schema.as_object_mut() {
        let default = if key.default.is_empty() {
            String::new()
        } else {
            format!(" Default: {}.", key.default)
        };
        object.insert("description".to_owned(), json!(format!("{}.{default}", key.doc)));
    }
    schema
}

/// Any value can be a placeholder, so non-string kinds also accept strings.
fn kind_schema(kind: &Kind) -> Value {
    const PLACEHOLDER: &str = r"\$\{.+\}";
    let or_placeholder =
        |schema: Value| json!({ "anyOf": [schema, { "type": "string", "pattern": PLACEHOLDER }] });
    match kind {
        Kind::Text | Kind::Template | Kind::Url(_) | Kind::File => {
            json!({ "type": ["string", "number", "boolean"] })
        }
        Kind::Expr => json!({ "type": ["string", "number", "boolean"] }),
        Kind::Bool => or_placeholder(json!({ "type": "boolean" })),
        Kind::Count => or_placeholder(json!({ "type": "integer", "minimum": 0 })),
        Kind::Duration => json!({
            "anyOf": [
                { "type": "string", "pattern": format!(r"^([0-9][0-9._]*(ns|us|µs|ms|s|m|h|d))+$|{PLACEHOLDER}") },
                { "const": 0 },
            ],
        }),
        Kind::Rate => json!({
            "anyOf": [
                { "type": "string", "pattern": format!(r"^[0-9][0-9._]* *(/s|/m|/h)$|{PLACEHOLDER}") },
                { "const": 0 },
            ],
        }),
        Kind::Share => json!({
            "anyOf": [
                { "type": "string", "pattern": format!(r"^[0-9][0-9._]* *%$|{PLACEHOLDER}") },
                { "const": 0 },
            ],
        }),
        Kind::Instant => json!({ "type": "string" }),
        Kind::Json => json!({}),
        Kind::Choice(names) => {
            // `2` and `1.1` may be written without quotes.
            let mut values: Vec<Value> = Vec::new();
            for name in *names {
                values.push(json!(name));
                if let Ok(number) = name.parse::<f64>() {
                    values.push(json!(number));
                }
            }
            or_placeholder(json!({ "enum": values }))
        }
        Kind::Section(name) => json!({ "$ref": format!("#/$defs/{name}") }),
        Kind::List(inner) => json!({ "type": "array", "items": kind_schema(inner) }),
        Kind::Map(inner) => json!({ "type": "object", "additionalProperties": kind_schema(inner) }),
        Kind::OneOf(kinds) => json!({ "anyOf": kinds.iter().map(kind_schema).collect::<Vec<_>>() }),
    }
}

const HEAD: &str = "\
# Test files

This page is generated from the table of keys that `hyperscale validate` uses. Unknown keys are errors. Values \
with a unit must include it: `30s`, not `30`.

```yaml
target: http://127.0.0.1:8080
workflows:
  front:
    load: { vus: 50, duration: 30s }
    steps: [ { get: / } ]
```

## YAML

A test file is one YAML 1.2 document. Tags and merge keys are not supported; anchors and aliases are. Put text in \
quotes if it starts with one of `[ ] { } * & ! % @ | > # \"` or contains `: ` or ` #`. Inside `[…]` and `{…}`, also \
put text with `,` or brackets in quotes, as in `{ get: \"/users/${vu.id}\" }`.

## Values

- Durations: `250ms`, `1m30s` (units: ns, us, ms, s, m, h, d).
- Sizes: `10KiB`, `5MB`. Rates: `500/s`, `30/m`. Percentages: `1%`. Ranges: `1s..3s`.
- Template string: text that can contain `${…}` placeholders, which are replaced while the test runs.
- Numbers keep their digits wherever they are only passed on: `1.10`, `007`, and IDs of any length. JSON has no \
numbers such as `007`, `+49` and `0x1F`, so they are strings there. A `script` step gets whole numbers above 2^53 as \
`BigInt`.
- An object that comes from a variable, data, or a response is written with its keys sorted.
- File paths are relative to the test file.
- Names used in expressions have up to 64 letters, digits and `_`, and start with a letter. Names of workflows can \
also contain `-`.

Any value can be overridden on the command line: `--set workflows.browse.load.max_vus=50`. List items are numbered \
from 0.

";

const EXPRESSIONS: &str = "\
## Expressions

Template strings contain expressions in `${…}`; write `$${` for a literal `${`. Conditions (`when`, `check`, …) and \
`set` are expressions themselves, without `${…}`. In `json` bodies, a placeholder that is a whole value keeps its \
type. Values that must be known before the test runs can only use `vars`, `env`, and functions without randomness.

**Names:** `vars.x`, `env.X`, `secrets.X`, `vu.id` (from 1), `vu.iteration` (from 0), `run.id`, `datacenter`, `now` \
(milliseconds since 1970, the same in a whole request or `set`), fields of data sources (`users.name`), captured and set variables (`token`), and published \
values of earlier workflows (`login.token`). Checks can also use `status`, `latency`, `first_byte`, `size`, `body`, and `url` (after redirects, unless a variable has that name).

**Operators**, from lowest to highest precedence: `a ? b : c`; `||`; `&&`; `== != < <= > >= in`; `+ -`; `* / %`; \
`! -`. `x in 200..299` includes both ends; `in` also searches lists and the keys of maps. The division of whole \
numbers is a whole number. Conditions must be true or false, so compare other values. Compare values with a unit to \
values with a unit: `latency < 500ms`, `size > 1KiB`. Text is written in `\"…\"` or `'…'`, lists in `[…]`, maps in \
`{ key: value }`.

**Text is not a number.** Fields of CSV files, headers, and numbers of 64 bits in gRPC are text, so convert them: \
`int(header(\"x-count\")) > 0`. It is an error to compare text with a number that it spells, as in `\"0\" != 0`. Other text is \
unequal to the number, and the summary warns of the comparison. `in` does neither for a list that has both text and numbers.

**Bytes** come from functions such as `hmac_bytes()`, and from a capture with `bytes`. Variables can hold them, and `+` \
joins them. Within text, they are written as base64.

Random values are different in each run. To repeat one, set `run.seed` to the seed in its report: then each VU makes the same choices.

";

/// The reference of test files in Markdown.
#[must_use]
pub fn reference(protocols: Registry) -> String {
    let mut out = HEAD.to_owned();
    for section in sections(protocols) {
        // `write!` to a string cannot fail.
        write!(out, "## {}\n\n", section.heading).unwrap_or_default();
        if !section.doc.is_empty() {
            write!(out, "{}\n\n", section.doc).unwrap_or_default();
        }
        if section.name == "load" {
            executors(&mut out);
        }
        if section.name == "threshold" {
            metrics(&mut out);
        }
        if section.keys.is_empty() {
            continue;
        }
        out.push_str("| key | value | default | meaning |\n|---|---|---|---|\n");
        for key in keys_of(protocols, section) {
            key_row(&mut out, protocols, section, key);
        }
        out.push('\n');
    }
    out.push_str(EXPRESSIONS);
    out.push_str("| function | meaning |\n|---|---|\n");
    for signature in &SIGNATURES {
        let doc = cell(signature.doc);
        writeln!(out, "| `{}` | {doc} |", cell(signature.example)).unwrap_or_default();
    }
    out
}

const PROTOCOLS: &str = "\
# Protocols

<!-- Generated from the tables of the protocols: HYPERSCALE_WRITE_DOCS=1 cargo test -p hyperscale-yaml -->

Requests of all protocols have the same metrics (`latency`, `requests`, `failed`, ...), checks, captures, timeouts, and \
retries, and they can be mixed in one test. Examples with port 8080 work with `hyperscale target`.

## HTTP

HTTP/1.1 and HTTP/2, with and without TLS. By default (`defaults.http.version: auto`), a server chooses HTTP/2 in the TLS \
handshake. With `connections: per-vu`, each VU has its own connection, like a browser; with `connections: pool`, VUs \
share connections, like a service, and HTTP/2 sends many requests over each. HTTP/3 (`version: 3`) needs a \
package, or a build with `--features full`. See [steps](test-file.md#steps) and \
[settings](test-file.md#http). [Connections](connections.md) describes proxies, TLS, and DNS for all protocols.

";

/// The reference of protocols in Markdown.
#[must_use]
pub fn protocols(all: Registry) -> String {
    let mut out = PROTOCOLS.to_owned();
    for Spec { section, example, metrics, .. } in all.specs() {
        let (heading, anchor, doc) = (section.heading, section.anchor, section.doc);
        // `write!` to a string cannot fail.
        write!(out, "## {heading}\n\n{doc} See [all keys](test-file.md#{anchor}).\n\n")
            .unwrap_or_default();
        for metric in *metrics {
            write!(out, "Additional metric: `{}`. {}.\n\n", metric.name, metric.doc)
                .unwrap_or_default();
        }
        write!(out, "```yaml\n{example}```\n\n").unwrap_or_default();
    }
    out.truncate(out.trim_end().len());
    out.push('\n');
    out
}

const STEERING: &str = "\
**Pause and scale a running load** with `hyperscale jobs pause JOB`, `jobs resume JOB` and \
`jobs scale JOB WORKFLOW=AMOUNT`, with keys in the terminal, or with the API.

- **Pause.** While a load is paused, running \
iterations finish, no new ones start, and its timer stops, as in k6: the duration and ramps continue where they \
stopped, and no iteration is lost. The `deadline` of the job continues.
- **Scale.** The amount is a number of VUs (`50`), a rate \
(`200/s`, for `constant-arrival-rate`), or a percentage of the planned load (`40%`). It cannot exceed the planned load \
unless the workflow has a `ceiling`, or `max_vus` for `externally-controlled`. Loads with a fixed number of iterations can be paused, but not scaled.

";

fn executors(out: &mut String) {
    out.push_str("| executor | keys | meaning |\n|---|---|---|\n");
    for executor in &EXECUTORS {
        let keys: Vec<String> = executor
            .keys
            .iter()
            .map(|key| {
                if executor.required.contains(key) {
                    format!("**`{key}`**")
                } else {
                    format!("`{key}`")
                }
            })
            .collect();
        let doc = executor.doc;
        writeln!(out, "| `{}` | {} | {doc} |", executor.name, keys.join(", ")).unwrap_or_default();
    }
    out.push_str("\nKeys in bold are required.\n\n");
    out.push_str(STEERING);
}

fn metrics(out: &mut String) {
    out.push_str("| metric | aggregates | meaning |\n|---|---|---|\n");
    for metric in BuiltIn::ALL {
        let definition = metric.definition();
        let names = definition.kind.aggregates().iter().map(|(name, _)| format!("`{name}`"));
        let mut aggregates = names.collect::<Vec<_>>().join(", ");
        if definition.kind == MetricKind::Distribution {
            aggregates.push_str(", any percentile up to `p99.999`");
        } else if *metric == BuiltIn::Vus {
            "none: it is their latest number".clone_into(&mut aggregates);
        }
        let (name, meaning) = (definition.name, definition.meaning);
        writeln!(out, "| `{name}` | {aggregates} | {meaning} |").unwrap_or_default();
    }
    for metric in hyperscale_plan::FlowMetric::ALL {
        let names = metric.kind().aggregates().iter().map(|(name, _)| format!("`{name}`"));
        let aggregates = names.collect::<Vec<_>>().join(", ");
        let tag = metric.tag().map(|tag| format!(", `{tag}`")).unwrap_or_default();
        let (name, meaning) = (metric.name(), metric.meaning());
        writeln!(out, "| `{name}` | {aggregates} | {meaning}. Filters: `workflow`{tag} |")
            .unwrap_or_default();
    }
    out.push_str(
        "\nThe first aggregate is the default, except for times, which need one. Custom metrics have the \
         aggregates of their kind; a `gauge` has `last`, `min`, `avg` and `max`.\n\n",
    );
}

fn key_row(out: &mut String, protocols: Registry, section: &Section, key: &Key) {
    let is_required = section.required.contains(&key.name);
    let default = match key.default {
        _ if is_required => "required",
        default => default,
    };
    let kind = linked(protocols, &key.kind);
    let (kind, default, doc) = (cell(&kind), cell(default), cell(key.doc));
    writeln!(out, "| `{}` | {kind} | {default} | {doc} |", key.name).unwrap_or_default();
}

/// Describes a kind, with links to the sections that it names.
fn linked(protocols: Registry, kind: &Kind) -> String {
    match kind {
        Kind::Section(name) => {
            let section = section_of(protocols, name);
            format!("[{}](#{})", section.heading.to_lowercase(), section.anchor)
        }
        Kind::List(inner) => format!("list of {}", linked(protocols, inner)),
        Kind::Map(inner) => format!("mapping with {}", linked(protocols, inner)),
        Kind::OneOf(kinds) => {
            kinds.iter().map(|kind| linked(protocols, kind)).collect::<Vec<_>>().join(" or ")
        }
        kind => words(protocols, kind),
    }
}

/// Escapes text for a Markdown table cell.
fn cell(text: &str) -> String {
    text.replace('|', "\\|")
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use hyperscale_protocols::ALL;

    use super::*;
    use crate::yaml;

    #[test]
    fn the_committed_reference_is_up_to_date() {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/test-file.md");
        let fresh = reference(ALL);
        if std::env::var_os("HYPERSCALE_WRITE_DOCS").is_some() {
            std::fs::write(&path, &fresh).unwrap();
        }

        let committed = std::fs::read_to_string(&path).unwrap_or_default();

        assert!(
            committed == fresh,
            "docs/test-file.md is stale: run this test with HYPERSCALE_WRITE_DOCS=1"
        );
    }

    #[test]
    fn the_page_of_protocols_is_current() {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/protocols.md");
        let fresh = protocols(ALL);
        if std::env::var_os("HYPERSCALE_WRITE_DOCS").is_some() {
            std::fs::write(&path, &fresh).unwrap();
        }

        let committed = std::fs::read_to_string(&path).unwrap_or_default();

        assert!(
            committed == fresh,
            "docs/protocols.md is stale: run this test with HYPERSCALE_WRITE_DOCS=1"
        );
    }

    #[test]
    fn messages_lead_to_headings() {
        let text = reference(ALL);
        let mut anchors: Vec<String> = text
            .lines()
            .filter_map(|line| line.strip_prefix("## "))
            .map(|heading| heading.to_lowercase().replace(' ', "-").replace('.', ""))
            .collect();
        for section in sections(ALL) {
            assert!(anchors.iter().any(|a| a == section.anchor), "no heading {}", section.anchor);
        }
        anchors.sort();
        anchors.windows(2).for_each(|pair| assert_ne!(pair[0], pair[1], "two headings"));
        assert!(["values", "expressions", "limits"].iter().all(|a| anchors.iter().any(|b| a == b)));
    }

    fn to_json(node: &yaml::Node) -> Value {
        match &node.kind {
            yaml::Kind::Scalar(scalar) => match scalar.meaning() {
                yaml::Plain::Null => Value::Null,
                yaml::Plain::Bool(value) => value.into(),
                yaml::Plain::Int(number) => number.into(),
                yaml::Plain::Float(number) => number.into(),
                yaml::Plain::Text(text) => text.into(),
            },
            yaml::Kind::List(items) => items.iter().map(to_json).collect(),
            yaml::Kind::Map(entries) => entries
                .iter()
                .map(|(key, value)| (key.as_text().unwrap().to_owned(), to_json(value)))
                .collect::<Map<_, _>>()
                .into(),
        }
    }

    /// Validates against the subset of JSON Schema that we generate.
    fn fits(root: &Value, schema: &Value, value: &Value) -> bool {
        let Some(schema) = schema.as_object() else { return *schema == Value::Bool(true) };
        schema.iter().all(|(keyword, rule)| match keyword.as_str() {
            "$ref" => {
                let name = rule.as_str().unwrap().strip_prefix("#/$defs/").unwrap();
                fits(root, &root["$defs"][name], value)
            }
            "anyOf" => rule.as_array().unwrap().iter().any(|other| fits(root, other, value)),
            "enum" => rule.as_array().unwrap().contains(value),
            "const" => rule == value,
            "type" => {
                let is = |name: &str| match name {
                    "object" => value.is_object(),
                    "array" => value.is_array(),
                    "string" => value.is_string(),
                    "number" => value.is_number(),
                    "integer" => value.is_i64(),
                    "boolean" => value.is_boolean(),
                    _ => value.is_null(),
                };
                match rule {
                    Value::Array(names) => names.iter().any(|name| is(name.as_str().unwrap())),
                    name => is(name.as_str().unwrap()),
                }
            }
            "pattern" => value.as_str().is_none_or(|text| {
                regex::Regex::new(rule.as_str().unwrap()).unwrap().is_match(text)
            }),
            "minimum" => value.as_i64().is_none_or(|number| number >= 0),
            "items" => {
                value.as_array().is_none_or(|items| items.iter().all(|i| fits(root, rule, i)))
            }
            "required" => value.as_object().is_none_or(|object| {
                rule.as_array()
                    .unwrap()
                    .iter()
                    .all(|key| object.contains_key(key.as_str().unwrap()))
            }),
            "properties" => value.as_object().is_none_or(|object| {
                object.iter().all(|(key, v)| rule.get(key).is_none_or(|rule| fits(root, rule, v)))
            }),
            "additionalProperties" => value.as_object().is_none_or(|object| {
                let known = schema.get("properties");
                object
                    .iter()
                    .filter(|(key, _)| known.is_none_or(|known| known.get(key).is_none()))
                    .all(|(_, v)| fits(root, rule, v))
            }),
            "$schema" | "$defs" | "title" | "description" => true,
            other => panic!("the schema uses `{other}`, which this test does not know"),
        })
    }

    #[test]
    fn the_schema_accepts_the_examples_and_rejects_mistakes() {
        let schema = json_schema(ALL);
        let examples = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../examples");
        for entry in std::fs::read_dir(examples).unwrap() {
            let path = entry.unwrap().path();
            if path.extension().is_some_and(|extension| extension == "yaml") {
                let text = std::fs::read_to_string(&path).unwrap();
                let json = to_json(&yaml::parse(0, &text).unwrap());
                assert!(fits(&schema, &schema, &json), "the schema refuses {}", path.display());
            }
        }
        for (load, is_right) in [
            (json!("once"), true),
            (json!({ "vus": 5, "duration": "1m30s" }), true),
            (json!({ "vus": "${env.VUS}", "duration": "${env.TIME}" }), true),
            (json!({ "vus": 5, "duration": 30 }), false),
            (json!({ "vus": "five", "duration": "30s" }), false),
            (json!({ "vsu": 5 }), false),
            (json!({ "rate": "500/s", "stages": [ { "to": "5/s", "over": "1s" } ] }), true),
            (json!({ "rate": 500 }), false),
        ] {
            let file =
                json!({ "workflows": { "w": { "load": load, "steps": [ { "get": "/" } ] } } });
            assert_eq!(fits(&schema, &schema, &file), is_right, "{load}");
        }
    }
}
