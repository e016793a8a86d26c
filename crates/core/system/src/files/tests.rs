use std::fs;
use std::io::{ErrorKind, Write as _};

use super::platform::share_with_everyone;
use super::*;

fn create_output(path: &Path) -> io::Result<File> {
    OutputFile::claimed(path)?.create()
}

fn shared_directory() -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    share_with_everyone(directory.path()).unwrap();
    directory
}

#[test]
fn a_private_file_inherits_no_access_and_never_replaces_a_file() {
    let directory = shared_directory();
    let path = directory.path().join("my key");

    create_private(&path).unwrap().write_all(b"secret").unwrap();

    assert!(is_private(&path).unwrap());
    assert_eq!(create_private(&path).unwrap_err().kind(), ErrorKind::AlreadyExists);
    assert_eq!(fs::read(&path).unwrap(), b"secret");
}

#[test]
fn only_the_missing_directories_of_a_long_path_become_private() {
    let existing = shared_directory();
    let parent = existing.path().join("a".repeat(150));
    let path = parent.join("b".repeat(150));

    create_private_directory(&path).unwrap();
    create_private_directory(existing.path()).unwrap();

    assert!(is_private(&path).unwrap());
    assert!(is_private(&parent).unwrap());
    assert!(!is_private(existing.path()).unwrap());
}

#[test]
fn shared_files_and_directories_can_be_made_private() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("key");
    fs::write(&file, "").unwrap();

    for path in [file.as_path(), directory.path()] {
        share_with_everyone(path).unwrap();
        assert!(!is_private(path).unwrap());

        restrict_to_owner(path).unwrap();

        assert!(is_private(path).unwrap());
    }
}

#[test]
fn a_private_temp_directory_is_removed_with_its_files() {
    let directory = private_temp_directory("hyperscale-test-").unwrap();
    let path = directory.path().to_owned();
    fs::write(path.join("key"), "").unwrap();
    assert!(is_private(&path).unwrap());

    drop(directory);

    assert!(!path.exists());
}

#[test]
fn a_read_at_an_offset_is_complete_or_fails() {
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(b"abcde").unwrap();
    let mut buffer = [0; 3];

    read_exact_at(&file, &mut buffer, 1).unwrap();

    assert_eq!(&buffer, b"bcd");
    assert_eq!(read_exact_at(&file, &mut buffer, 3).unwrap_err().kind(), ErrorKind::UnexpectedEof);
}

#[test]
fn checking_a_directory_leaves_no_file_in_it() {
    let directory = tempfile::tempdir().unwrap();

    check_directory_writable(directory.path()).unwrap();

    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
    assert!(check_directory_writable(&directory.path().join("missing")).is_err());
}

#[test]
fn the_null_device_takes_output() {
    let names = ["/dev/null"].into_iter().chain(cfg!(windows).then_some("nul"));

    for path in names.map(Path::new) {
        assert!(is_device(path));
        create_output(path).unwrap().write_all(b"text").unwrap();
        OutputFile::claimed(path).unwrap().append().unwrap().write_all(b"text").unwrap();
    }
}

#[cfg(windows)]
#[test]
fn output_never_goes_to_a_hidden_stream() {
    let directory = tempfile::tempdir().unwrap();

    let error = create_output(&directory.path().join("run-12:30.json")).unwrap_err();

    assert!(error.to_string().contains("use `run-12_30.json`"), "{error}");
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
}

#[cfg(windows)]
#[test]
fn a_file_that_a_spreadsheet_has_open_is_reported_as_in_use() {
    use std::os::windows::fs::OpenOptionsExt as _;

    use windows_sys::Win32::Storage::FileSystem::FILE_SHARE_READ;

    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("report.csv");
    let staged = directory.path().join("report.part");
    fs::write(&path, "old").unwrap();
    fs::write(&staged, "new").unwrap();
    let spreadsheet = File::options().read(true).share_mode(FILE_SHARE_READ).open(&path).unwrap();

    assert_eq!(check_not_in_use(&path).unwrap_err().kind(), ErrorKind::ResourceBusy);
    assert_eq!(create_output(&path).unwrap_err().kind(), ErrorKind::ResourceBusy);
    assert_eq!(rename(&staged, &path).unwrap_err().kind(), ErrorKind::ResourceBusy);

    drop(spreadsheet);
    rename(&staged, &path).unwrap();
    assert_eq!(fs::read(&path).unwrap(), b"new");
}

#[cfg(unix)]
#[test]
fn a_descriptor_that_this_process_has_opened_is_not_an_output() {
    use std::os::fd::AsRawFd as _;

    let mut database = tempfile::NamedTempFile::new().unwrap();
    database.write_all(b"history").unwrap();
    let path = format!("/dev/fd/{}", database.as_raw_fd());

    create_output(Path::new(&path)).unwrap_err();

    assert_eq!(fs::read(database.path()).unwrap(), b"history");
}
