//! Steps that call a function of a script.

use hyperscale_expr::Note;
use std::collections::BTreeMap;

use hyperscale_expr::nearest;
use hyperscale_model::BlobHash;
use hyperscale_plan::{Script, ScriptIndex, ScriptPart, ScriptStep};

use super::steps::StepContext;
use super::values::BODY_DEPTH_MAX;
use super::{Compiler, Fields};
use crate::diagnostics::Draft;
use crate::shape::Consts;
use crate::yaml::Node;

/// A script that has already been compiled for this test.
#[derive(Debug, Clone)]
pub(super) struct KnownScript {
    index: ScriptIndex,
    functions: Vec<String>,
}

impl<'n> Compiler<'n> {
    pub(super) fn script(
        &mut self,
        key: &'n Node,
        node: &'n Node,
        of_step: Fields<'n>,
        context: &mut StepContext<'n, '_>,
    ) -> Option<ScriptStep> {
        let fields = Fields::of(node);
        let function = self.read(fields.get("function"), Consts::text);
        let function = function.unwrap_or_else(|| "default".to_owned());
        let file_node = fields.get("file")?;
        let path = self.read(Some(file_node), Consts::text)?;
        let name = |_: &mut Self| Some(format!("script {path} {function}"));
        let step = self.register_step(name, key, of_step, context);
        let known = self.known_script(file_node, &path)?;
        if !known.functions.contains(&function) {
            let message = format!("{path} exports no function `{function}`");
            let at = fields.get("function").unwrap_or(file_node);
            let mut draft = Draft::error(at.span, message).link("scripts");
            if let Some(near) = nearest(&function, known.functions.iter().map(String::as_str)) {
                draft = draft.note(Note::meant(near));
            }
            self.collector.push_once(draft);
            return None;
        }
        let argument = match fields.get("argument") {
            Some(node) => Some(self.json_template(node, BODY_DEPTH_MAX)?),
            None => None,
        };
        Some(ScriptStep {
            step: step?,
            script: known.index,
            is_interrupted_on_cancel: false,
            function,
            argument,
            result: fields.get("into").and_then(|name| self.assigned_variable(name)),
            part: ScriptPart::Step,
            env: BTreeMap::new(),
            tags: self.tags(of_step, &context.tags),
        })
    }

    fn known_script(&mut self, node: &Node, path: &str) -> Option<KnownScript> {
        let path = &self.path_in_test(node, path);
        if let Some(known) = self.known_scripts.get(path) {
            return Some(known.clone());
        }
        let code = (self.options.read_script)(path).map_err(|why| {
            Draft::error(node.span, format!("cannot use the script {path}"))
                .note(why)
                .link("scripts")
        });
        let code = self.ok_or_report(code)?;
        let files: Vec<BlobHash> =
            code.files.into_iter().map(|bytes| self.store_blob(node.span, bytes)).collect();
        let bundle = self.store_blob(node.span, code.bundle);
        let index = ScriptIndex(u16::try_from(self.scripts.len()).unwrap_or(u16::MAX));
        self.scripts.push(Script { bundle, files, has_additions: code.has_additions });
        self.needs.merge(&code.needs);
        let known = KnownScript { index, functions: code.functions };
        self.known_scripts.insert(path.to_owned(), known.clone());
        Some(known)
    }
}
