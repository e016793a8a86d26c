//! Tells the user which files leave this machine with a test.

use std::collections::BTreeMap;

use hyperscale_results::{bytes, pluralize};
use hyperscale_yaml::Compiled;
use serde::Serialize;

use crate::exit::Failure;

/// A file whose content is uploaded. Data files and scripts are converted first.
#[derive(Debug, Serialize)]
pub struct Upload {
    /// Its path, as the test has it.
    pub path: String,
    /// Its size.
    pub bytes: u64,
}

/// Returns the files of a test, sorted by path.
pub fn uploads_of(test: &Compiled) -> Result<Vec<Upload>, Failure> {
    let of_scripts = hyperscale_k6::bundled_files(test);
    let mut sizes: BTreeMap<String, usize> = of_scripts
        .map_err(|error| Failure::internal("cannot list the files of a script", &error))?;
    sizes.extend(test.files.clone());

    Ok(sizes.into_iter().map(|(path, size)| Upload { path, bytes: size as u64 }).collect())
}

/// Returns the number and the size of the files, such as "3 files (1.2 MB)".
pub fn total_of(uploads: &[Upload]) -> String {
    let size = uploads.iter().map(|upload| upload.bytes).sum();
    format!("{} ({})", pluralize(uploads.len() as u64, "file"), bytes(size))
}
