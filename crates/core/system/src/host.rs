//! This machine and its user.

use std::process::Command;

/// The name of this machine.
#[cfg(unix)]
#[must_use]
pub fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

/// The name of this machine, or an empty string if it has none.
#[cfg(windows)]
#[must_use]
#[expect(unsafe_code, reason = "calls Windows")]
pub fn host_name() -> String {
    use windows_sys::Win32::System::SystemInformation::{
        ComputerNamePhysicalDnsHostname, GetComputerNameExW,
    };

    /// The longest name in DNS, with a terminating zero.
    const CAPACITY: u32 = 256;

    let mut name = [0_u16; CAPACITY as usize];
    let mut length = CAPACITY;
    // SAFETY: the buffer has room for `length` characters.
    let status = unsafe {
        GetComputerNameExW(ComputerNamePhysicalDnsHostname, name.as_mut_ptr(), &raw mut length)
    };
    if status == 0 { String::new() } else { String::from_utf16_lossy(&name[..length as usize]) }
}

/// Whether this process runs as the user `root`.
#[cfg(unix)]
#[must_use]
pub fn is_root() -> bool {
    rustix::process::getuid().is_root()
}

/// Returns false, because Windows has no user `root`.
#[cfg(windows)]
#[must_use]
pub fn is_root() -> bool {
    false
}

/// Returns a command that opens a web address in the user's browser.
#[must_use]
pub fn url_opener(address: &str) -> Command {
    let (program, entry_point) = if cfg!(windows) {
        // `start` would need `cmd.exe`, which interprets the `&` and `%` of an address.
        ("rundll32.exe", Some("url.dll,FileProtocolHandler"))
    } else if cfg!(target_os = "macos") {
        ("open", None)
    } else {
        ("xdg-open", None)
    };

    let mut command = Command::new(program);
    command.args(entry_point).arg(address);
    command
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_machine_has_a_name_without_padding() {
        let name = host_name();

        assert!(!name.is_empty() && !name.contains('\0'), "{name:?}");
    }
}
