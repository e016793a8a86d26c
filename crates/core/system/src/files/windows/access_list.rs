//! The access control lists (DACLs) of files. An account is a SID as a string, such as `S-1-5-18`.
#![expect(unsafe_code, reason = "the standard library has no API for access control lists")]

use std::ffi::c_void;
use std::fs::File;
use std::io;
use std::os::windows::ffi::OsStrExt as _;
use std::os::windows::io::{AsRawHandle as _, FromRawHandle as _, OwnedHandle};
use std::path::{Component, Path, Prefix};
use std::ptr::null_mut;

use windows_sys::Win32::Foundation::{
    ERROR_SUCCESS, GENERIC_WRITE, INVALID_HANDLE_VALUE, LocalFree,
};
use windows_sys::Win32::Security::Authorization::{
    ConvertSidToStringSidW, ConvertStringSecurityDescriptorToSecurityDescriptorW,
    GetNamedSecurityInfoW, SDDL_REVISION_1, SE_FILE_OBJECT,
};
use windows_sys::Win32::Security::{
    ACCESS_ALLOWED_ACE, ACE_HEADER, ACL, DACL_SECURITY_INFORMATION, GetAce, GetTokenInformation,
    PROTECTED_DACL_SECURITY_INFORMATION, PSID, SECURITY_ATTRIBUTES, SECURITY_MAX_SID_SIZE,
    SetFileSecurityW, TOKEN_QUERY, TOKEN_USER, TokenUser,
};
use windows_sys::Win32::Storage::FileSystem::{
    CREATE_NEW, CreateDirectoryW, CreateFileW, FILE_ATTRIBUTE_NORMAL, FILE_FLAG_OPEN_REPARSE_POINT,
    FILE_SHARE_DELETE, FILE_SHARE_READ, FILE_SHARE_WRITE,
};
use windows_sys::Win32::System::SystemServices::{ACCESS_ALLOWED_ACE_TYPE, ACCESS_DENIED_ACE_TYPE};
use windows_sys::Win32::System::Threading::{GetCurrentProcess, OpenProcessToken};

use crate::win32::{check, structure_bytes};

/// A list that gives one account full access, and all others none.
pub(super) struct AccessList {
    descriptor: LocalMemory,
}

impl AccessList {
    pub(super) fn for_file(account: &str) -> io::Result<Self> {
        // `P` blocks the entries of the parent directory, and `A` allows full access (`FA`).
        Self::from_sddl(&format!("D:P(A;;FA;;;{account})"))
    }

    pub(super) fn for_directory(account: &str) -> io::Result<Self> {
        // Windows does not check the directories along a path, so new files (`OI`) and
        // subdirectories (`CI`) must inherit the entry.
        Self::from_sddl(&format!("D:P(A;OICI;FA;;;{account})"))
    }

    fn from_sddl(sddl: &str) -> io::Result<Self> {
        let sddl: Vec<u16> = sddl.encode_utf16().chain([0]).collect();
        let mut descriptor = null_mut();

        // SAFETY: the string ends with a NUL, `descriptor` is writable, and the size is optional.
        check(unsafe {
            ConvertStringSecurityDescriptorToSecurityDescriptorW(
                sddl.as_ptr(),
                SDDL_REVISION_1,
                &raw mut descriptor,
                null_mut(),
            )
        })?;
        Ok(Self { descriptor: LocalMemory(descriptor) })
    }

    /// Creates a file for writing. Fails if the path exists, even as a dangling link.
    pub(super) fn create_file(&self, path: &Path) -> io::Result<File> {
        let path = wide_path(path)?;
        let attributes = self.attributes();

        // SAFETY: the path ends with a NUL, and `self` keeps the descriptor in `attributes` alive.
        let handle = unsafe {
            CreateFileW(
                path.as_ptr(),
                GENERIC_WRITE,
                FILE_SHARE_READ | FILE_SHARE_WRITE | FILE_SHARE_DELETE,
                &raw const attributes,
                CREATE_NEW,
                FILE_ATTRIBUTE_NORMAL | FILE_FLAG_OPEN_REPARSE_POINT,
                null_mut(),
            )
        };
        if handle == INVALID_HANDLE_VALUE {
            return Err(io::Error::last_os_error());
        }

        // SAFETY: the handle is open, and has no other owner.
        Ok(unsafe { File::from_raw_handle(handle) })
    }

    pub(super) fn create_directory(&self, path: &Path) -> io::Result<()> {
        let path = wide_path(path)?;
        let attributes = self.attributes();

        // SAFETY: the path ends with a NUL, and `self` keeps the descriptor in `attributes` alive.
        check(unsafe { CreateDirectoryW(path.as_ptr(), &raw const attributes) })
    }

    /// Replaces the list of a file or directory. Like `chmod`, this leaves its children alone.
    pub(super) fn apply_to(&self, path: &Path) -> io::Result<()> {
        let path = wide_path(path)?;
        let parts = DACL_SECURITY_INFORMATION | PROTECTED_DACL_SECURITY_INFORMATION;

        // SAFETY: the path ends with a NUL, and `self` owns a valid descriptor.
        check(unsafe { SetFileSecurityW(path.as_ptr(), parts, self.descriptor.0) })
    }

    fn attributes(&self) -> SECURITY_ATTRIBUTES {
        let mut attributes =
            SECURITY_ATTRIBUTES { lpSecurityDescriptor: self.descriptor.0, ..Default::default() };
        attributes.nLength = structure_bytes(&attributes);
        attributes
    }
}

/// Returns the account that runs this process. It is the same with and without elevation.
pub(super) fn current_user() -> io::Result<String> {
    /// Windows stores the SID behind the structure that points to it.
    #[repr(C)]
    struct Buffer {
        user: TOKEN_USER,
        _sid: [u8; SECURITY_MAX_SID_SIZE as usize],
    }

    let mut token = null_mut();
    // SAFETY: the handle of the current process is always valid, and `token` is writable.
    check(unsafe { OpenProcessToken(GetCurrentProcess(), TOKEN_QUERY, &raw mut token) })?;
    // SAFETY: the handle is open, and has no other owner.
    let token = unsafe { OwnedHandle::from_raw_handle(token) };

    let mut buffer = Buffer { user: TOKEN_USER::default(), _sid: [0; _] };
    let buffer_bytes = structure_bytes(&buffer);
    let mut length = 0;
    // SAFETY: the token is open, and the buffer has the given size and the right alignment.
    check(unsafe {
        GetTokenInformation(
            token.as_raw_handle(),
            TokenUser,
            (&raw mut buffer).cast(),
            buffer_bytes,
            &raw mut length,
        )
    })?;

    // SAFETY: the SID is inside `buffer`, which has not moved.
    unsafe { sid_to_string(buffer.user.User.Sid) }
}

/// Returns the accounts that have any access to a file. `None` means that anyone may have: the file
/// has no list, as on FAT, or its list has a conditional entry.
pub(super) fn allowed_accounts(path: &Path) -> io::Result<Option<Vec<String>>> {
    let path = wide_path(path)?;
    let mut list: *mut ACL = null_mut();
    let mut descriptor = null_mut();

    // SAFETY: the path ends with a NUL. Both results are writable, and the others are optional.
    let status = unsafe {
        GetNamedSecurityInfoW(
            path.as_ptr(),
            SE_FILE_OBJECT,
            DACL_SECURITY_INFORMATION,
            null_mut(),
            null_mut(),
            &raw mut list,
            null_mut(),
            &raw mut descriptor,
        )
    };
    if status != ERROR_SUCCESS {
        return Err(io::Error::from_raw_os_error(status.cast_signed()));
    }
    let _descriptor = LocalMemory(descriptor);
    if list.is_null() {
        return Ok(None);
    }

    // SAFETY: the list is part of the descriptor, which lives until this function returns.
    let entry_count = unsafe { (*list).AceCount };
    let mut accounts = Vec::new();
    for index in 0..u32::from(entry_count) {
        let mut entry: *mut c_void = null_mut();
        // SAFETY: the list is valid, and `entry` is writable.
        check(unsafe { GetAce(list, index, &raw mut entry) })?;
        // SAFETY: every entry begins with a header.
        let entry_type = unsafe { (*entry.cast::<ACE_HEADER>()).AceType };

        match u32::from(entry_type) {
            ACCESS_ALLOWED_ACE_TYPE => {
                let entry = entry.cast::<ACCESS_ALLOWED_ACE>();
                // SAFETY: in an entry of this type, a SID begins at `SidStart`.
                accounts.push(unsafe { sid_to_string((&raw mut (*entry).SidStart).cast()) }?);
            }
            ACCESS_DENIED_ACE_TYPE => {}
            _ => return Ok(None),
        }
    }
    Ok(Some(accounts))
}

/// # Safety
///
/// `sid` must point to a valid SID.
unsafe fn sid_to_string(sid: PSID) -> io::Result<String> {
    let mut text: *mut u16 = null_mut();
    // SAFETY: the caller provides a valid SID, and `text` is writable.
    check(unsafe { ConvertSidToStringSidW(sid, &raw mut text) })?;
    let _text = LocalMemory(text.cast());

    // SAFETY: the string ends with a NUL, at which the iteration stops.
    let units = (0..).map(|index| unsafe { *text.add(index) }).take_while(|unit| *unit != 0);
    Ok(String::from_utf16_lossy(&units.collect::<Vec<u16>>()))
}

/// Encodes a path with a final NUL, and with the prefix that lifts the limit of 260 characters.
fn wide_path(path: &Path) -> io::Result<Vec<u16>> {
    // The prefix turns off the handling of `/` and `..`, so that is done here. A path that
    // contains a NUL is an error.
    let path = std::path::absolute(path)?;
    let kind = match path.components().next() {
        Some(Component::Prefix(prefix)) => Some(prefix.kind()),
        _ => None,
    };
    let (prefix, replaced) = match kind {
        Some(Prefix::Disk(_)) => (r"\\?\", ""),
        Some(Prefix::UNC(..)) => (r"\\?\UNC\", r"\\"),
        _ => ("", ""),
    };

    let rest = path.as_os_str().encode_wide().skip(replaced.len());
    Ok(prefix.encode_utf16().chain(rest).chain([0]).collect())
}

/// Memory that Windows has allocated for a result.
struct LocalMemory(*mut c_void);

impl Drop for LocalMemory {
    fn drop(&mut self) {
        // SAFETY: the memory comes from `LocalAlloc`, and this is its only owner.
        unsafe { LocalFree(self.0) };
    }
}
