use std::process::Stdio;

use super::*;

const CHILD_VARIABLE: &str = "HYPERSCALE_TEST_CHILD";

/// Returns a command that runs the current test again, or `None` within that second process. The
/// test binary is the only program that all systems have.
pub(crate) fn rerun_in_child() -> Option<Command> {
    if std::env::var_os(CHILD_VARIABLE).is_some() {
        return None;
    }

    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--exact", std::thread::current().name().unwrap()]).env(CHILD_VARIABLE, "1");
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    Some(command)
}

#[test]
fn a_process_is_alive_until_it_is_killed() {
    let Some(mut command) = rerun_in_child() else {
        io::read_to_string(io::stdin()).unwrap();
        return;
    };
    let mut child = command.spawn().unwrap();
    let was_alive = is_alive(child.id());

    send_signal(child.id(), Signal::Kill).unwrap();
    let status = child.wait().unwrap();

    assert!(was_alive && !is_alive(child.id()));
    assert!(!status.success());
    assert_eq!(ending_signal(status), cfg!(unix).then_some(Signal::Kill.number()));
}

#[test]
fn ids_that_unix_reads_as_groups_name_no_process() {
    assert!(!is_alive(0));
    assert!(!is_alive(u32::MAX));
}

#[test]
fn a_program_is_found_without_its_extension_and_a_directory_is_skipped() {
    let program = std::env::current_exe().unwrap();
    let earlier = tempfile::tempdir().unwrap();
    std::fs::create_dir(earlier.path().join(program.file_name().unwrap())).unwrap();
    let search_path = std::env::join_paths([earlier.path(), program.parent().unwrap()]).unwrap();

    let found = find_program_in(&search_path, program.file_stem().unwrap().to_str().unwrap());

    assert_eq!(found, Some(program));
}

#[cfg(windows)]
#[test]
fn an_abort_counts_as_a_lack_of_memory_but_a_panic_does_not() {
    use std::os::windows::process::ExitStatusExt as _;

    let aborted = ExitStatus::from_raw(0xC000_0409);
    let panicked = ExitStatus::from_raw(101);

    assert_eq!(exhausted_resource(aborted), Some(ExhaustedResource::Memory));
    assert_eq!(exhausted_resource(panicked), None);
}
