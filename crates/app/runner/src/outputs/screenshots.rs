//! Writes the screenshots that a script has saved.

use std::path::{Component, Path, PathBuf};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use hyperscale_results::JobResult;
use hyperscale_system::files::{OutputFile, Readers, to_valid_name};

use crate::frontend::say;

/// As in k6, a file that cannot be written does not change the exit code.
pub fn write(path: &Path, content: &[u8]) {
    let folder = path.parent().map_or(Ok(()), std::fs::create_dir_all);
    let replace = |()| OutputFile::claim(path, "a screenshot")?.replace(content, Readers::Usual);
    if let Err(error) = folder.and_then(replace) {
        say(&format!("error: cannot write {path:?}: {error}"));
    }
}

/// Writes the screenshots that a cluster has returned in the job's result.
pub fn write_all(result: &JobResult) {
    // If two paths lead to the same file, the reverse order lets the first screenshot win.
    for screenshot in result.screenshots.iter().rev() {
        let given = &screenshot.path;
        let path = confined(given);
        if path != Path::new(given.trim_start_matches("./")) {
            say(&format!("warning: the screenshot {given:?} is written to {path:?}"));
        }
        match BASE64_STANDARD.decode(&screenshot.content) {
            Ok(content) => write(&path, &content),
            Err(error) => say(&format!("error: the screenshot {given:?} is damaged: {error}")),
        }
    }
}

/// The job may be someone else's, so it can only name an image below the working directory.
fn confined(given: &str) -> PathBuf {
    let mut path = PathBuf::new();
    for part in Path::new(given).components() {
        match part {
            // On Windows, a name such as `C:a.png` would replace the whole path.
            Component::Normal(name) => path.push(&*to_valid_name(&name.to_string_lossy())),
            Component::ParentDir => _ = path.pop(),
            Component::CurDir | Component::RootDir | Component::Prefix(_) => {}
        }
    }

    let extension = path.extension().unwrap_or_default();
    let is_image = ["png", "jpg", "jpeg"].iter().any(|known| extension.eq_ignore_ascii_case(known));
    if is_image { path } else { format!("{}.png", path.display()).into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_can_only_name_images_below_the_working_directory() {
        for (given, written) in [
            ("./shots/a.JPG", "shots/a.JPG"),
            ("/tmp/a.png", "tmp/a.png"),
            ("a/../../b.png", "b.png"),
            ("Makefile", "Makefile.png"),
            ("..", ".png"),
            #[cfg(windows)]
            (r"C:\a\D:b.png", "a/D_b.png"),
            #[cfg(windows)]
            ("nul", "_nul.png"),
        ] {
            assert_eq!(confined(given), Path::new(written));
        }
    }
}
