//! Renders the model as a test file.
//!
//! The file has three parts: a comment with the report, the declarations (`env` to `data`), and the
//! body (`defaults` to `thresholds`). A test file has a size limit, so large request bodies move
//! into supporting files. So do the steps of a large test, in the form of *blocks*: named lists of
//! steps that a workflow runs with `use`.

mod defaults;
mod keys;
mod mapping;
mod steps;

use std::collections::BTreeSet;

use self::mapping::Mapping;
pub(crate) use self::steps::LEVELS_MAX;
use self::steps::{FILE_SIZE_MAX, NamedBlock, Scope, StepWriter, split_by_size, total_size};
use crate::model::{Declaration, Test, Workflow};
use crate::names::identifier;
use crate::origin::TARGET_VARIABLE;
use crate::report::Report;
use crate::request::{Body, Request};
use crate::text::Text;
use crate::yaml::Yaml;
use crate::{Imported, SCHEMA_FILE};

/// A larger body without placeholders goes into its own file.
const INLINE_BODY_BYTES_MAX: usize = 8 << 10;
/// Larger blocks go into included files, because the test file also needs room for the workflows.
const INLINE_BLOCKS_SIZE_MAX: usize = FILE_SIZE_MAX / 2;

/// Renders a finished test as a test file, and collects its supporting files and secrets.
pub(crate) fn write(mut test: Test<'_>) -> Imported {
    test.each_step(|test, step| {
        test.report.captures += step.any_request().map_or(0, |request| request.captures.len());
        if let Some(request) = step.http_request() {
            move_large_body(test, request);
        }
    });

    // The body comes first, because it decides which environment variables are declared, and
    // because rendering it can add notes to the report.
    let body = render_body(&mut test);
    let declarations = declarations(&test, &body.used_env).to_document();
    let comment = header_comment(&test.report);

    let secrets =
        test.secrets.iter().map(|secret| (test.secret_path(&secret.name), secret.value.clone()));
    Imported {
        text: format!("{comment}\n{declarations}{}", body.text),
        secrets: secrets.chain(test.private_files.clone()).collect(),
        places: body.places,
        files: test.files,
        report: test.report,
    }
}

/// Moves a request's body into a file if it is large and has no placeholders.
fn move_large_body(test: &mut Test<'_>, request: &mut Request) {
    // A file is sent as it is, and would not be converted to the charset.
    if request.has_charset() {
        return;
    }

    let (content, file_name, implied_type) = match &request.body {
        Body::Json(json) => (json.compact(), "body.json", "application/json"),
        Body::Text(text) => {
            (text.as_literal().map(str::to_owned), "body.txt", "text/plain; charset=utf-8")
        }
        _ => return,
    };
    if let Some(content) = content
        && content.len() > INLINE_BODY_BYTES_MAX
    {
        request.set_default_content_type(implied_type);
        request.body = Body::File(test.add_file(file_name, content.into_bytes()));
    }
}

/// The sections of a test file from `defaults` to `thresholds`.
struct DocumentBody {
    text: String,
    /// The environment variables that the text or an included file reads.
    used_env: BTreeSet<String>,
    /// See [`Imported::places`].
    places: Vec<(String, String)>,
}

/// Renders the body of the test file, and adds the files that it includes to the test.
fn render_body(test: &mut Test<'_>) -> DocumentBody {
    // This also removes the common headers and credentials from the requests, so it must precede
    // the rendering of the steps.
    let mut body = Mapping::default().with("defaults", defaults::extract(test));
    // This writer moves repeated steps into blocks. It also collects `places`: the name of each
    // request with its location in the input, which links a verification run to its recording.
    let mut writer = StepWriter::with_blocks();
    let workflows = render_workflows(test, &mut writer);

    let mut used_env = BTreeSet::new();
    if writer.blocks.iter().map(NamedBlock::size).sum::<usize>() <= INLINE_BLOCKS_SIZE_MAX {
        body = body.with("blocks", blocks_section(writer.blocks));
    } else {
        let mut paths = Vec::new();
        for blocks in split_by_size(writer.blocks, NamedBlock::size) {
            let text = included_file(blocks, &test.files_directory());
            used_env.extend(env_variables_in(&text));
            // `add_file` puts a number before the name, so each file gets its own path.
            paths.push(Yaml::path(&test.add_file("steps.yaml", text.into_bytes())));
        }
        body = body.with("include", Yaml::List(paths));
    }

    let thresholds = test.thresholds.iter().map(|&threshold| Yaml::Text(threshold.to_owned()));
    let body =
        body.with("workflows", workflows).with("thresholds", Yaml::List(thresholds.collect()));
    // `with` has omitted the empty sections. `into_block` means YAML's block style, with a line for
    // each key, and is unrelated to blocks of steps.
    let text = body.into_block().to_document();
    used_env.extend(env_variables_in(&text));

    DocumentBody { text, used_env, places: writer.places }
}

/// Returns the section `workflows`. The blocks that it uses are collected in the writer.
fn render_workflows(test: &mut Test<'_>, writer: &mut StepWriter) -> Yaml {
    for workflow in &mut test.workflows {
        // Expressions already refer to a workflow that publishes variables, so its name is final.
        // The JMeter importer has reserved that name in `test.names`.
        if !workflow.publishes {
            workflow.name = test.names.unique(&identifier(&workflow.name), '_');
        }
        // Steps that repeat in any workflow become blocks, so all are counted before rendering.
        writer.count_occurrences(&workflow.steps);
    }
    let published: Vec<Yaml> = test.workflows.iter_mut().map(published_variables).collect();

    let mut section = Vec::new();
    let mut size = 0;
    for (workflow, published) in test.workflows.iter().zip(published) {
        // The scope keeps the names of the steps unique, and 1 is their nesting level.
        let mut scope = Scope::of_workflow(&workflow.name);
        let setup = writer.render_steps(&workflow.setup, &mut scope, 1);
        let mut steps = writer.render_steps(&workflow.steps, &mut scope, 1);

        // Once the test file is full, the steps of all further workflows move into blocks.
        size += total_size(&steps);
        if size > FILE_SIZE_MAX {
            steps = writer.move_into_blocks(steps);
        }

        // `with` omits a key whose value is an empty collection.
        let keys = Mapping::default()
            .with("after", start_condition(workflow, &test.workflows))
            .with("load", workflow.load.clone())
            .with_all(&workflow.keys)
            .with("publish", published)
            .with("each_vu", Mapping::default().with("setup", Yaml::List(setup)).into_block())
            .with("steps", Yaml::List(steps));
        section.push((workflow.name.clone(), keys.into_block()));
    }
    Yaml::Block(section)
}

/// Returns the list of a workflow's variables that later workflows can read.
fn published_variables(workflow: &mut Workflow) -> Yaml {
    let names = if workflow.publishes { workflow.assigned_variables() } else { Vec::new() };
    Yaml::List(names.into_iter().map(Yaml::Text).collect())
}

/// Returns the value of `after`: the workflows of earlier stages must end first, with any result.
fn start_condition(workflow: &Workflow, workflows: &[Workflow]) -> Yaml {
    let earlier = workflows.iter().filter(|other| other.stage < workflow.stage);
    let names = earlier.map(|other| Yaml::Text(other.name.clone()));
    Mapping::default().with("any", Yaml::List(names.collect())).into_map()
}

fn blocks_section(blocks: Vec<NamedBlock>) -> Yaml {
    Yaml::Block(blocks.into_iter().map(|block| (block.name, block.steps)).collect())
}

/// Renders blocks as a file in `directory`. The paths in an included file are relative to it.
fn included_file(blocks: Vec<NamedBlock>, directory: &str) -> String {
    let mut file = Mapping::of("blocks", blocks_section(blocks)).into_block();
    file.rebase_paths(&Text::from(directory).to_template());
    file.to_document()
}

/// Returns the names that follow `env.` in rendered YAML.
fn env_variables_in(yaml: &str) -> impl Iterator<Item = String> {
    let is_in_name = |c: &char| c.is_ascii_alphanumeric() || *c == '_';
    yaml.split("env.").skip(1).map(move |rest| rest.chars().take_while(is_in_name).collect())
}

/// Returns the sections of a test file from `env` to `data`.
fn declarations(test: &Test<'_>, used_env: &BTreeSet<String>) -> Yaml {
    let secrets = test.secrets.iter().map(|secret| {
        let path = Yaml::path(&test.secret_path(&secret.name));
        (secret.name.clone(), Yaml::map([("file", path)]))
    });
    let vars =
        test.vars.iter().map(|constant| (constant.name.clone(), Yaml::literal(&constant.value)));

    Mapping::of("env", env_section(test, used_env))
        .with("target", Yaml::Text(format!("${{env.{TARGET_VARIABLE}}}")))
        .with("secrets", Yaml::Block(secrets.collect()))
        .with("vars", Yaml::Block(vars.collect()))
        .with("data", Yaml::Block(test.data.clone()))
        .into_block()
}

/// Declares the target and the environment variables that are still in use. An unused variable must
/// be omitted, because its default may be a credential that has since become a secret.
fn env_section(test: &Test<'_>, used_env: &BTreeSet<String>) -> Yaml {
    let target = Declaration { name: TARGET_VARIABLE.to_owned(), value: test.target.clone() };
    let used = test.env.iter().filter(|variable| used_env.contains(&variable.name));

    let entries = std::iter::once(&target).chain(used).map(|variable| {
        (variable.name.clone(), Yaml::map([("default", Yaml::literal(&variable.value))]))
    });
    Yaml::Block(entries.collect())
}

/// Returns the comment at the top of the file: the schema for editors, and the report's notes.
fn header_comment(report: &Report) -> String {
    let mut comment = format!("# yaml-language-server: $schema={SCHEMA_FILE}\n");
    comment.push_str(&format!("# Imported from {}.\n", report.format.description()));

    for (heading, lines) in report.sections() {
        comment.push_str(&format!("# {heading}:\n"));
        comment.extend(lines.iter().map(|line| format!("# - {line}\n")));
    }
    comment
}
