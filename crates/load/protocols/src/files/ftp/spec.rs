//! The keys of `ftp` steps.

use hyperscale_protocol::dialog::KEEP_OPEN;
use hyperscale_protocol::spec::Kind::Template;
use hyperscale_protocol::spec::{Section, Spec, key, sub};

use crate::files::transfer::{BASE64, DELETE, FILE, GET, LIST, PASSWORD, PUT, SEND, SIZE};

pub(crate) static SECTION: Section = Section {
    name: "ftp",
    heading: "FTP",
    anchor: "ftp",
    doc: "`ftp: { url: \"ftp://files.example.com\", get: /pub/report.pdf }`. Needs the feature `ftp`.\n\n- **Connections.** Each VU keeps its control connection; its login counts as connecting. Transfers are binary and passive. Each opens a connection to another port of the same host, which `--allow-target` must allow.\n- **Results.** `status` is the code of a refusal, 226 after a transfer, and 250 after `delete`. Bytes count paths and contents. A step without a path only connects and logs in.",
    required: &["url"],
    keys: &[
        key(
            "url",
            Template,
            "",
            "`ftp://HOST:21`; `ftpes://HOST:21` for explicit TLS (`AUTH TLS`); or `ftps://HOST:990` for TLS from the start",
        ),
        key("user", Template, "that of the URL, or `anonymous`", "User name"),
        PASSWORD,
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
    key: key("ftp", sub("ftp"), "", "Transfer a file with FTP or FTPS"),
    actions: &["get", "put", "list", "delete"],
    section: &SECTION,
    example: include_str!("../../../../../../examples/ftp.yaml"),
    schemes: &["ftp", "ftpes", "ftps"],
    ..Spec::USUAL
};
