//! Reading tests and earlier results.

mod basic_auth;
pub(crate) mod drafts;
pub(crate) mod importing;
mod request_aliases;
pub(crate) mod result_file;
pub(crate) mod smoke;
pub(crate) mod source;
pub(crate) mod suite_files;
pub(crate) mod system_support;
pub(crate) mod uploads;
