//! SMTP: mail to a server, with STARTTLS and a login.

mod mail;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyperscale_model::Outcome;
use hyperscale_net::Verify;
use hyperscale_net::{Failure, clock};
use hyperscale_protocol::dialog::{Client, KEEP_OPEN, TaskError, one_line};
use hyperscale_protocol::server_url::ServerUrl;
use hyperscale_protocol::spec::Kind::{Bool, File, List, Map, OneOf, Template};
use hyperscale_protocol::spec::{Kind, Section, Spec, key, sub};
use hyperscale_protocol::wire::{Wire, broken, foreign, refused};
use hyperscale_protocol::{Answer, Counts, Files, Keys, PrepareError, Shared, Trace, VuContext};
use serde_json::{Value, json};
use url::Url;

use crate::smtp::mail::Mail;

const REPLY_BYTES_MAX: usize = 64 << 10;
/// The server closes the connection after this reply.
const CLOSING: u16 = 421;
/// Commands in one write: the server may stop reading until its replies are read.
const PIPELINED_MAX: usize = 50;
const ADDRESSES: Kind = OneOf(&[Template, List(&Template)]);

static SECTION: Section = Section {
    name: "smtp",
    heading: "SMTP",
    anchor: "smtp",
    doc: "The `smtp` step sends an email. For an introduction, see \
          [SMTP](../../protocols/smtp.md).\n\n\
          Each VU keeps its connection. The greeting and the login count as connection time. A \
          step without an email only connects and logs in.\n\n\
          `status` is the code of the server's last reply, and `body` is the text of that \
          reply.",
    required: &["url"],
    keys: &[
        key(
            "url",
            Template,
            "",
            "Connect to this server, written as `smtp://HOST:25`. Use `smtps://HOST:465` for \
             implicit TLS",
        ),
        key(
            "user",
            Template,
            "the user in the URL",
            "Log in as this user, with `AUTH PLAIN` or `AUTH LOGIN`",
        ),
        key("password", Template, "the password in the URL", "Log in with this password"),
        key(
            "starttls",
            Bool,
            "if the server offers it",
            "Set this key to `true` to require STARTTLS, or to `false` to never use it. By \
             default, a login requires STARTTLS",
        ),
        key("ehlo", Template, "`localhost`", "Greet the server with this host name"),
        key(
            "from",
            Template,
            "",
            "Send from this address, written as `ann@example.com` or `Ann <ann@example.com>`",
        ),
        key("to", ADDRESSES, "", "Send the email to these recipients"),
        key("cc", ADDRESSES, "", "Send a copy to these recipients"),
        key("bcc", ADDRESSES, "", "Send a blind copy to these recipients"),
        key("subject", Template, "", "Use this subject line"),
        key("text", Template, "", "Send this plain text body"),
        key("html", Template, "", "Send this HTML body"),
        key("attachments", OneOf(&[File, List(&File)]), "", "Attach these files"),
        key("headers", Map(&Template), "", "Add these headers to the email"),
        KEEP_OPEN,
    ],
};

#[derive(Clone, PartialEq)]
pub(crate) struct Server {
    url: ServerUrl,
    starttls: Option<bool>,
    ehlo: String,
}

pub(crate) struct Smtp {
    wire: Wire,
    /// The lines of the reply to `EHLO`, in upper case.
    extensions: Vec<String>,
    is_closing: bool,
}

struct Reply {
    code: u16,
    text: String,
}

impl Reply {
    /// The reply if its code begins with this digit.
    fn of_class(self, class: u16) -> Result<Self, TaskError> {
        let words = || format!("{} {}", self.code, self.text.replace('\n', " "));
        match self.code / 100 {
            found if found == class => Ok(self),
            4 | 5 => Err(TaskError::Refused(self.code, words())),
            _ => Err(broken(format!("unexpected reply: {}", words())).into()),
        }
    }
}

impl Client for Smtp {
    const SPEC: Spec = Spec {
        key: key("smtp", sub("smtp"), "", "Send an email"),
        actions: &["to"],
        section: &SECTION,
        example: include_str!("../../../../examples/smtp.yaml"),
        schemes: &["smtp", "smtps"],
        ..Spec::USUAL
    };
    type Server = Server;
    type Task = Mail;

    fn read(keys: &Keys<'_>, files: &Files) -> Result<(Server, Option<Mail>), PrepareError> {
        let url = ServerUrl::read(keys, &[("smtp", 25, false), ("smtps", 465, true)])?;
        if !url.path.is_empty() || !url.query.is_empty() {
            return Err("`url` cannot have a path or a query".into());
        }
        if url.user.is_some() != url.password.is_some() {
            return Err("a login needs both `user` and `password`".into());
        }
        let ehlo = one_line("ehlo", keys.text("ehlo").unwrap_or_else(|| "localhost".to_owned()))?;
        Ok((Server { url, starttls: keys.number("starttls")?, ehlo }, Mail::read(keys, files)?))
    }

    fn ping(url: &Url) -> Value {
        json!({ "url": url.as_str() })
    }

    fn counts(keys: &Value) -> Counts {
        Counts::Request(if keys.get("from").is_some() { "send" } else { "login" }.to_owned())
    }

    async fn open(
        shared: &Shared,
        server: &Server,
        vu: VuContext<'_>,
        trace: &Trace,
    ) -> Result<(Self, String), Failure> {
        let wire = Wire::open(shared, &server.url.origin, Some(vu), trace).await?;
        let smtp = Self { wire, extensions: Vec::new(), is_closing: false };
        smtp.greet(server, trace).await.map_err(|task_error| match task_error {
            TaskError::Refused(_, why) => refused(why),
            TaskError::Failed(failure) => failure,
        })
    }

    async fn is_open(&self) -> bool {
        !self.is_closing && self.wire.input.is_empty() && !self.wire.stream.is_closed()
    }

    async fn execute(&mut self, mail: &Mail, answer: &mut Answer<'_>) -> Result<u16, TaskError> {
        let (trace, start) = (answer.trace, clock::now());
        let data = mail.data();
        answer.own_time += clock::now().saturating_duration_since(start);
        if let Err(task_error) = self.send_envelope(mail, trace).await {
            if matches!(task_error, TaskError::Refused(..)) && !self.is_closing {
                self.is_closing = self.request("RSET", 2, trace).await.is_err();
            }
            return Err(task_error);
        }
        trace.set_first_byte(None);
        self.wire.send(&data, trace).await?;
        let reply = self.reply(trace).await?.of_class(2)?;
        answer.keep_message("", reply.text.as_bytes());
        Ok(reply.code)
    }

    async fn quit(mut self) -> Result<(), Failure> {
        let trace = Trace::default();
        self.wire.send(b"QUIT\r\n", &trace).await?;
        self.reply(&trace).await.map(drop)
    }
}

impl Smtp {
    async fn greet(mut self, server: &Server, trace: &Trace) -> Result<(Self, String), TaskError> {
        let Server { url, starttls, ehlo } = server;
        let greeting = self.reply(trace).await?.of_class(2)?;
        self.hello(ehlo, trace).await?;
        if !url.origin.is_tls && *starttls != Some(false) {
            if self.offer("STARTTLS").is_some() {
                self.request("STARTTLS", 2, trace).await?;
                self.wire = self.wire.start_tls(&url.origin.host, Verify::Always, trace).await?;
                self.hello(ehlo, trace).await?;
            } else if starttls.is_some() || url.user.is_some() {
                let why = "the server does not offer STARTTLS; `starttls: false` allows clear text";
                return Err(Failure::new(Outcome::Tls, why).into());
            }
        }
        if let (Some(user), Some(password)) = (&url.user, &url.password) {
            self.log_in(user, password, trace).await?;
        }
        Ok((self, greeting.text))
    }

    async fn hello(&mut self, name: &str, trace: &Trace) -> Result<(), TaskError> {
        let reply = match self.request(&format!("EHLO {name}"), 2, trace).await {
            Err(TaskError::Refused(500 | 502, _)) => {
                self.request(&format!("HELO {name}"), 2, trace).await?
            }
            reply => reply?,
        };
        self.extensions = reply.text.lines().skip(1).map(str::to_ascii_uppercase).collect();
        Ok(())
    }

    /// The parameters of an extension, if the server has it.
    fn offer(&self, name: &str) -> Option<&str> {
        let mut all =
            self.extensions.iter().map(|line| line.split_once([' ', '=']).unwrap_or((line, "")));
        all.find(|(known, _)| *known == name).map(|(_, parameters)| parameters)
    }

    async fn log_in(
        &mut self,
        user: &str,
        password: &str,
        trace: &Trace,
    ) -> Result<Reply, TaskError> {
        let offered = self.offer("AUTH").unwrap_or("none");
        let has = |name| offered.split(' ').any(|known| known == name);
        if has("PLAIN") {
            let login = STANDARD.encode(format!("\0{user}\0{password}"));
            self.request(&format!("AUTH PLAIN {login}"), 2, trace).await
        } else if has("LOGIN") {
            self.request("AUTH LOGIN", 3, trace).await?;
            self.request(&STANDARD.encode(user), 3, trace).await?;
            self.request(&STANDARD.encode(password), 2, trace).await
        } else {
            Err(broken(format!("a login needs AUTH PLAIN or LOGIN; the server offers {offered}"))
                .into())
        }
    }

    /// Sends the envelope, and then `DATA`.
    async fn send_envelope(&mut self, mail: &Mail, trace: &Trace) -> Result<Reply, TaskError> {
        if mail.needs_utf8() && self.offer("SMTPUTF8").is_none() {
            return Err(
                broken("an address is not ASCII, and the server does not offer SMTPUTF8").into()
            );
        }
        let at_once = if self.offer("PIPELINING").is_some() { PIPELINED_MAX } else { 1 };
        for commands in mail.envelope().chunks(at_once) {
            self.wire.send(commands.concat().as_bytes(), trace).await?;
            let mut first = Ok(());
            for _ in commands {
                first = first.and(self.reply(trace).await?.of_class(2).map(drop));
                if self.is_closing {
                    break;
                }
            }
            first?;
        }
        // Not pipelined: once `DATA` is accepted, the mail cannot be withdrawn.
        self.request("DATA", 3, trace).await
    }

    async fn request(
        &mut self,
        command: &str,
        class: u16,
        trace: &Trace,
    ) -> Result<Reply, TaskError> {
        self.wire.send(format!("{command}\r\n").as_bytes(), trace).await?;
        self.reply(trace).await?.of_class(class)
    }

    async fn reply(&mut self, trace: &Trace) -> Result<Reply, Failure> {
        let mut text = String::new();
        while text.len() < REPLY_BYTES_MAX {
            let line = self.wire.line(trace).await?;
            let code = line.get(..3).and_then(|code| code.parse().ok());
            let (Some(code @ 200..600), mark @ (None | Some(b' ' | b'-'))) =
                (code, line.as_bytes().get(3))
            else {
                return Err(foreign("SMTP", line.as_bytes()));
            };
            text.push_str(line.get(4..).unwrap_or_default());
            if mark != Some(&b'-') {
                self.is_closing |= code == CLOSING;
                return Ok(Reply { code, text });
            }
            text.push('\n');
        }
        Err(broken(format!("a reply has more than {REPLY_BYTES_MAX} bytes")))
    }
}
