//! Golden tests of the diagnostics for bad files, and compilation of the published examples.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

mod bandwidth;
mod bodies;
mod certificates;
mod everyday;
mod flow;
mod lifecycle;
mod pages;
mod sharing;
mod think_time;

use std::path::{Path, PathBuf};

use hyperscale_yaml::{CompileOptions, Compiled, Diagnostics, compile};

fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

/// Compiles a file as the command line does, with an environment of its own.
fn compile_file(path: &Path) -> Result<Compiled, Diagnostics> {
    let directory = path.parent().unwrap();
    let name = path.file_name().unwrap().to_str().unwrap();
    let options = CompileOptions {
        protocols: hyperscale_protocols::ALL,
        name,
        sets: &[],
        environment: &|name| match name {
            "API_TOKEN" | "FTP_PASSWORD" | "SSH_KEY" => Some("a token of tests".to_owned()),
            _ => None,
        },
        read_file: &|file, max| {
            let file = [directory.join(file), directory.join("../files").join(file)]
                .into_iter()
                .find(|path| path.exists())
                .ok_or("no such file")?;
            let bytes = std::fs::read(file)?;
            if bytes.len() > max { Err("it is too large".into()) } else { Ok(bytes) }
        },
        read_script: &hyperscale_yaml::no_scripts,
    };
    compile(&std::fs::read(path).unwrap(), &options)
}

fn yaml_files(directory: &Path) -> Vec<PathBuf> {
    let mut files: Vec<PathBuf> = std::fs::read_dir(directory)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "yaml"))
        .collect();
    files.sort();
    files
}

/// Compares the diagnostics of each file with the `.txt` file beside it. `BLESS=1` rewrites those
/// files; review the diff before you commit it.
#[track_caller]
fn compare(
    directory: &str,
    least: usize,
    render: impl Fn(Result<Compiled, Diagnostics>) -> String,
) {
    let is_blessing = std::env::var_os("BLESS").is_some();
    let files = yaml_files(&root().join("tests/data").join(directory));
    let mut wrong = Vec::new();

    for file in &files {
        let message = render(compile_file(file));
        let expected = file.with_extension("txt");
        if is_blessing {
            std::fs::write(&expected, &message).unwrap();
        }
        if std::fs::read_to_string(&expected).unwrap_or_default() != message {
            wrong.push(format!("{}:\n{message}", file.display()));
        }
    }

    assert!(files.len() >= least, "only {} files in {directory}", files.len());
    assert!(wrong.is_empty(), "unexpected messages; BLESS=1 accepts them:\n{}", wrong.join("\n"));
}

#[test]
fn bad_files_get_the_messages_beside_them() {
    compare("bad", 40, |result| match result {
        Ok(_) => "this file was taken\n".to_owned(),
        Err(errors) => errors.to_string(),
    });
}

#[test]
fn doubtful_files_get_the_warnings_beside_them() {
    compare("doubtful", 8, |result| match result {
        Ok(compiled) => {
            let warnings: Vec<String> = compiled.warnings.iter().map(ToString::to_string).collect();
            warnings.join("\n")
        }
        Err(errors) => format!("this file was refused\n{errors}"),
    });
}

#[test]
fn double_braces_get_a_warning_in_the_steps_of_other_protocols() {
    let file = root().join("tests/data/double-braces-in-calls.yaml");

    let compiled = compile_file(&file).unwrap();

    let warnings: String = compiled.warnings.iter().map(ToString::to_string).collect();
    assert!(warnings.contains("`{{name}}` is not a placeholder"), "{warnings}");
    assert!(!warnings.contains("`$id`"), "{warnings}");
}

fn only_lacks_features(errors: &Diagnostics) -> bool {
    errors.items.iter().all(|error| error.to_string().contains("this build lacks the feature"))
}

#[test]
fn examples_compile_without_warnings() {
    let files = yaml_files(&root().join("../../../examples"));

    assert!(files.len() >= 8, "only {} examples", files.len());
    for file in files {
        let compiled = match compile_file(&file) {
            Ok(compiled) => compiled,
            // `cargo test --workspace` has the optional protocols, and compiles these examples too.
            Err(errors) if only_lacks_features(&errors) => continue,
            Err(errors) => panic!("{}:\n{errors}", file.display()),
        };
        let warnings: String = compiled.warnings.iter().map(ToString::to_string).collect();
        assert!(warnings.is_empty(), "{}:\n{warnings}", file.display());
    }
}
