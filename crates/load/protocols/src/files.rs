//! File transfers: FTP, SFTP, and SCP.
//!
//! The clients need the Cargo features `ftp` and `ssh`. Their keys are in separate `spec` modules,
//! which every build has. [`transfer`] has what all three protocols share.

mod ftp;
mod ssh;
mod transfer;

pub(crate) use crate::files::ftp::PROTOCOL as FTP;
pub(crate) use crate::files::ssh::scp::PROTOCOL as SCP;
pub(crate) use crate::files::ssh::sftp::PROTOCOL as SFTP;
