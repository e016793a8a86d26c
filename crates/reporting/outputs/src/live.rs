//! The pipeline of live outputs: `windows` produces one `batch` per second, and the `sender` of
//! each output encodes it with a `format`. The formats share `names` and `rows`.

mod backlog;
pub(crate) mod batch;
pub(crate) mod counts;
pub(crate) mod custom;
pub(crate) mod format;
pub(crate) mod names;
pub(crate) mod periods;
pub(crate) mod rows;
pub(crate) mod sender;
pub(crate) mod windows;
