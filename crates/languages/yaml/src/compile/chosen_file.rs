//! Files whose paths come from the rows of a data source, as in `file: photos/${users.photo}`.
//!
//! Workers read no file, so every file that a row can name is read now, and sent with the test.

use std::collections::{BTreeMap, BTreeSet};

use hyperscale_plan::limits::DATA_BYTES_MAX;
use hyperscale_protocol_http::FileChoice;

use super::Compiler;
use crate::diagnostics::Draft;
use crate::yaml::Node;

/// Maximum number of files for one key. The plan has the path and the hash of each.
const FILES_MAX: usize = 2_000;

impl Compiler<'_> {
    pub(super) fn chosen_file(&mut self, node: &Node) -> Option<FileChoice> {
        let path = self.template(node)?;
        let mut paths = BTreeSet::new();
        let rendered = self.render_for_rows(&path, "the path of a file", |path| {
            if path.is_empty() {
                return Err("the path is empty".to_owned());
            }
            paths.insert(path);
            if paths.len() > FILES_MAX {
                return Err(format!("the rows can name up to {FILES_MAX} different files"));
            }
            Ok(())
        });
        self.ok_or_report(
            rendered.map_err(|error| Draft::error(node.span, error.to_string()).link("uploads")),
        )?;

        let mut files = BTreeMap::new();
        for path in paths {
            let bytes = self.read_file(node, &path, DATA_BYTES_MAX)?;
            self.warn_of_placeholder_in_file(node, &path, &bytes);
            files.insert(path, self.store_blob(node.span, bytes));
        }
        Some(FileChoice { path, files })
    }
}
