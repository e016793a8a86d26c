//! Rows of a plain text file, each of which is one string.

use serde_json::Value;

use super::{DataFile, Rows};
use crate::compile::Compiler;
use crate::diagnostics::Draft;

impl<'n> Compiler<'n> {
    /// Reads one row from each line that is not blank.
    pub(super) fn lines(&mut self, bytes: &[u8], file: DataFile<'_, 'n>) -> Result<Rows, Draft> {
        let skip = file.fields.get("skip").map(|node| self.consts.count_u32(node, 0, u32::MAX));
        let skip = skip.transpose()?.unwrap_or(0) as usize;
        let trims = file.fields.get("trim").map_or(Ok(true), |node| self.consts.bool(node))?;

        let (text, encoding) = self.decoded_text(bytes, file)?;
        if text.contains('\0') {
            return Err(file.error("it is not a text file"));
        }

        let mut rows = Rows { detected: Some(format!("lines in {encoding}")), ..Rows::new() };
        let text = text.replace("\r\n", "\n");
        for line in text.split(['\n', '\r']).skip(skip).filter(|line| !line.trim().is_empty()) {
            let row = Value::from(if trims { line.trim() } else { line });
            rows.push_text(&row.to_string(), &row).map_err(|error| file.error(error))?;
        }
        Ok(rows)
    }
}
