//! Scripts and archives with the paths of Unix and of Windows.

use std::path::Path;

use hyperscale_protocol::Registry;
use serde_json::json;
use tempfile::TempDir;

use crate::standalone_http::no_fetch;
use crate::{CompileError, Files, Loaded, Settings};

const USERS: &str = "name\r\nann\r\n";
const WITH_BACKSLASHES: &str = r"import '.\\lib\\shop.js'; open('.\\data\\all users.csv');";

fn project(script: &str) -> [(&str, &str); 3] {
    [("test.js", script), ("lib/shop.js", "export default 1"), ("data/all users.csv", USERS)]
}

/// Writes the project to a folder with a space in its name, and loads it.
fn load_from_disk(script: &str) -> (Loaded, TempDir) {
    let folder = TempDir::with_prefix("load tests ").unwrap();
    for (name, text) in project(script) {
        let path = folder.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }

    let loaded = Loaded::new(&folder.path().join("test.js"), None, Settings::default(), &no_fetch);
    (loaded.unwrap(), folder)
}

fn load_from_pipe(bytes: Vec<u8>) -> Result<Loaded, CompileError> {
    Loaded::new(Path::new("stdin.js"), Some(bytes), Settings::default(), &no_fetch)
}

/// Returns an archive as k6 writes it for `C:\shop\test.js`, with files in the same folder.
fn archive_from_windows(script: &str, files: &[(&str, &str)]) -> Vec<u8> {
    let mut tar = tar::Builder::new(Vec::new());
    let mut append = |name: &str, text: &str| {
        let mut header = tar::Header::new_gnu();
        header.set_size(text.len() as u64);
        tar.append_data(&mut header, name, text.as_bytes()).unwrap();
    };

    let metadata = json!({ "options": {}, "filename": "file:///C/shop/test.js" });
    append("metadata.json", &metadata.to_string());
    append("data", script);
    for (name, text) in files {
        append(&format!("file/C/shop/{name}"), text);
    }
    tar.into_inner().unwrap()
}

fn opened_texts(loaded: &Loaded) -> Vec<&str> {
    loaded.inspected.files.values().map(|bytes| str::from_utf8(bytes).unwrap()).collect()
}

#[test]
fn paths_with_backslashes_give_the_same_names_on_every_system() {
    let (loaded, _folder) = load_from_disk(WITH_BACKSLASHES);

    assert_eq!(Vec::from_iter(loaded.bundle.modules.keys()), ["lib/shop.js", "test.js"]);
    assert_eq!(loaded.inspected.files["test.js\n.\\data\\all users.csv"], USERS.as_bytes());
}

#[test]
fn a_resolved_url_with_spaces_names_a_file_on_disk_and_in_an_upload() {
    let script = "require(import.meta.resolve('./lib/shop.js'));
                  open(import.meta.resolve('./data/all users.csv'));
                  export default () => {};";
    let sent = project(script).map(|(name, text)| (name.to_owned(), text.as_bytes().to_vec()));
    let mut settings = Settings::default();
    settings.files = Files::in_memory(Registry::default(), sent).unwrap();

    let (local, _folder) = load_from_disk(script);
    let uploaded = Loaded::new(Path::new("test.js"), None, settings, &no_fetch).unwrap();

    for loaded in [local, uploaded] {
        assert_eq!(opened_texts(&loaded), [USERS]);
        assert!(loaded.bundle.modules.contains_key("lib/shop.js"));
    }
}

#[test]
fn an_archive_does_not_need_the_folder_that_it_was_made_from() {
    let (mut loaded, folder) = load_from_disk(&format!(
        "{WITH_BACKSLASHES}
         open(import.meta.resolve('./data/all users.csv'));
         export default () => {{}};"
    ));
    let archive = loaded.archive(true, &no_fetch).unwrap();
    folder.close().unwrap();

    let unpacked = load_from_pipe(archive).unwrap();

    assert_eq!(opened_texts(&unpacked), [USERS, USERS]);
}

#[test]
fn an_archive_from_windows_loads_on_every_system() {
    let archive = archive_from_windows(WITH_BACKSLASHES, &project("")[1..]);

    let loaded = load_from_pipe(archive).unwrap();

    assert_eq!(opened_texts(&loaded), [USERS]);
}

#[test]
fn archived_files_whose_names_differ_in_case_do_not_replace_each_other() {
    let files = [("A.csv", "upper"), ("a.csv", "lower")];
    let archive = archive_from_windows("open('A.csv'); open('a.csv');", &files);

    // The outcome depends on the file system of the temporary folder.
    match load_from_pipe(archive) {
        Ok(loaded) => assert_eq!(opened_texts(&loaded), ["upper", "lower"]),
        Err(error) => assert!(error.to_string().contains("only in case"), "{error}"),
    }
}

#[test]
fn a_piped_script_can_be_in_utf_16() {
    let script = "\u{feff}export const options = { vus: 3 };\r\n";
    let bytes = script.encode_utf16().flat_map(u16::to_le_bytes).collect();

    let loaded = load_from_pipe(bytes).unwrap();

    assert_eq!(loaded.script_options["vus"], 3);
}
