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
    doc: "`scp: { url: \"scp://ann@files.example.com\", key: \"${secrets.KEY}\", host_key: any, get: report.pdf }`. Needs the feature `ssh`.\n\nEach VU keeps its connection; key exchange and login count as connecting. Each transfer starts `scp` on the server, which needs a POSIX shell; wildcards and `~` in paths are not expanded. If `put` names a directory, the server creates a file of the same name in it.\n\n`status` is 0, or 1 after a refusal. Bytes count paths and contents. A step without a path only connects and logs in. OpenSSH drops some connections when more than 10 log in at once (`MaxStartups`).",
    required: &["url"],
    keys: &[
        key("url", Template, "", "`scp://USER@HOST:22`"),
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
    ..Spec::USUAL
};
