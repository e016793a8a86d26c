//! File transfers: FTP, SFTP, and SCP.

mod ftp;
mod ssh;
mod transfer;

pub use crate::ftp::PROTOCOL as FTP;
pub use crate::ssh::scp::PROTOCOL as SCP;
pub use crate::ssh::sftp::PROTOCOL as SFTP;
