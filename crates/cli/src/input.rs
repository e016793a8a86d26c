//! Reading tests.

mod basic_auth;
pub(crate) mod drafts;
pub(crate) mod importing;
mod request_aliases;
pub(crate) mod smoke;
pub(crate) mod source;
pub(crate) mod suite_files;
pub(crate) mod system_support;
