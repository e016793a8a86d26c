//! `--threshold` and `--workflow`: changes to a test that an override of one value cannot express.
//!
//! A selection compiles the test twice. The plan of the whole test shows what the selected
//! workflows depend on, and the second pass compiles the file without the other workflows.

use hyperscale_plan::{ArgumentRecorder, Plan, Threshold, asks_for_load};

use super::compile_with;
use super::fields::items_or_one;
use super::interface::{CompileOptions, Compiled};
use super::merge::{mapping_of, remove_entry};
use super::secrets::MissingSecret;
use super::selection::Selection;
use super::series::recording_workflows;
use crate::diagnostics::{Diagnostic, Diagnostics, Severity, SourceText, Span};
use crate::yaml::{Kind, Node};

/// The name under which diagnostics show an added threshold.
const THRESHOLD_FLAG: &str = "--threshold";

/// The changes that a command line makes to a test, in addition to its overrides.
#[derive(Debug, Clone, Copy, Default)]
pub struct Adjustments<'a> {
    /// Thresholds to add, such as `failed < 1%`.
    pub thresholds: &'a [String],
    /// Whether the added thresholds replace those of the test.
    pub replaces_thresholds: bool,
    /// The workflows to run. If it is empty, all workflows run.
    pub workflows: &'a [String],
    /// Whether a secret without a value is only a warning, as in [`super::check`].
    pub may_lack_secrets: bool,
    /// The variables, constants, and headers whose values results may show.
    pub public: &'a [String],
}

/// Compiles a test file with adjustments.
///
/// # Errors
///
/// Returns the errors in the file and in the adjustments.
pub fn compile_adjusted(
    text: &[u8],
    options: &CompileOptions<'_>,
    adjustments: Adjustments<'_>,
) -> Result<Compiled, Diagnostics> {
    let mut compiled = compile_selection(text, options, adjustments)?;

    let mut recorder = ArgumentRecorder::new(&compiled.plan, &compiled.secrets);
    let changes = &mut compiled.plan.invocation.get_or_insert_default().changes;
    for (flag, values) in
        [("--threshold", adjustments.thresholds), ("--workflow", adjustments.workflows)]
    {
        changes.extend(values.iter().map(|value| recorder.flag(flag, Some(value))));
    }
    Ok(compiled)
}

fn compile_selection(
    text: &[u8],
    options: &CompileOptions<'_>,
    adjustments: Adjustments<'_>,
) -> Result<Compiled, Diagnostics> {
    let Adjustments { thresholds, replaces_thresholds, workflows, may_lack_secrets, public } =
        adjustments;
    let missing_secret =
        if may_lack_secrets { MissingSecret::IsWarning } else { MissingSecret::IsError };
    let edits = TreeEdits { thresholds, replaces_thresholds, public, selection: None };
    let whole = compile_with(text, options, missing_secret, edits).map_err(with_example)?;
    if workflows.is_empty() {
        return Ok(whole);
    }

    // The selection adds dependencies, cleanups, and the top-level `setup` and `teardown`. Its
    // `needed_loads` are the added workflows that send load, instead of running only once.
    // A cleanup is a workflow that runs once after others, and that no load depends on.
    let selection = Selection::of(&whole.plan, workflows).map_err(|error| Diagnostics {
        items: vec![diagnostic(Severity::Error, error.to_string())],
        more: 0,
    })?;
    refuse_overrides_of_omitted(options.sets, &selection)?;
    // Data files can be large, and are about to be read again.
    drop(whole.blobs);

    // The test's own thresholds may name the removed workflows, so they come from the first pass.
    // So do the warnings, because blocks and data now appear to be unused.
    let edits =
        TreeEdits { thresholds, replaces_thresholds: true, public, selection: Some(&selection) };
    let mut selected = compile_with(text, options, missing_secret, edits)?;
    selected.warnings = whole.warnings;
    for name in &selection.needed_loads {
        let message = format!("`{name}` also runs, because a selected workflow depends on it");
        selected.warnings.push(diagnostic(Severity::Warning, message));
    }

    // The second pass has only the thresholds from the command line, which are never left out.
    let added = std::mem::take(&mut selected.plan.thresholds);
    for threshold in &whole.plan.thresholds {
        match reason_to_leave_out(threshold, &whole.plan, &selection, options) {
            Some(reason) if !added.contains(threshold) => {
                let expression = &threshold.expression;
                let message =
                    format!("--workflow leaves out the threshold `{expression}`: {reason}");
                selected.warnings.push(diagnostic(Severity::Warning, message));
            }
            Some(_) | None => selected.plan.thresholds.push(threshold.clone()),
        }
    }
    Ok(selected)
}

/// Refuses an override of a workflow that does not run.
fn refuse_overrides_of_omitted(
    sets: &[(String, String)],
    selection: &Selection,
) -> Result<(), Diagnostics> {
    let paths = sets.iter().filter_map(|(path, _)| path.strip_prefix("workflows."));
    let mut names = paths.filter_map(|path| path.split('.').next());
    let Some(name) = names.find(|name| !selection.contains(name)) else { return Ok(()) };

    let message = format!("--set workflows.{name} has no effect: --workflow leaves out `{name}`");
    Err(Diagnostics { items: vec![diagnostic(Severity::Error, message)], more: 0 })
}

/// Says why a threshold of the `whole` test does not apply to a selection, if it does not.
fn reason_to_leave_out(
    threshold: &Threshold,
    whole: &Plan,
    selection: &Selection,
    options: &CompileOptions<'_>,
) -> Option<String> {
    let recording = recording_workflows(options.protocols, threshold, whole);
    let (running, absent): (Vec<&str>, Vec<&str>) =
        recording.into_iter().partition(|name| selection.contains(name));
    let names = absent.join("`, `");

    if absent.is_empty() {
        None
    } else if running.is_empty() {
        Some(format!("it measures only `{names}`"))
    } else {
        asks_for_load(threshold).then(|| format!("its minimum includes the load of `{names}`"))
    }
}

fn diagnostic(severity: Severity, message: String) -> Diagnostic {
    Diagnostic { severity, message, location: None, notes: Vec::new(), link: None }
}

/// Adds a valid command line to the errors in added thresholds, which may be in k6's syntax.
fn with_example(mut errors: Diagnostics) -> Diagnostics {
    let example = "for example: --threshold 'latency.p95 < 500ms' --threshold 'failed < 1%'";
    for error in &mut errors.items {
        if error.location.as_ref().is_some_and(|location| location.file == THRESHOLD_FLAG) {
            error.notes.push(example.into());
        }
    }
    errors
}

/// The changes to the tree of a test file in one pass of the compiler.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct TreeEdits<'a> {
    thresholds: &'a [String],
    replaces_thresholds: bool,
    pub(super) public: &'a [String],
    selection: Option<&'a Selection>,
}

impl<'a> TreeEdits<'a> {
    /// Appends the added thresholds to those of the test, and their texts to `sources`.
    pub(super) fn add_thresholds(self, root: &mut Node, sources: &mut Vec<SourceText<'a>>) {
        if self.thresholds.is_empty() {
            return;
        }

        let own = remove_entry(root, "thresholds").filter(|(_, node)| !node.is_null());
        let mut list = own.map_or_else(Vec::new, |(_, node)| items_or_one(&node).to_vec());
        let mut span = Span::default();
        for text in self.thresholds {
            let source = u16::try_from(sources.len()).unwrap_or(u16::MAX);
            sources.push(SourceText::new(THRESHOLD_FLAG, text));
            span = Span { source, start: 0, end: u32::try_from(text.len()).unwrap_or(u32::MAX) };
            list.push(Node::text(text, span));
        }

        if let Kind::Map(entries) = &mut root.kind {
            entries.push((Node::text("thresholds", span), Node { span, kind: Kind::List(list) }));
        }
    }

    /// Removes the replaced thresholds, and the workflows that do not run.
    pub(super) fn remove_left_out(self, root: &mut Node) {
        if self.replaces_thresholds
            && let Some(node) = value_mut(root, "thresholds")
        {
            let all = items_or_one(node);
            let added = all[all.len().saturating_sub(self.thresholds.len())..].to_vec();
            node.kind = Kind::List(added);
        }

        let Some(selection) = self.selection else { return };
        let Some(Node { kind: Kind::Map(workflows), .. }) = value_mut(root, "workflows") else {
            return;
        };
        workflows.retain(|(key, _)| selection.contains(key.as_text().unwrap_or_default()));

        for (key, workflow) in workflows {
            if let Some(names) = selection.predecessors.get(key.as_text().unwrap_or_default())
                && let Some(after) = value_mut(workflow, "after")
            {
                replace_predecessors(after, names);
            }
        }
    }
}

fn replace_predecessors(after: &mut Node, names: &[String]) {
    let span = after.span;
    let names = names.iter().map(|name| Node::text(name, span));
    let list = Node { span, kind: Kind::List(names.collect()) };

    *after = match after.kind {
        Kind::Map(_) => mapping_of(Node::text("any", span), list),
        Kind::List(_) | Kind::Scalar(_) => list,
    };
}

fn value_mut<'n>(mapping: &'n mut Node, name: &str) -> Option<&'n mut Node> {
    let Kind::Map(entries) = &mut mapping.kind else { return None };
    entries.iter_mut().find(|(key, _)| key.as_text() == Some(name)).map(|(_, value)| value)
}
