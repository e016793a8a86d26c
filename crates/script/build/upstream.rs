//! Finds the unchanged source of QuickJS, which is part of the package `rquickjs-sys`.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

/// Asks Cargo for the folder that contains `quickjs.c`.
pub(crate) fn source_folder(out_dir: &Path) -> PathBuf {
    let output = Command::new(env::var_os("CARGO").unwrap())
        .args(["metadata", "--format-version=1", "--offline"])
        .args(["--filter-platform", &env::var("TARGET").unwrap()])
        .arg("--manifest-path")
        .arg(write_stub_package(out_dir))
        .output()
        .expect("cargo metadata");

    // One string does not justify building a JSON parser before this script can run.
    let metadata = String::from_utf8_lossy(&output.stdout);
    for rest in metadata.split("\"manifest_path\":\"").skip(1) {
        let manifest = rest.split('"').next().unwrap_or_default().replace("\\\\", "\\");
        let folder = Path::new(&manifest).with_file_name("quickjs");
        if folder.join("quickjs.c").exists() {
            return folder;
        }
    }

    let errors = String::from_utf8_lossy(&output.stderr);
    panic!("Cargo does not say where the source of rquickjs-sys is:\n{errors}");
}

/// Writes a package that depends only on `rquickjs-sys`, and returns the path of its manifest.
///
/// To describe our own package, Cargo would need every dependency of the workspace and its tests,
/// even those that it has not downloaded.
fn write_stub_package(out_dir: &Path) -> PathBuf {
    let version = pinned_version();
    let manifest = format!(
        r#"
        [package]
        name = "stub"
        edition = "2021"
        [lib]
        path = "lib.rs"
        [workspace]
        [dependencies]
        rquickjs-sys = {{ version = "{version}", default-features = false }}
        "#
    );

    let folder = out_dir.join("stub");
    fs::create_dir_all(&folder).unwrap();
    fs::write(folder.join("lib.rs"), "").unwrap();
    fs::write(folder.join("Cargo.toml"), manifest).unwrap();
    folder.join("Cargo.toml")
}

/// Returns the version of `rquickjs-sys` in our manifest, such as `=0.15.0`.
fn pinned_version() -> String {
    let manifest = fs::read_to_string("Cargo.toml").unwrap();

    // `cargo package` rewrites the first form into the second.
    ["\nrquickjs-sys = ", "[dependencies.rquickjs-sys]"]
        .into_iter()
        .find_map(|start| manifest.split(start).nth(1)?.split('"').nth(1))
        .filter(|version| version.starts_with('='))
        .expect("Cargo.toml must pin rquickjs-sys: version = \"=…\"")
        .to_owned()
}
