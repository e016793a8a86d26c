//! The `smtp` step, which sends an email, optionally after STARTTLS and a login.

mod error;
mod mail;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyperscale_model::Outcome;
use hyperscale_net::{Failure, Verify, clock};
use hyperscale_protocol::dialog::{Client, KEEP_OPEN, TaskError, one_line};
use hyperscale_protocol::server_url::ServerUrl;
use hyperscale_protocol::spec::Kind::{Bool, File, List, Map, OneOf, Template};
use hyperscale_protocol::spec::{Kind, Section, Spec, key, sub};
use hyperscale_protocol::wire::{
    Wire, protocol_violation, refused, with_tls_fallback, wrong_protocol,
};
use hyperscale_protocol::{Answer, CountedAs, Files, Keys, PrepareError, Shared, Trace, VuContext};
use serde_json::{Value, json};
use url::Url;

use crate::smtp::error::SmtpStepError;
use crate::smtp::mail::Mail;

const REPLY_BYTES_MAX: usize = 64 << 10;
/// The server closes the connection after this reply.
const CLOSING: u16 = 421;
/// The login is missing or has expired. Only a new connection can log in again.
const NOT_LOGGED_IN: u16 = 530;
/// The class (first digit) of the reply codes that confirm a command.
const COMPLETED: u16 = 2;
/// The class of the reply codes that ask for more input.
const INTERMEDIATE: u16 = 3;
/// Maximum commands in one write. The server may stop reading until its replies are read.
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

/// The settings of a connection. Steps with equal settings share the connection.
#[derive(Clone, PartialEq)]
pub(crate) struct Server {
    url: ServerUrl,
    /// Requires or forbids STARTTLS. With `None`, it is used if the server offers it.
    starttls: Option<bool>,
    /// The host name with which the client introduces itself.
    ehlo: String,
}

/// A connection to a mail server.
pub(crate) struct Smtp {
    wire: Wire,
    /// The lines of the reply to `EHLO`, in upper case.
    extensions: Vec<String>,
    /// Whether the connection must not be reused.
    is_closing: bool,
}

struct Reply {
    code: u16,
    text: String,
}

impl Reply {
    /// Returns the reply if its code begins with the digit `class`. The classes 4 and 5 are
    /// temporary and permanent refusals.
    fn expect_class(self, class: u16) -> Result<Self, TaskError> {
        let summary = || format!("{} {}", self.code, self.text.replace('\n', " "));
        match self.code / 100 {
            found if found == class => Ok(self),
            4 | 5 => Err(TaskError::Refused(self.code, summary())),
            _ => Err(protocol_violation(format!("unexpected reply: {}", summary())).into()),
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
        ..Spec::DEFAULT
    };
    type Server = Server;
    type Task = Mail;

    fn read(keys: &Keys<'_>, files: &Files) -> Result<(Server, Option<Mail>), PrepareError> {
        let url = ServerUrl::read(keys, &[("smtp", 25, false), ("smtps", 465, true)])?;
        if !url.path.is_empty() || !url.query.is_empty() {
            return Err(SmtpStepError::ExtraUrlParts.into());
        }
        if url.user.is_some() != url.password.is_some() {
            return Err(SmtpStepError::IncompleteLogin.into());
        }

        let ehlo = one_line("ehlo", keys.text("ehlo").unwrap_or_else(|| "localhost".to_owned()))?;
        Ok((Server { url, starttls: keys.number("starttls")?, ehlo }, Mail::read(keys, files)?))
    }

    fn ping(url: &Url) -> Value {
        json!({ "url": url.as_str() })
    }

    fn counts(keys: &Value) -> CountedAs {
        CountedAs::Request(if keys.get("from").is_some() { "send" } else { "login" }.to_owned())
    }

    async fn open(
        shared: &Shared,
        server: &Server,
        vu: VuContext<'_>,
        trace: &Trace,
    ) -> Result<(Self, String), Failure> {
        with_tls_fallback(trace, || async move {
            let wire = Wire::open(shared, &server.url.origin, Some(vu), trace).await?;
            let smtp = Self { wire, extensions: Vec::new(), is_closing: false };
            smtp.greet(server, trace).await.map_err(|task_error| match task_error {
                TaskError::Refused(_, message) => refused(message),
                TaskError::Failed(failure) => failure,
            })
        })
        .await
    }

    async fn is_open(&self) -> bool {
        !self.is_closing && self.wire.input.is_empty() && !self.wire.stream.get().is_closed()
    }

    async fn execute(&mut self, mail: &Mail, answer: &mut Answer<'_>) -> Result<u16, TaskError> {
        let trace = answer.trace;

        // Encoding large attachments takes time, which must not count as latency.
        let start = clock::now();
        let data = mail.data();
        trace.exclude(clock::now().saturating_duration_since(start));

        if let Err(task_error) = self.send_envelope(mail, trace).await {
            // The server remembers a partial envelope, which the next email must not inherit.
            if matches!(task_error, TaskError::Refused(..)) && !self.is_closing {
                self.is_closing = self.request("RSET", COMPLETED, trace).await.is_err();
            }
            return Err(task_error);
        }

        // The time to the first byte is that of the reply to the message, not to the envelope.
        trace.set_first_byte(None);
        self.wire.send(&data, trace).await?;
        let reply = self.read_reply(trace).await?.expect_class(COMPLETED)?;
        answer.keep_message("", reply.text.as_bytes());
        Ok(reply.code)
    }

    async fn quit(mut self) -> Result<(), Failure> {
        let trace = Trace::default();
        self.wire.send(b"QUIT\r\n", &trace).await?;
        self.read_reply(&trace).await.map(drop)
    }
}

impl Smtp {
    /// Takes a new connection through `EHLO`, STARTTLS, and the login. Also returns the greeting.
    async fn greet(mut self, server: &Server, trace: &Trace) -> Result<(Self, String), TaskError> {
        let Server { url, starttls, ehlo } = server;
        let greeting = self.read_reply(trace).await?.expect_class(COMPLETED)?;
        self.hello(ehlo, trace).await?;

        if !url.origin.is_tls && *starttls != Some(false) {
            if self.extension("STARTTLS").is_some() {
                self.request("STARTTLS", COMPLETED, trace).await?;
                self.wire = self.wire.start_tls(&url.origin.host, Verify::Always, trace).await?;
                // The server may offer other extensions over TLS.
                self.hello(ehlo, trace).await?;
            } else if starttls.is_some() || url.user.is_some() {
                // A password is sent in clear text only if the step explicitly allows that.
                let message =
                    "the server does not offer STARTTLS; `starttls: false` allows clear text";
                return Err(Failure::new(Outcome::Tls, message).into());
            }
        }

        if let (Some(user), Some(password)) = (&url.user, &url.password) {
            self.log_in(user, password, trace).await?;
        }
        Ok((self, greeting.text))
    }

    /// Introduces the client, and learns the server's extensions.
    async fn hello(&mut self, name: &str, trace: &Trace) -> Result<(), TaskError> {
        let reply = match self.request(&format!("EHLO {name}"), COMPLETED, trace).await {
            // A server without extensions does not recognize or implement `EHLO`.
            Err(TaskError::Refused(500 | 502, _)) => {
                self.request(&format!("HELO {name}"), COMPLETED, trace).await?
            }
            reply => reply?,
        };

        // The first line has the server's name.
        self.extensions = reply.text.lines().skip(1).map(str::to_ascii_uppercase).collect();
        Ok(())
    }

    /// The parameters of an extension, if the server has it.
    fn extension(&self, name: &str) -> Option<&str> {
        self.extensions.iter().find_map(|line| {
            let (keyword, parameters) = line.split_once([' ', '=']).unwrap_or((line, ""));
            (keyword == name).then_some(parameters)
        })
    }

    async fn log_in(
        &mut self,
        user: &str,
        password: &str,
        trace: &Trace,
    ) -> Result<Reply, TaskError> {
        let offered = self.extension("AUTH").unwrap_or("none");
        let is_offered = |name| offered.split(' ').any(|known| known == name);

        if is_offered("PLAIN") {
            let login = STANDARD.encode(format!("\0{user}\0{password}"));
            self.request(&format!("AUTH PLAIN {login}"), COMPLETED, trace).await
        } else if is_offered("LOGIN") {
            self.request("AUTH LOGIN", INTERMEDIATE, trace).await?;
            self.request(&STANDARD.encode(user), INTERMEDIATE, trace).await?;
            self.request(&STANDARD.encode(password), COMPLETED, trace).await
        } else {
            Err(protocol_violation(format!(
                "a login needs AUTH PLAIN or LOGIN; the server offers {offered}"
            ))
            .into())
        }
    }

    /// Sends the envelope (the sender and the recipients), and then `DATA`. One refused recipient
    /// fails the whole email. On success, the server awaits the message.
    async fn send_envelope(&mut self, mail: &Mail, trace: &Trace) -> Result<Reply, TaskError> {
        if mail.needs_utf8() && self.extension("SMTPUTF8").is_none() {
            return Err(protocol_violation(
                "an address is not ASCII, and the server does not offer SMTPUTF8",
            )
            .into());
        }

        let batch_size = if self.extension("PIPELINING").is_some() { PIPELINED_MAX } else { 1 };
        // The commands are `MAIL FROM`, and one `RCPT TO` for each recipient.
        for commands in mail.envelope().chunks(batch_size) {
            self.wire.send(commands.concat().as_bytes(), trace).await?;

            // All replies are read to keep the connection usable. The first refusal is reported.
            let mut result = Ok(());
            for _ in commands {
                result =
                    result.and(self.read_reply(trace).await?.expect_class(COMPLETED).map(drop));
                if self.is_closing {
                    break;
                }
            }
            result?;
        }

        // `DATA` is not pipelined, because the email cannot be withdrawn once it is accepted.
        self.request("DATA", INTERMEDIATE, trace).await
    }

    /// Sends a command, and expects a reply whose code begins with the digit `class`.
    async fn request(
        &mut self,
        command: &str,
        class: u16,
        trace: &Trace,
    ) -> Result<Reply, TaskError> {
        self.wire.send(format!("{command}\r\n").as_bytes(), trace).await?;
        self.read_reply(trace).await?.expect_class(class)
    }

    /// Reads a reply. Its last line has the form `250 text`, and earlier lines `250-text`.
    async fn read_reply(&mut self, trace: &Trace) -> Result<Reply, Failure> {
        let mut text = String::new();
        while text.len() < REPLY_BYTES_MAX {
            let line = self.wire.line(trace).await?;
            let code = line.get(..3).and_then(|code| code.parse().ok());
            let (Some(code @ 200..600), separator @ (None | Some(b' ' | b'-'))) =
                (code, line.as_bytes().get(3))
            else {
                return Err(wrong_protocol("SMTP", line.as_bytes()));
            };

            text.push_str(line.get(4..).unwrap_or_default());
            if separator != Some(&b'-') {
                self.is_closing |= matches!(code, CLOSING | NOT_LOGGED_IN);
                return Ok(Reply { code, text });
            }
            text.push('\n');
        }
        Err(protocol_violation(format!("a reply has more than {REPLY_BYTES_MAX} bytes")))
    }
}
