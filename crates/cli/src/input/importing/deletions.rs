//! Keeps `--verify` from deleting data that it did not create.

use std::collections::BTreeMap;

use hyperscale_import::Format;
use hyperscale_plan::credentials::words;
use hyperscale_plan::expr::{BinaryOp, Expr, Piece, Template, Value, Var};
use hyperscale_plan::{
    Action, Capture, CaptureFrom, LocalIndex, Plan, RequestStep, Step, StepIndex, StepName,
    Workflow, walk,
};
use hyperscale_protocol_http::{Body, HttpCall};

/// An operation of an OpenAPI document deletes data if the end of its path has one of these words.
const DELETING_WORDS: [&str; 11] = [
    "clear", "delete", "destroy", "drop", "erase", "flush", "prune", "purge", "remove", "truncate",
    "wipe",
];
/// `DELETE /session` only ends the test's own login.
const LOGOUT_WORDS: [&str; 3] = ["logout", "signout", "session"];
/// Members of a response that wrap the new object, unlike `owner` or `parent`.
const ENVELOPES: [&str; 3] = ["data", "result", "item"];

/// The steps that `--verify` holds back, by name.
#[derive(Debug, Default)]
pub(super) struct HeldBack {
    /// These are never sent.
    pub(super) skipped: Vec<String>,
    /// These are sent only if an earlier step has got the status 201 (Created) for their object.
    pub(super) conditional: Vec<String>,
}

/// When a step that deletes data may be sent.
#[derive(Debug, Clone, Copy)]
enum Permission {
    Never,
    IfCreatedBy(StepIndex),
}

/// Adds conditions to the steps that could delete existing data.
pub(super) fn hold_back_deletions(plan: &mut Plan, format: Format) -> HeldBack {
    let mut held_back = HeldBack::default();
    for workflow in &mut plan.workflows {
        let permissions = permissions_of(workflow, &plan.steps, format);
        add_conditions(workflow, &permissions);

        for (step, permission) in permissions {
            let names = match permission {
                Permission::Never => &mut held_back.skipped,
                Permission::IfCreatedBy(_) => &mut held_back.conditional,
            };
            names.extend(plan.steps.get(step.get()).map(|step| step.name.clone()));
        }
    }
    held_back
}

struct HttpStep<'p> {
    request: &'p RequestStep,
    call: HttpCall,
    /// The URL without its query, with a marker for each placeholder.
    path: String,
}

fn permissions_of(
    workflow: &Workflow,
    names: &[StepName],
    format: Format,
) -> BTreeMap<StepIndex, Permission> {
    let mut steps = Vec::new();
    walk::steps(workflow, &mut |step| {
        if let Action::Request(request) = &step.action
            && let Ok(Some(mut call)) = HttpCall::read(&request.call)
        {
            if call.method_from.is_some() {
                // A method that comes from data can be any, unless the step is named after it.
                let named = names.get(request.step.get()).and_then(named_method);
                named.unwrap_or("DELETE").clone_into(&mut call.method);
            }
            steps.push(HttpStep { request, path: path_of(&call.url), call });
        }
    });

    let mut permissions = BTreeMap::new();
    for (position, step) in steps.iter().enumerate().filter(|(_, step)| step.deletes(format)) {
        let creator = steps[..position].iter().find(|earlier| earlier.creates(&step.path));
        let permission = creator
            .map_or(Permission::Never, |creator| Permission::IfCreatedBy(creator.request.step));
        permissions.insert(step.request.step, permission);
    }
    permissions
}

/// Returns the method of a step such as `main/GET /items/:id`.
fn named_method(step: &StepName) -> Option<&str> {
    let (method, _) = step.name.split_once('/')?.1.split_once(' ')?;
    method.bytes().all(|byte| byte.is_ascii_uppercase()).then_some(method)
}

impl HttpStep<'_> {
    fn deletes(&self, format: Format) -> bool {
        let last_name =
            self.path.rsplit('/').find(|segment| !segment.starts_with('{')).unwrap_or_default();
        let words = words(last_name);
        if self.has_delete_method() {
            return !(self.path.ends_with(last_name)
                && LOGOUT_WORDS.contains(&words.concat().as_str()));
        }

        format == Format::OpenApi
            && (words == ["reset"]
                || words.iter().any(|word| DELETING_WORDS.contains(&word.as_str())))
    }

    /// Forms cannot send `DELETE`, so frameworks also take the method from a field or a header.
    fn has_delete_method(&self) -> bool {
        let HttpCall { method, url, headers, query, body, .. } = &self.call;
        let form = if let Body::Form(fields) = body { &fields[..] } else { &[] };
        let raw_body = if let Body::Text(text) = body { text_of(text) } else { String::new() };

        let fields = headers
            .iter()
            .chain(query)
            .chain(form)
            .map(|(name, value)| format!("{name}={}", text_of(value)));
        let mut texts = fields.chain([text_of(url), raw_body]).map(|text| text.to_lowercase());
        method.eq_ignore_ascii_case("DELETE")
            || texts.any(|text| {
                text.contains("method=delete") || text.contains("method-override=delete")
            })
    }

    /// Whether the status 201 of this step means that it has created the object at `path`.
    fn creates(&self, path: &str) -> bool {
        let is_its_id = |capture: &Capture| {
            let id = marker_of(&Expr::Var(Var::Local(capture.local)));
            path == format!("{}/{id}", self.path) && self.is_member_of_new_object(capture)
        };
        match self.call.method.as_str() {
            "POST" => self.request.captures.iter().any(is_its_id),
            "PUT" => self.path == path,
            _ => false,
        }
    }

    fn is_member_of_new_object(&self, capture: &Capture) -> bool {
        // An ID that is a default, or is left from an earlier step, belongs to another object.
        let has_fallback = capture.default.as_ref().is_some_and(|value| *value != Value::Null)
            || capture.keeps_previous;
        let (CaptureFrom::Json(json_path), false) = (&capture.from, has_fallback) else {
            return false;
        };
        let collection = self.path.rsplit('/').next().unwrap_or_default();
        match json_path.split('.').collect::<Vec<_>>()[..] {
            ["$", _] => true,
            ["$", outer, _] => ENVELOPES.contains(&outer) || collection.starts_with(outer),
            _ => false,
        }
    }
}

fn text_of(template: &Template) -> String {
    let pieces = template.0.iter().map(|piece| match piece {
        Piece::Text(text) => text.clone(),
        Piece::Placeholder(value) => marker_of(value),
    });
    pieces.collect()
}

fn path_of(url: &Template) -> String {
    text_of(url).split('?').next().unwrap_or_default().trim_end_matches('/').to_owned()
}

/// Equal values get equal markers, with or without a function such as `url_encode` around them.
fn marker_of(value: &Expr) -> String {
    match value {
        Expr::Call(_, arguments) if let [inner] = &arguments[..] => marker_of(inner),
        _ => format!("{{{value:?}}}").replace(['/', '?'], "_"),
    }
}

/// Each creating step captures its status in a new variable, which its deletion then checks.
fn add_conditions(workflow: &mut Workflow, permissions: &BTreeMap<StepIndex, Permission>) {
    let mut statuses = BTreeMap::new();
    for permission in permissions.values() {
        if let Permission::IfCreatedBy(creator) = permission {
            // `locals` has the names of the workflow's variables, which steps refer to by index.
            // A compiled workflow has at most `LOCALS_MAX` variables, which is far below
            // `u16::MAX`.
            let local = LocalIndex(u16::try_from(workflow.locals.len()).unwrap_or(u16::MAX));
            workflow.locals.push(format!("status_of_step_{}", creator.get()));
            statuses.insert(*creator, local);
        }
    }

    walk::steps_mut(workflow, &mut |Step { action, when, .. }| {
        let Action::Request(request) = action else { return };
        if let Some(&local) = statuses.get(&request.step) {
            // Without a default, a capture that finds no value would fail the request.
            let default = Some(Value::Int(0));
            request.captures.push(Capture {
                local,
                from: CaptureFrom::Status,
                default,
                // The index selects among several matches, but a response has only one status.
                index: Default::default(),
                keeps_previous: false,
            });
        }

        // Only deletions have a permission. Status 201 (Created) shows that this run has created
        // the object.
        let is_allowed = match permissions.get(&request.step) {
            None => return,
            Some(Permission::Never) => Expr::Literal(Value::Bool(false)),
            Some(Permission::IfCreatedBy(creator)) => {
                let status = Expr::Var(Var::Local(statuses[creator]));
                Expr::Binary(BinaryOp::Equal, status.into(), Expr::Literal(Value::Int(201)).into())
            }
        };
        // `when` is the condition under which the step runs.
        *when = Some(match when.take() {
            Some(own) => Expr::Binary(BinaryOp::And, own.into(), is_allowed.into()),
            None => is_allowed,
        });
    });
}
