//! Chooses and checks the paths for saved values and failed requests, before any load starts.

use std::path::{Path, PathBuf};

use hyperscale_k6::Script;
use hyperscale_plan::{SavedFile, SavedFormat};
use hyperscale_system::files::check_name;
use hyperscale_yaml::Compiled;

use crate::exit::{Exit, Failure};
use crate::outputs::files::{self, Out, RowOutput};

/// The settings with which a k6 script names a file to write, and their flags.
const SCRIPT_FILES: [(&str, &str); 2] =
    [("summaryExport", "--summary-export"), ("consoleOutput", "--console-output")];

/// Claims all outputs of a test: those of the command line, of its `outputs`, of its `save` steps,
/// and of its `script`. If one of them logs failed requests, the plan is changed to record those.
pub fn outputs_for(
    flags: &[String],
    test: &mut Compiled,
    script: Option<&Script>,
    source: &str,
) -> Result<Vec<Out>, Failure> {
    let mut outs = files::parse_for_test(flags, &test.outputs, &test.output_variables, source)?;

    // The paths are fixed here, so that nothing in the result can choose one.
    let chosen: Vec<Out> =
        outs.extract_if(.., |out| out.rows() == Some(&RowOutput::Folder)).collect();
    for file in test.plan.saved_files() {
        outs.push(match chosen.last() {
            Some(folder) => saved_output(folder.path(), file)?,
            None => writable_output(saved_path(folder_of(source), file)?, file)?,
        });
    }
    for (setting, flag) in SCRIPT_FILES {
        let path = script.and_then(|script| script.settings.text(setting));
        outs.extend(path.map(|path| Out::of_script(flag, path)));
    }
    let outs = files::claim(outs, source)?;
    if test.plan.uses_runtime(hyperscale_plan::RuntimeName::Locust) {
        super::earlier_files::refuse_other_files(&outs)?;
    }

    if outs.iter().any(|out| out.rows() == Some(&RowOutput::Failures)) {
        test.plan.run.logs_failures = true;
    }
    Ok(outs)
}

/// Returns the output for a saved file, if it stays within `folder` and can be written. Creates
/// `folder` and the subfolders in the name of the file.
pub(crate) fn saved_output(folder: &Path, file: &SavedFile) -> Result<Out, Failure> {
    let path = saved_path(folder, file)?;

    let parent = path.parent().unwrap_or(folder);
    std::fs::create_dir_all(parent).map_err(|error| {
        Failure::caused(Exit::Io, &format!("cannot create {}", parent.display()), &error)
    })?;
    writable_output(path, file)
}

/// Returns the path of a saved file, if it stays within `folder`.
fn saved_path(folder: &Path, file: &SavedFile) -> Result<PathBuf, Failure> {
    let subject = subject_of(file);
    SavedFormat::of(&file.name)
        .map_err(|error| Failure::caused(Exit::Invalid, &subject, &error))?;

    let mut path = folder.to_owned();
    for part in Path::new(&file.name) {
        // On Windows, a part such as `C:ids.csv` would replace the whole path.
        check_name(part).map_err(|error| Failure::caused(Exit::Invalid, &subject, &error))?;
        path.push(part);
        if path.is_symlink() {
            let message = format!(
                "{subject}: {} is a symbolic link; to save elsewhere, use --out saved=FOLDER",
                path.display()
            );
            return Err(Failure::invalid(message));
        }
    }

    Ok(path)
}

fn subject_of(file: &SavedFile) -> String {
    format!("`save` to {:?}", file.name)
}

fn writable_output(path: PathBuf, file: &SavedFile) -> Result<Out, Failure> {
    files::check_writable(&path, &subject_of(file))?;
    Ok(Out::of_saved_file(file.clone(), path))
}

fn folder_of(source: &str) -> &Path {
    Path::new(source).parent().unwrap_or(Path::new(""))
}

#[cfg(test)]
mod tests {
    use hyperscale_yaml::{CompileOptions, compile, no_scripts};

    use super::*;

    fn test_that_saves_to(name: &str) -> Compiled {
        let text = format!(
            "
data:
  users: {{ csv: ./users.csv }}
workflows:
  main:
    load: once
    steps:
      - get: http://localhost/
      - save: {{ file: {name}, values: users.id }}
"
        );
        let options = CompileOptions {
            protocols: hyperscale_protocols::ALL,
            name: "test.yaml",
            sets: &[],
            environment: &|_| None,
            read_file: &|_, _| Ok(b"id\n1\n".to_vec()),
            read_script: &no_scripts,
        };
        compile(text.as_bytes(), &options).unwrap()
    }

    #[test]
    fn a_path_that_would_lose_data_is_refused_before_the_load() {
        let temporary = tempfile::tempdir().unwrap();
        let folder = temporary.path();
        std::fs::write(folder.join("users.csv"), "id\n1\n").unwrap();
        hyperscale_system::files::note_input(folder.join("users.csv"));
        #[cfg(unix)]
        std::os::unix::fs::symlink("..", folder.join("link")).unwrap();
        let source = folder.join("test.yaml").display().to_string();
        let flags = [format!("csv={}/./series.csv", folder.display())];

        for (name, reason) in [
            ("users.csv", "which this command reads"),
            ("series.csv", "the file of the output `csv`"),
            ("missing/ids.csv", "does not exist"),
            #[cfg(unix)]
            ("link/ids.csv", "symbolic link"),
            #[cfg(windows)]
            ("SERIES.csv", "the file of the output `csv`"),
            #[cfg(windows)]
            ("'C:ids.csv'", "does not allow the file name"),
            #[cfg(windows)]
            ("'a/C:ids.csv'", "does not allow the file name"),
        ] {
            let failure =
                outputs_for(&flags, &mut test_that_saves_to(name), None, &source).unwrap_err();

            assert!(failure.message().contains(reason), "{failure}");
        }
    }

    #[test]
    fn a_name_from_a_gate_cannot_leave_the_folder() {
        let file = SavedFile { name: "../ids.csv".to_owned(), columns: Vec::new() };

        let failure = saved_output(Path::new("."), &file).unwrap_err();

        assert_eq!(failure.exit(), Exit::Invalid);
    }

    #[test]
    fn the_folder_for_saved_files_is_created() {
        let temporary = tempfile::tempdir().unwrap();
        let folder = temporary.path().join("runs/first");
        let flags = [format!("saved={}", folder.display())];

        let outs =
            outputs_for(&flags, &mut test_that_saves_to("ids.csv"), None, "test.yaml").unwrap();

        assert!(folder.is_dir());
        assert_eq!(outs[0].path(), folder.join("ids.csv"));
    }

    #[test]
    fn subfolders_of_the_chosen_folder_are_created() {
        let temporary = tempfile::tempdir().unwrap();
        let folder = temporary.path().join("new");
        let flags = [format!("saved={}", folder.display())];

        outputs_for(&flags, &mut test_that_saves_to("a/b/ids.csv"), None, "test.yaml").unwrap();

        assert!(folder.join("a/b").is_dir());
    }

    #[test]
    fn only_different_outputs_to_one_file_are_refused() {
        let temporary = tempfile::tempdir().unwrap();
        let folder = temporary.path().display().to_string();

        for (flags, is_shared) in [
            (["json=DIR/a", "html=DIR/./a"], true),
            (["json=DIR/a", "html=DIR/A"], cfg!(windows)),
            (["jsonl=DIR/a", "sqlite=DIR/a"], true),
            (["k6-csv=DIR/a", "k6-csv=fileName=DIR/a,timeFormat=rfc3339"], true),
            (["json=DIR/a", "html=DIR/b"], false),
            (["json=DIR/a", "json=DIR/./a"], false),
            (["json=/dev/null", "html=/dev/null"], false),
        ] {
            let outs = files::parse(&flags.map(|flag| flag.replace("DIR", &folder))).unwrap();

            assert_eq!(files::claim(outs, "").is_err(), is_shared, "{flags:?}");
        }
    }
}
