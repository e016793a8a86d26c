//! The keys of `scp` steps.

use hyperscale_protocol::dialog::KEEP_OPEN;
use hyperscale_protocol::spec::Kind::Template;
use hyperscale_protocol::spec::{Section, Spec, key, sub};

use crate::files::ssh::{HOST_KEY, KEY, USER};
use crate::files::transfer::{BASE64, FILE, GET, PASSWORD, PUT, SEND, SIZE};

pub(crate) static SECTION: Section = Section {
    name: "scp",
    heading: "SCP",
    anchor: "scp",
    doc: "The `scp` step copies files over SSH. For an introduction, see \
          [SCP](../../protocols/scp.md).\n\n\
          Each VU keeps its connection. The key exchange and the login count as connection \
          time. A step without a path only connects and logs in. If `put` names a directory, \
          the server creates a file with the same name inside that directory.\n\n\
          `status` is 0 after a transfer, and 1 if the server refuses the request. The byte \
          counts include only paths and file contents.",
    required: &["url"],
    keys: &[
        key("url", Template, "", "Connect to this server, written as `scp://USER@HOST:22`"),
        USER,
        PASSWORD,
        KEY,
        HOST_KEY,
        GET,
        PUT,
        SEND,
        BASE64,
        FILE,
        SIZE,
        KEEP_OPEN,
    ],
};

pub(crate) const SPEC: Spec = Spec {
    key: key("scp", sub("scp"), "", "Transfer a file with SCP"),
    actions: &["get", "put"],
    section: &SECTION,
    example: include_str!("../../../../../../../examples/scp.yaml"),
    schemes: &["scp"],
    ..Spec::DEFAULT
};
