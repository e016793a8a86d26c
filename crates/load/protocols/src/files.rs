//! File transfers: FTP, SFTP, and SCP.

mod ftp;
mod ssh;
mod transfer;

pub(crate) use crate::files::ftp::PROTOCOL as FTP;
pub(crate) use crate::files::ssh::scp::PROTOCOL as SCP;
pub(crate) use crate::files::ssh::sftp::PROTOCOL as SFTP;
