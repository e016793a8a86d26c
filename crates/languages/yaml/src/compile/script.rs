//! Steps that call a function of a script.

use std::collections::BTreeMap;

use hyperscale_expr::{Note, nearest};
use hyperscale_model::BlobHash;
use hyperscale_plan::{Script, ScriptIndex, ScriptPart, ScriptStep};

use super::Compiler;
use super::fields::Fields;
use super::step_context::{StepContext, WrittenStep};
use crate::consts::Consts;
use crate::diagnostics::Draft;
use crate::yaml::Node;

/// A script that has already been compiled for this test.
#[derive(Debug, Clone)]
pub(super) struct KnownScript {
    index: ScriptIndex,
    functions: Vec<String>,
}

impl<'n> Compiler<'n> {
    /// Compiles `script: { file, function, argument, into }`. Without `function`, the step calls
    /// the default export. `into` names the variable that receives the result.
    pub(super) fn script_step(
        &mut self,
        step: WrittenStep<'n>,
        context: &StepContext<'n>,
    ) -> Option<ScriptStep> {
        let fields = Fields::of(step.value);
        let function = self.read(fields.get("function"), Consts::text);
        let function = function.unwrap_or_else(|| "default".to_owned());
        let file_node = fields.get("file")?;
        let path = self.read(Some(file_node), Consts::text)?;
        let default_name = |_: &mut Self| Some(format!("script {path} {function}"));
        // The index identifies the step's name, under which the script's requests are counted.
        let index = self.register_step(default_name, step.key, step.fields, context);

        let script = self.load_script(file_node, &path)?;
        if !script.functions.contains(&function) {
            let span = fields.get("function").unwrap_or(file_node).span;
            let mut draft = Draft::error(span, format!("{path} exports no function `{function}`"));
            if let Some(similar) = nearest(&function, script.functions.iter().map(String::as_str)) {
                draft = draft.note(Note::did_you_mean(similar));
            }
            self.collector.push_once(draft.link("scripts"));
            return None;
        }

        let argument = match fields.get("argument") {
            Some(node) => Some(self.json_template(node)?),
            None => None,
        };

        let result = fields.get("into").and_then(|name| self.assigned_variable(name));
        if let Some(local) = result {
            // The variable keeps its origin, so that a path which the script rewrites is still
            // resolved against the same base URL.
            self.forget_time_unit(local);
        }

        Some(ScriptStep {
            step: index?,
            script: script.index,
            // Unlike in a k6 test, cancelling the job does not interrupt the call at once.
            is_interrupted_on_cancel: false,
            function,
            argument,
            result,
            // The call is one step of an iteration, so an exception fails that step.
            part: ScriptPart::Step,
            // A step has no environment variables of its own.
            env: BTreeMap::new(),
            // These tags apply to all metrics that are recorded during the call.
            tags: self.tags(step.fields, &context.tags),
        })
    }

    /// Compiles a script and adds it to the plan, unless an earlier step has done so.
    fn load_script(&mut self, node: &Node, path: &str) -> Option<KnownScript> {
        let path = &self.path_in_test(node, path);
        if let Some(known) = self.known_scripts.get(path) {
            return Some(known.clone());
        }

        let code = (self.options.read_script)(path).map_err(|error| {
            Draft::error(node.span, format!("cannot use the script {path}"))
                .note(error.to_string())
                .link("scripts")
        });
        let code = self.ok_or_report(code)?;

        let files: Vec<BlobHash> =
            code.files.into_iter().map(|bytes| self.store_blob(node.span, bytes)).collect();
        let bundle = self.store_blob(node.span, code.bundle);
        let index = ScriptIndex(u16::try_from(self.scripts.len()).unwrap_or(u16::MAX));
        self.scripts.push(Script { bundle, files });
        self.needs.merge(&code.needs);

        let known = KnownScript { index, functions: code.functions };
        self.known_scripts.insert(path.to_owned(), known.clone());
        Some(known)
    }
}
