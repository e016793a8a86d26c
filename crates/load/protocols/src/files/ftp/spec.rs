//! The keys of `ftp` steps.

use hyperscale_protocol::dialog::KEEP_OPEN;
use hyperscale_protocol::spec::Kind::Template;
use hyperscale_protocol::spec::{Section, Spec, key, sub};

use crate::files::transfer::{BASE64, DELETE, FILE, GET, LIST, PASSWORD, PUT, SEND, SIZE};

pub(crate) static SECTION: Section = Section {
    name: "ftp",
    heading: "FTP",
    anchor: "ftp",
    doc: "The `ftp` step transfers files over FTP or FTPS. For an introduction, see \
          [FTP](../../protocols/ftp.md).\n\n\
          Each VU keeps its control connection, and the login counts as connection time. A step \
          without a path only connects and logs in.\n\n\
          `status` is 226 after a transfer, and 250 after `delete`. If the server refuses the \
          request, `status` is the server's reply code. The byte counts include only paths and \
          file contents.",
    required: &["url"],
    keys: &[
        key(
            "url",
            Template,
            "",
            "Connect to this server, written as `ftp://HOST:21`. Use `ftpes://HOST:21` for \
             explicit TLS (`AUTH TLS`), or `ftps://HOST:990` for implicit TLS",
        ),
        key("user", Template, "the user in the URL, or `anonymous`", "Log in as this user"),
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
    ..Spec::DEFAULT
};
