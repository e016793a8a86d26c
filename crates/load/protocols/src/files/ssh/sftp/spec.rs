//! The keys of `sftp` steps.

use hyperscale_protocol::dialog::KEEP_OPEN;
use hyperscale_protocol::spec::Kind::Template;
use hyperscale_protocol::spec::{Section, Spec, key, sub};

use crate::files::ssh::{HOST_KEY, KEY, USER};
use crate::files::transfer::{BASE64, DELETE, FILE, GET, LIST, PASSWORD, PUT, SEND, SIZE};

pub(crate) static SECTION: Section = Section {
    name: "sftp",
    heading: "SFTP",
    anchor: "sftp",
    doc: "The `sftp` step transfers files over SSH. For an introduction, see \
          [SFTP](../../protocols/sftp.md).\n\n\
          Each VU keeps its connection. The key exchange and the login count as connection \
          time. A step without a path only connects and logs in.\n\n\
          `status` is 0 on success. Otherwise it is the server's error code, such as 2 for a \
          missing file. The byte counts include only paths and file contents.",
    required: &["url"],
    keys: &[
        key("url", Template, "", "Connect to this server, written as `sftp://USER@HOST:22`"),
        USER,
        PASSWORD,
        KEY,
        HOST_KEY,
        GET,
        PUT,
        LIST,
        DELETE,
        SEND,
        BASE64,
        FILE,
        SIZE,
        KEEP_OPEN,
    ],
};

pub(crate) const SPEC: Spec = Spec {
    key: key("sftp", sub("sftp"), "", "Transfer a file with SFTP"),
    actions: &["get", "put", "list", "delete"],
    section: &SECTION,
    example: include_str!("../../../../../../../examples/sftp.yaml"),
    schemes: &["sftp"],
    ..Spec::DEFAULT
};
