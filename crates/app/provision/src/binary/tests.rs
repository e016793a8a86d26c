use std::fs;

use super::*;

pub(crate) const LINUX_X86: &[u8] = b"\x7fELF\x02\x01\x01\0\0\0\0\0\0\0\0\0\x03\0\x3e\0";
pub(crate) const LINUX_ARM: &[u8] = b"\x7fELF\x02\x01\x01\0\0\0\0\0\0\0\0\0\x03\0\xb7\0";
pub(crate) const MACOS_ARM: &[u8] = b"\xcf\xfa\xed\xfe\x0c\0\0\x01";

/// Opens files with these contents, and deletes them.
pub(crate) fn open_binaries(contents: &[&[u8]]) -> Result<Binaries, Error> {
    let directory = tempfile::tempdir().unwrap();
    let mut paths = Vec::new();
    for (index, content) in contents.iter().enumerate() {
        let path = directory.path().join(format!("binary-{index}"));
        fs::write(&path, content).unwrap();
        paths.push(path);
    }
    Binaries::open(&paths)
}

#[test]
fn a_binary_can_be_read_repeatedly_after_its_file_is_deleted() {
    let binaries = open_binaries(&[MACOS_ARM, LINUX_X86]).unwrap();
    let binary = binaries.for_system(&System::new("linux", "amd64")).unwrap();

    let mut contents = Vec::new();
    binary.reader().chain(binary.reader()).read_to_end(&mut contents).unwrap();

    assert_eq!(contents, LINUX_X86.repeat(2));
    assert_eq!(binary.size(), 20);
    assert_eq!(binary.sha256(), "9425d9f94859981a80191ddc0cd0d4946e647060617489d881d2ef6800289e43");
}

#[cfg(unix)]
#[test]
fn the_default_binary_is_for_the_system_that_uname_prints() {
    let uname = std::process::Command::new("uname").arg("-sm").output().unwrap();
    let system = System::from_uname(&String::from_utf8(uname.stdout).unwrap()).unwrap();

    let binaries = Binaries::open(&[]).unwrap();

    assert!(binaries.for_system(&system).is_some(), "{binaries:?}");
}

#[test]
fn an_archive_and_a_second_binary_for_one_system_are_refused() {
    let archive = open_binaries(&[b"\x1f\x8b\x08"]).unwrap_err().to_string();
    let repeated = open_binaries(&[LINUX_ARM, LINUX_ARM]).unwrap_err().to_string();

    assert!(archive.contains("unpack it"), "{archive}");
    assert!(repeated.contains("both for Linux aarch64"), "{repeated}");
}
