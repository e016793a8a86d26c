//! Renders the model as a test file.

mod keys;
mod steps;

use std::collections::{BTreeMap, BTreeSet};

use self::keys::{Keys, auth, fields, key};
pub(crate) use self::steps::LEVELS_MAX;
use self::steps::{PART_WEIGHT_MAX, Scope, Writer, chunks};
use crate::model::Test;
use crate::names::identifier;
use crate::origin::TARGET;
use crate::request::{Auth, Body, Fields, is_grouped};
use crate::step::Step;
use crate::text::Text;
use crate::yaml::Yaml;
use crate::{Imported, SCHEMA_FILE};

/// A larger body without placeholders goes into its own file.
const BODY_BYTES_MAX: usize = 8 << 10;

/// Moves settings common to all requests to `defaults`, and drops what the engine sends anyway.
fn take_defaults(test: &mut Test<'_>) -> Keys {
    let (mut all, mut has_sockets) = (Vec::<(Fields, Option<Auth>)>::new(), false);
    test.each_step(|test, step| {
        let Step::Request(request) = step else { return };
        let implied = match request.body {
            Body::Json(_) => "application/json",
            Body::Form(_) => "application/x-www-form-urlencoded",
            Body::Multipart(ref parts) => {
                if !is_grouped(parts) {
                    test.report.note(&request.place, "parts with the same name are sent in a row");
                }
                let kind = request.header("content-type").map(Text::start);
                if kind.is_some_and(|it| !it.starts_with("multipart/form-data")) {
                    test.report.note(
                        &request.place,
                        "parts are sent as `multipart/form-data`, whatever the header says",
                    );
                }
                return request.remove_header("content-type");
            }
            _ => return,
        };
        request
            .headers
            .retain(|(name, value)| name != "content-type" || value.as_fixed() != Some(implied));
    });
    test.each_step(|_, step| {
        // `defaults.auth` reaches WebSockets too.
        if let Step::Socket(..) = step {
            has_sockets = true;
        }
        if let Step::Request(request) = step {
            all.push((request.headers.clone(), request.auth.clone()));
        }
    });
    let (first, first_auth) = all.first().filter(|_| all.len() > 1).cloned().unwrap_or_default();
    let only = |headers: &Fields, name: &str| {
        let mut named = headers.iter().filter(|(known, _)| known == name);
        named.next().filter(|_| named.next().is_none()).cloned()
    };
    let common = first.iter().filter(|(name, _)| name != "content-type").filter_map(|(name, _)| {
        let values: Vec<(String, Text)> =
            all.iter().map(|(headers, _)| only(headers, name)).collect::<Option<_>>()?;
        let mut counts = BTreeMap::<String, usize>::new();
        values.iter().for_each(|(_, value)| *counts.entry(value.written()).or_default() += 1);
        let counted = values.iter().rev().map(|value| (counts[&value.1.written()], value));
        let (count, most) = counted.max_by_key(|(count, _)| *count)?;
        // A value from a response may be missing for the first requests.
        (count == values.len() || (count > 1 && most.1.as_fixed().is_some())).then(|| most.clone())
    });
    let common: Fields = common.collect();
    let shared = first_auth
        .filter(|first| !has_sockets && all.iter().all(|(_, auth)| auth.as_ref() == Some(first)));
    test.each_step(|_, step| {
        if let Step::Request(request) = step {
            request.headers.retain(|header| !common.contains(header));
            request.auth.take_if(|_| shared.is_some());
        }
    });
    Keys::default().with("headers", fields(&common)).with("auth", shared.as_ref().map(auth))
}

/// Moves large bodies without placeholders into files.
fn move_bodies(test: &mut Test<'_>) {
    test.each_step(|test, step| {
        let Some(request) = step.request() else { return };
        let (name, content) = match &request.body {
            _ if request.has_charset() => return,
            Body::Json(data) => ("body.json", data.compact().unwrap_or_default()),
            Body::Text(text) => ("body.txt", text.as_fixed().unwrap_or_default().to_owned()),
            _ => return,
        };
        if content.len() > BODY_BYTES_MAX {
            if request.header("content-type").is_none() {
                let kind = if name == "body.json" {
                    "application/json"
                } else {
                    "text/plain; charset=utf-8"
                };
                request.headers.push(("content-type".to_owned(), kind.into()));
            }
            request.body = Body::File(test.add_file(name, content.into_bytes()));
        }
    });
}

/// The workflows, with the blocks that they use and the places of their requests.
fn workflows(test: &mut Test<'_>) -> (Yaml, Writer) {
    let mut writer = Writer::with_blocks();
    for workflow in &mut test.workflows {
        if !workflow.publishes {
            workflow.name = test.names.unique(&identifier(&workflow.name), '_');
        }
        writer.count(&mut workflow.steps);
    }
    let stages: Vec<_> = test.workflows.iter().map(|it| (it.stage, it.name.clone())).collect();
    let (mut all, mut weight) = (Vec::new(), 0);
    for it in &mut test.workflows {
        let scope = &mut Scope::of_workflow(&it.name);
        let [setup, mut steps] =
            [&mut it.setup, &mut it.steps].map(|it| writer.steps(it, scope, 1));
        weight += steps.iter().map(Yaml::weight).sum::<usize>();
        if weight > PART_WEIGHT_MAX {
            steps = writer.in_parts(steps);
        }
        let mut published = Vec::new();
        if it.publishes {
            it.each_step(&mut |step| {
                step.assigned(&mut |it| published.push(Yaml::Text(it.clone())))
            });
        }
        let before = stages.iter().filter(|(stage, _)| *stage < it.stage);
        let before = Yaml::List(before.map(|(_, name)| Yaml::Text(name.clone())).collect());
        let keys = Keys::default()
            .with("after", Keys::default().with("any", before).map())
            .with("load", it.load.clone())
            .with_all(&it.keys)
            .with("publish", Yaml::List(published))
            .with("each_vu", Keys::default().with("setup", Yaml::List(setup)).block())
            .with("steps", Yaml::List(steps));
        all.push((it.name.clone(), keys.block()));
    }
    (Yaml::Block(all), writer)
}

/// The blocks of a test; in a large one, the `include` of the files that hold them.
fn blocks(test: &mut Test<'_>, blocks: Vec<(String, Yaml)>, texts: &mut Vec<String>) -> Keys {
    let weight = |(_, steps): &(String, Yaml)| steps.weight();
    if blocks.iter().map(weight).sum::<usize>() <= PART_WEIGHT_MAX / 2 {
        return Keys::default().with("blocks", Yaml::Block(blocks));
    }
    let directory = format!("{}.files/", test.options.name);
    let files = chunks(blocks, weight).into_iter().map(|blocks| {
        let mut file = key("blocks", Yaml::Block(blocks)).block();
        file.move_into(&Text::from(directory.as_str()).written());
        let text = file.document();
        texts.push(text.clone());
        Yaml::path(&test.add_file("steps.yaml", text.into_bytes()))
    });
    key("include", Yaml::List(files.collect()))
}

pub(crate) fn write(mut test: Test<'_>) -> Imported {
    move_bodies(&mut test);
    let hosts =
        std::mem::take(&mut test.hosts).into_iter().filter_map(|(name, to)| Some((name, to?)));
    let net = Keys::default().with("resolve", Yaml::map(hosts)).with_all(&test.net);
    let defaults = take_defaults(&mut test)
        .with_all(&test.defaults)
        .with("http", Yaml::map(test.http.clone()))
        .with("net", net.map())
        .with("tls", Yaml::map(test.tls.clone()));
    test.each_step(|test, step| {
        test.report.captures += step.call().map_or(0, |it| it.captures.len());
    });
    let ((workflows, writer), mut texts) = (workflows(&mut test), Vec::new());
    let mut rest = Keys::default().with("defaults", defaults.block());
    rest.0.extend(blocks(&mut test, writer.blocks, &mut texts).0);
    let thresholds = test.thresholds.iter().map(|it| Yaml::Text((*it).to_owned()));
    let rest =
        rest.with("workflows", workflows).with("thresholds", Yaml::List(thresholds.collect()));
    let rest = rest.block().document();
    let is_name = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let used = texts.iter().chain([&rest]).flat_map(|text| text.split("env.").skip(1));
    let used: BTreeSet<&str> = used.filter_map(|it| it.split(|c| !is_name(c)).next()).collect();
    let env = test.env.iter().filter(|(name, _)| used.contains(name.as_str()));
    let env = env.map(|(name, default)| (name.as_str(), default));
    let env = [(TARGET, &test.target)]
        .into_iter()
        .chain(env)
        .map(|(name, default)| (name.to_owned(), key("default", Yaml::fixed(default)).map()));
    let secret_path = |name: &str| format!("{}.secrets/{name}", test.options.name);
    let secrets = test.secrets.iter();
    let secrets =
        secrets.map(|(name, _)| (name.clone(), key("file", Yaml::path(&secret_path(name))).map()));
    let vars = test.vars.iter().map(|(name, it)| (name.clone(), Yaml::fixed(it)));
    let start = key("env", Yaml::Block(env.collect()))
        .with("target", Yaml::Text(format!("${{env.{TARGET}}}")))
        .with("secrets", Yaml::Block(secrets.collect()))
        .with("vars", Yaml::Block(vars.collect()))
        .with("data", Yaml::Block(test.data.clone()));
    let mut head = format!(
        "# yaml-language-server: $schema={SCHEMA_FILE}\n# Imported from {}.\n",
        test.report.format.words()
    );
    for (heading, lines) in test.report.sections() {
        head.push_str(&format!("# {heading}:\n"));
        head.extend(lines.iter().map(|line| format!("# - {line}\n")));
    }
    Imported {
        text: format!("{head}\n{}{rest}", start.block().document()),
        secrets: test.secrets.iter().map(|(name, it)| (secret_path(name), it.clone())).collect(),
        places: writer.places,
        files: test.files,
        report: test.report,
    }
}
