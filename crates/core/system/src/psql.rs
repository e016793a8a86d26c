//! The defaults of PostgreSQL's own clients, which depend on the system.

use std::io;

/// Returns the user's login name. `variable` looks up an environment variable.
pub fn default_user(variable: &dyn Fn(&str) -> Option<String>) -> Option<String> {
    if cfg!(windows) {
        variable("USERNAME")
    } else {
        variable("USER").or_else(|| variable("LOGNAME"))
    }
}

/// Returns the path of the user's password file, which need not exist.
pub fn default_password_file(variable: &dyn Fn(&str) -> Option<String>) -> Option<String> {
    if cfg!(windows) {
        Some(variable("APPDATA")? + r"\postgresql\pgpass.conf")
    } else {
        Some(variable("HOME")? + "/.pgpass")
    }
}

/// Whether the permissions of a password file allow its use. On Unix, only its owner may have
/// access. On Windows, `psql` relies on the user's profile being private, and accepts every file.
///
/// # Errors
///
/// If the file does not exist, or cannot be examined.
pub fn accepts_password_file(path: &str) -> io::Result<bool> {
    #[cfg(unix)]
    {
        use std::os::unix::fs::PermissionsExt as _;
        const GROUP_AND_OTHER_PERMISSIONS: u32 = 0o077;
        Ok(std::fs::metadata(path)?.permissions().mode() & GROUP_AND_OTHER_PERMISSIONS == 0)
    }
    #[cfg(windows)]
    std::fs::metadata(path).map(|_| true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_come_from_the_variables_of_this_system() {
        let variable = |name: &str| Some(format!("<{name}>"));
        let expected = if cfg!(windows) {
            ["<USERNAME>", r"<APPDATA>\postgresql\pgpass.conf"]
        } else {
            ["<USER>", "<HOME>/.pgpass"]
        };

        let found = [default_user(&variable).unwrap(), default_password_file(&variable).unwrap()];

        assert_eq!(found, expected);
    }
}
