//! Reads an email from the keys of a step, and encodes its envelope and its message.

use bytes::Bytes;
use hyperscale_protocol::dialog::one_line;
use hyperscale_protocol::{Files, Keys, PrepareError};
use mail_builder::MessageBuilder;
use mail_builder::headers::address::Address;
use mail_builder::headers::text::Text;
use serde_json::Value;

use crate::smtp::error::SmtpStepError;

/// A step that has any of these keys sends an email.
const MAIL_KEYS: [&str; 9] =
    ["from", "to", "cc", "bcc", "subject", "text", "html", "attachments", "headers"];
/// Headers that are generated from the keys.
const GENERATED_HEADERS: [&str; 8] = [
    "from",
    "to",
    "cc",
    "bcc",
    "subject",
    "content-type",
    "content-transfer-encoding",
    "mime-version",
];
/// Headers that are generated unless a step sets them, as the builder spells them.
const MESSAGE_ID: &str = "Message-ID";
const DATE: &str = "Date";

pub(crate) struct Mail {
    from: Mailbox,
    to: Vec<Mailbox>,
    cc: Vec<Mailbox>,
    /// These recipients appear in the envelope, but in no header.
    bcc: Vec<Mailbox>,
    headers: Vec<(String, String)>,
    /// Headers such as `Reply-To`, in which only the display name may be encoded.
    address_headers: Vec<(String, Mailbox)>,
    text: Option<String>,
    html: Option<String>,
    /// The name and the content of each file.
    attachments: Vec<(String, Bytes)>,
}

impl Mail {
    /// Returns `None` for a step that only connects and logs in.
    pub(super) fn read(keys: &Keys<'_>, files: &Files) -> Result<Option<Self>, PrepareError> {
        if MAIL_KEYS.iter().all(|name| keys.0.get(name).is_none()) {
            return Ok(None);
        }

        let from = keys.text("from").ok_or(SmtpStepError::MissingSender)?;
        let mut mail = Self {
            from: Mailbox::parse("from", from)?,
            to: Mailbox::read_list(keys, "to")?,
            cc: Mailbox::read_list(keys, "cc")?,
            bcc: Mailbox::read_list(keys, "bcc")?,
            headers: Vec::new(),
            address_headers: Vec::new(),
            text: keys.text("text"),
            html: keys.text("html"),
            attachments: Vec::new(),
        };
        if mail.recipients().next().is_none() {
            return Err(SmtpStepError::MissingRecipient.into());
        }

        // `one_line` rejects line breaks, which could inject further headers.
        if let Some(subject) = keys.text("subject") {
            mail.headers.push(("Subject".to_owned(), one_line("subject", subject)?));
        }
        for (name, value) in keys.pairs("headers") {
            mail.add_header(name, value)?;
        }

        // The key names the files, and `files` has their contents. The unused value is a hash.
        let attachments = keys.files("attachments", files)?.into_iter();
        mail.attachments = attachments.map(|(path, _, bytes)| (file_name(&path), bytes)).collect();
        Ok(Some(mail))
    }

    /// Adds a custom header. Line breaks are rejected, because they could inject further headers.
    fn add_header(&mut self, name: &str, value: String) -> Result<(), PrepareError> {
        if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_graphic() && byte != b':') {
            return Err(SmtpStepError::InvalidHeaderName { name: name.to_owned() }.into());
        }
        if GENERATED_HEADERS.iter().any(|generated| name.eq_ignore_ascii_case(generated)) {
            return Err(SmtpStepError::GeneratedHeader { name: name.to_owned() }.into());
        }

        // As a text header, `Zoë <zoe@example.com>` would be encoded together with its address.
        if !value.is_ascii() && value.contains('@') && value.ends_with('>') {
            self.address_headers.push((name.to_owned(), Mailbox::parse(name, value)?));
            return Ok(());
        }

        let canonical =
            [MESSAGE_ID, DATE].into_iter().find(|known| name.eq_ignore_ascii_case(known));
        self.headers.push((canonical.unwrap_or(name).to_owned(), one_line(name, value)?));
        Ok(())
    }

    fn recipients(&self) -> impl Iterator<Item = &Mailbox> {
        self.to.iter().chain(&self.cc).chain(&self.bcc)
    }

    /// Whether the envelope needs the `SMTPUTF8` extension.
    pub(super) fn needs_utf8(&self) -> bool {
        self.recipients().chain([&self.from]).any(|mailbox| !mailbox.address.is_ascii())
    }

    /// The commands before `DATA`.
    pub(super) fn envelope(&self) -> Vec<String> {
        let utf8 = if self.needs_utf8() { " SMTPUTF8" } else { "" };
        let sender = format!("MAIL FROM:<{}>{utf8}\r\n", self.from.address);
        let recipients = self.recipients().map(|to| format!("RCPT TO:<{}>\r\n", to.address));
        std::iter::once(sender).chain(recipients).collect()
    }

    /// Encodes the message that follows `DATA`. It is called for each email that is sent, and
    /// includes the final line with a dot.
    pub(super) fn data(&self) -> Vec<u8> {
        let mut message = MessageBuilder::new().from(self.from.header());
        for (name, mailboxes) in [("To", &self.to), ("Cc", &self.cc)] {
            if !mailboxes.is_empty() {
                let addresses = mailboxes.iter().map(Mailbox::header).collect();
                message = message.header(name, Address::new_list(addresses));
            }
        }
        for (name, value) in &self.headers {
            message = message.header(name, Text::new(value));
        }
        for (name, mailbox) in &self.address_headers {
            message = message.header(name, mailbox.header());
        }

        // Each message gets a new ID, because servers drop duplicates.
        if self.headers.iter().all(|(name, _)| name != MESSAGE_ID) {
            let host = self.from.address.rsplit('@').next().unwrap_or_default();
            message = message.message_id(format!("{:032x}@{host}", fastrand::u128(..)));
        }

        if let Some(text) = &self.text {
            message = message.text_body(text);
        }
        if let Some(html) = &self.html {
            message = message.html_body(html);
        }
        for (name, bytes) in &self.attachments {
            message = message.attachment(content_type(name), name, &bytes[..]);
        }

        let mut bytes = Vec::new();
        message.serialize(&mut bytes);
        dot_stuff(&bytes)
    }
}

/// An address with an optional display name.
struct Mailbox {
    name: Option<String>,
    address: String,
}

impl Mailbox {
    /// Parses `ann@example.com` or `Ann <ann@example.com>`. Errors refer to `key`.
    fn parse(key: &str, text: String) -> Result<Self, PrepareError> {
        let line = one_line(key, text)?;
        let text = line.trim();
        let named = text.strip_suffix('>').and_then(|text| text.rsplit_once('<'));
        let (name, address) = named.unwrap_or(("", text));
        let name = name.trim();
        if hides_another_address(name, address) || !is_valid_address(address) {
            return Err(SmtpStepError::InvalidAddress { key: key.to_owned() }.into());
        }

        let name = Some(name.trim_matches('"')).filter(|name| !name.is_empty());
        Ok(Self { name: name.map(str::to_owned), address: address.to_owned() })
    }

    /// Reads a key that has one address or a list of addresses.
    fn read_list(keys: &Keys<'_>, key: &str) -> Result<Vec<Self>, PrepareError> {
        let values = match keys.0.get(key) {
            None | Some(Value::Null) => &[],
            Some(Value::Array(values)) => &values[..],
            Some(value) => std::slice::from_ref(value),
        };

        // Copies are optional, so an empty `cc` or `bcc` is skipped. An empty `to` is an error.
        values
            .iter()
            .filter(|value| key == "to" || **value != "")
            .map(|value| Self::parse(key, value.as_str().unwrap_or_default().to_owned()))
            .collect()
    }

    fn header(&self) -> Address<'_> {
        Address::new_address(self.name.as_deref(), &self.address)
    }
}

/// Detects a list such as `Ann <a@b>, Bob <c@d>`, in which everything before the last `<` looks
/// like a display name. A real name contains `@` only if it is quoted or repeats the address.
fn hides_another_address(name: &str, address: &str) -> bool {
    let unquoted = name.strip_prefix('"').and_then(|name| name.strip_suffix('"'));
    name.contains('@') && name != address && unquoted.is_none_or(|inner| inner.contains('"'))
}

/// Accepts `local@host` without the characters that could end an address in a command or a header.
fn is_valid_address(address: &str) -> bool {
    let Some((local, host)) = address.split_once('@') else { return false };
    let is_delimiter = |c: char| c.is_whitespace() || c.is_control() || "<>,;".contains(c);
    !local.is_empty() && !host.is_empty() && !address.contains(is_delimiter)
}

fn file_name(path: &str) -> String {
    path.rsplit('/').next().unwrap_or_default().to_owned()
}

fn content_type(name: &str) -> &'static str {
    match name.rsplit('.').next().unwrap_or_default().to_ascii_lowercase().as_str() {
        "gif" => "image/gif",
        "jpeg" | "jpg" => "image/jpeg",
        "json" => "application/json",
        "pdf" => "application/pdf",
        "png" => "image/png",
        "zip" => "application/zip",
        _ => "application/octet-stream",
    }
}

/// Ends each line with CRLF, and appends the line with a single dot that ends the data. A leading
/// dot in the message is doubled, so that it cannot end the data early (RFC 5321, 4.5.2).
fn dot_stuff(message: &[u8]) -> Vec<u8> {
    let mut data = Vec::with_capacity(message.len() + 64);
    for line in message.strip_suffix(b"\n").unwrap_or(message).split(|byte| *byte == b'\n') {
        // Some servers take a lone CR for the end of a line.
        for line in line.strip_suffix(b"\r").unwrap_or(line).split(|byte| *byte == b'\r') {
            if line.starts_with(b".") {
                data.push(b'.');
            }
            data.extend_from_slice(line);
            data.extend_from_slice(b"\r\n");
        }
    }
    data.extend_from_slice(b".\r\n");
    data
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn no_text_ends_the_data() {
        assert_eq!(
            dot_stuff(b"a\r\n.\r\nb\n.\nc\r.\r.d"),
            b"a\r\n..\r\nb\r\n..\r\nc\r\n..\r\n..d\r\n.\r\n"
        );
    }

    #[test]
    fn values_cannot_add_commands_or_headers() {
        for (key, value, why) in [
            ("to", json!("a@b>\r\nRCPT TO:<c@d"), "line break"),
            ("to", json!("a@b> NOTIFY=NEVER"), "invalid address"),
            ("to", json!("a@b, c@d"), "invalid address"),
            ("to", json!("Ann <a@b>, Bob <c@d>"), "invalid address"),
            ("to", json!(r#""Ann" <a@b>, "Bob" <c@d>"#), "invalid address"),
            ("to", json!([]), "needs `to`"),
            ("subject", json!("a\nBcc: c@d"), "line break"),
            ("headers", json!({ "a: b": "c" }), "invalid header name"),
            ("headers", json!({ "BCC": "c@d" }), "other keys"),
        ] {
            let mut keys = json!({ "from": "a@b", "to": "a@b" });
            keys[key] = value;

            let error = Mail::read(&Keys(&keys), &Files::new()).err().unwrap().to_string();

            assert!(error.contains(why), "{keys}: {error}");
        }
    }

    #[test]
    fn an_empty_copy_is_none_and_an_address_in_a_header_is_not_encoded() {
        let keys =
            json!({ "from": "a@b", "to": "a@b", "cc": "", "headers": { "Reply-To": "Zoë <r@x>" } });

        let mail = Mail::read(&Keys(&keys), &Files::new()).unwrap().unwrap();

        assert_eq!(mail.envelope().len(), 2);
        assert!(String::from_utf8(mail.data()).unwrap().contains(" <r@x>\r\n"));
    }
}
