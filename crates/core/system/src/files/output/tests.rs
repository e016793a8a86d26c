use std::fs;

use tempfile::TempDir;

use super::*;
use crate::files::{is_private, read_input};

fn directory_with(name: &str, content: &str) -> (TempDir, PathBuf) {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join(name);
    fs::write(&path, content).unwrap();
    (directory, path)
}

#[test]
fn an_input_is_refused_under_each_of_its_names() {
    let (directory, input) = directory_with("users.csv", "ann");
    let at = |name| directory.path().join(name);
    fs::create_dir(at("sub")).unwrap();
    fs::hard_link(&input, at("hard.csv")).unwrap();
    #[cfg(unix)]
    std::os::unix::fs::symlink("users.csv", at("soft.csv")).unwrap();
    #[cfg(unix)]
    std::os::unix::fs::symlink(".", at("here")).unwrap();
    read_input(&input).unwrap();

    for name in [
        "users.csv",
        "sub/../users.csv",
        "hard.csv",
        #[cfg(unix)]
        "soft.csv",
        #[cfg(unix)]
        "here/users.csv",
        #[cfg(windows)]
        "USERS.csv",
    ] {
        let claimed = OutputFile::claim(&at(name), "the report");

        assert!(matches!(claimed, Err(ClaimError::Input { .. })), "{name}: {claimed:?}");
    }
    OutputFile::claim(&at("other.csv"), "the report").unwrap();
}

#[test]
fn a_new_file_has_one_owner_until_its_claim_is_dropped() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("a.json");
    let respelled = directory.path().join("./a.json");

    let first = OutputFile::claim(&path, "first").unwrap();

    let refusal = OutputFile::claim(&respelled, "second").unwrap_err();
    assert!(matches!(refusal, ClaimError::Taken { other, .. } if other == "first"));
    assert_eq!(OutputFile::claim(&respelled, "first").unwrap(), first);
    drop(first);
    OutputFile::claim(&respelled, "second").unwrap();
}

#[test]
fn outputs_can_share_a_device() {
    let _first = OutputFile::claim(Path::new("/dev/null"), "first").unwrap();

    let second = OutputFile::claim(Path::new("/dev/null"), "second").unwrap();

    second.replace(b"text", Readers::OnlyOwner).unwrap();
}

#[test]
fn the_old_version_stays_until_the_new_one_is_committed() {
    let (directory, path) = directory_with("report.html", "old");
    let output = OutputFile::claim(&path, "the report").unwrap();

    let mut abandoned = output.begin_replacement(Readers::Usual).unwrap();
    abandoned.write_all(b"half").unwrap();
    drop(abandoned);
    assert_eq!(fs::read_to_string(&path).unwrap(), "old");

    output.replace(b"new", Readers::Usual).unwrap();
    assert_eq!(fs::read_to_string(&path).unwrap(), "new");
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
}

#[test]
fn a_private_output_does_not_inherit_the_permissions_of_the_old_file() {
    let (_directory, path) = directory_with("ids.csv", "old");
    platform::share_with_everyone(&path).unwrap();

    OutputFile::claim(&path, "ids").unwrap().replace(b"new", Readers::OnlyOwner).unwrap();

    assert!(is_private(&path).unwrap());
}

#[cfg(unix)]
#[test]
fn a_replaced_file_keeps_its_link_and_its_permissions() {
    let (directory, target) = directory_with("target.json", "old");
    restrict_to_owner(&target).unwrap();
    let link = directory.path().join("link.json");
    std::os::unix::fs::symlink("target.json", &link).unwrap();

    OutputFile::claim(&link, "the report").unwrap().replace(b"new", Readers::Usual).unwrap();

    assert!(link.is_symlink() && is_private(&target).unwrap());
    assert_eq!(fs::read_to_string(target).unwrap(), "new");
}

#[test]
fn a_missing_directory_is_an_error() {
    let directory = tempfile::tempdir().unwrap();
    let output = OutputFile::claim(&directory.path().join("no/report.html"), "report").unwrap();

    assert_eq!(output.replace(b"", Readers::Usual).unwrap_err().kind(), ErrorKind::NotFound);
}
