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
    doc: "`sftp: { url: \"sftp://ann@files.example.com\", key: \"${secrets.KEY}\", host_key: any, get: report.pdf }`. Needs the feature `ssh`.\n\nEach VU keeps its connection; key exchange and login count as connecting. `status` is 0, or the code of a refusal, such as 2 for a missing file. Bytes count paths and contents.\n\nA step without a path only connects and logs in. OpenSSH drops some connections when more than 10 log in at once (`MaxStartups`).",
    required: &["url"],
    keys: &[
        key("url", Template, "", "`sftp://USER@HOST:22`"),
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
    ..Spec::USUAL
};
