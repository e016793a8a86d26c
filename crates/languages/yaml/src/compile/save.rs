//! The `save` step, which adds a row to a file on the client.

use std::path::Path;

use hyperscale_plan::expr::Expr;
use hyperscale_plan::limits::COLUMNS_MAX;
use hyperscale_plan::{Action, SaveStep, SavedFile, SavedFormat};
use hyperscale_system::paths::with_slashes;

use super::Compiler;
use super::fields::{Fields, items_or_one};
use crate::consts::Consts;
use crate::diagnostics::{Draft, Span};
use crate::yaml::{Kind, Node};

const EXAMPLE: &str = "for example `save: { file: orders.csv, values: { order_id: id } }`";

struct Column {
    name: String,
    value: Expr,
}

impl Compiler<'_> {
    pub(super) fn save_step(&mut self, key: &Node, node: &Node) -> Option<Action> {
        let fields = Fields::of(node);
        let (Some(file), Some(values)) = (fields.get("file"), fields.get("values")) else {
            self.refuse_save(key.span, "`save` needs the keys `file` and `values`".to_owned());
            return None;
        };

        let name = self.saved_name(file);
        let mut columns = self.saved_columns(values)?;
        let file = self.register_saved_file(name?, &columns, key.span)?;

        columns.sort_by_key(|column| file.columns.iter().position(|name| *name == column.name));
        let values = columns.into_iter().map(|column| column.value).collect();
        Some(Action::Save(Box::new(SaveStep { file, values })))
    }

    fn saved_name(&mut self, node: &Node) -> Option<String> {
        let written = self.read(Some(node), Consts::text)?;
        // A client on another system may download the file.
        let portable = with_slashes(Path::new(&written));
        let name = portable.trim_start_matches("./");
        if let Err(error) = SavedFormat::of(name) {
            self.refuse_save(node.span, error.to_string());
            return None;
        }
        Some(name.to_owned())
    }

    fn saved_columns(&mut self, node: &Node) -> Option<Vec<Column>> {
        let entries: Vec<(Node, &Node)> = match &node.kind {
            Kind::Map(entries) => entries.iter().map(|(key, value)| (key.clone(), value)).collect(),
            Kind::List(_) | Kind::Scalar(_) => {
                items_or_one(node).iter().map(|value| (implied_column(value), value)).collect()
            }
        };
        if !(1..=COLUMNS_MAX).contains(&entries.len()) {
            self.refuse_save(node.span, format!("a row must have 1 to {COLUMNS_MAX} values"));
            return None;
        }

        let mut columns: Vec<Column> = Vec::new();
        for (key, value) in entries {
            let name = self.valid_field_name(&key, "a column")?;
            if columns.iter().any(|column| column.name == name) {
                self.refuse_save(key.span, format!("two values have the column name `{name}`"));
                return None;
            }
            columns.push(Column { name, value: self.saved_value(value)? });
        }
        Some(columns)
    }

    /// Accepts both `id`, as in `set`, and `${id}`, as in a body.
    fn saved_value(&mut self, node: &Node) -> Option<Expr> {
        if node.as_text().is_some_and(|text| !text.contains("${")) {
            self.expression(node).map(|typed| typed.expr)
        } else {
            self.value_expr(node)
        }
    }

    /// Returns the file with its columns in the order of the first step that saves to it.
    fn register_saved_file(
        &mut self,
        name: String,
        columns: &[Column],
        step: Span,
    ) -> Option<SavedFile> {
        let names: Vec<String> = columns.iter().map(|column| column.name.clone()).collect();
        let known = self.saved_files.entry(name.clone()).or_insert_with(|| names.clone()).clone();

        if known.len() != names.len() || !names.iter().all(|column| known.contains(column)) {
            let message = format!("another step saves other columns to `{name}`");
            let note = format!("save `{}` here too, or choose another file", known.join("`, `"));
            self.collector.push_once(Draft::error(step, message).note(note).link("save"));
            return None;
        }
        Some(SavedFile { name, columns: known })
    }

    fn refuse_save(&mut self, span: Span, message: String) {
        self.collector.push_once(Draft::error(span, message).note(EXAMPLE).link("save"));
    }
}

/// Names a value after its variable or field: `email` for `user.email` or `${user.email}`.
fn implied_column(value: &Node) -> Node {
    let text = value.as_text().unwrap_or_default();
    let path = text.strip_prefix("${").and_then(|rest| rest.strip_suffix('}')).unwrap_or(text);
    Node::text(path.rsplit('.').next().unwrap_or(path).trim(), value.span)
}

#[cfg(test)]
mod tests {
    use hyperscale_protocol::Registry;

    use crate::{CompileOptions, Compiled, Diagnostics, compile, no_scripts};

    fn compile_steps(steps: &[&str]) -> Result<Compiled, Diagnostics> {
        let test = format!(
            "
workflows:
  orders:
    load: once
    steps:
      - post: http://localhost/orders
        capture: {{ id: {{ json: $.id }} }}
      - {}
",
            steps.join("\n      - ")
        );
        let options = CompileOptions {
            protocols: Registry::default(),
            name: "test.yaml",
            sets: &[],
            environment: &|_| None,
            read_file: &|path, _| Err(format!("no file {path}").into()),
            read_script: &no_scripts,
        };
        compile(test.as_bytes(), &options)
    }

    #[test]
    fn all_ways_to_write_a_row_give_the_same_step() {
        let compiled = compile_steps(&[
            "save: { file: ids.csv, values: [ id, vu.iteration ] }",
            "save: { file: ./ids.csv, values: [ '${id}', '${vu.iteration}' ] }",
            "save: { file: ids.csv, values: { iteration: vu.iteration, id: '${id}' } }",
        ]);

        let plan = compiled.unwrap().plan;
        let steps = &plan.workflows[0].steps;
        assert_eq!(steps[1], steps[2]);
        assert_eq!(steps[1], steps[3]);
        assert_eq!(plan.saved_files()[0].columns, ["id", "iteration"]);
    }

    #[test]
    fn a_mistake_in_a_save_step_says_what_to_write() {
        for (step, advice) in [
            ("save: ids.csv", "save: { file: orders.csv"),
            ("save: { file: ids.txt, values: id }", "`.csv` or `.jsonl`"),
            ("save: { file: ../ids.csv, values: id }", "--out saved=FOLDER"),
            ("save: { file: a.csv, values: [ id, vu.id ] }", "column name `id`"),
            ("save: { file: ids.csv, values: { order: id } }", "save `id` here too"),
            ("{ get: 'http://localhost', save: { id: $.id } }", "write `capture`"),
        ] {
            let errors = compile_steps(&["save: { file: ids.csv, values: id }", step]).unwrap_err();

            assert!(errors.to_string().contains(advice), "{errors}");
        }
    }

    #[cfg(windows)]
    #[test]
    fn a_plan_from_windows_names_its_files_with_slashes() {
        for name in [r"out\ids.csv", r".\out\ids.csv"] {
            let compiled = compile_steps(&[&format!("save: {{ file: {name}, values: id }}")]);

            assert_eq!(compiled.unwrap().plan.saved_files()[0].name, "out/ids.csv");
        }
    }
}
