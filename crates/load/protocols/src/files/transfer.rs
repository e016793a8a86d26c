//! The keys that FTP, SFTP, and SCP have in common.

#[cfg(any(feature = "ftp", feature = "ssh"))]
pub(crate) mod task;

use hyperscale_protocol::spec::Kind::Template;
use hyperscale_protocol::spec::{Key, Kind, key};

pub(crate) const PASSWORD: Key = key("password", Template, "that of the URL", "Password");
pub(crate) const GET: Key =
    key("get", Template, "", "Path of a file to download. Checks and captures read it as `body`");
pub(crate) const PUT: Key = key(
    "put",
    Template,
    "",
    "Path of a file to create or replace, with `send`, `base64`, `file`, or `size`",
);
pub(crate) const LIST: Key =
    key("list", Template, "", "Path of a directory. `body` is a JSON list of the names in it");
pub(crate) const DELETE: Key = key("delete", Template, "", "Path of a file to delete");
pub(crate) const SEND: Key = key("send", Template, "", "Text to upload");
pub(crate) const BASE64: Key = key("base64", Template, "", "Binary data to upload, as base64");
pub(crate) const FILE: Key = key("file", Kind::File, "", "File to upload");
pub(crate) const SIZE: Key = key(
    "size",
    Template,
    "",
    "Upload this amount of generated data, such as `10MB`. It repeats a random block of 1 MiB",
);
