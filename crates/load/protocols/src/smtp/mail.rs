//! A mail: its envelope, and its data as it goes over the wire.

use bytes::Bytes;
use hyperscale_protocol::dialog::one_line;
use hyperscale_protocol::{Files, Keys};
use mail_builder::MessageBuilder;
use mail_builder::headers::address::Address;
use mail_builder::headers::text::Text;
use serde_json::Value;

const KEYS: [&str; 9] =
    ["from", "to", "cc", "bcc", "subject", "text", "html", "attachments", "headers"];
/// Headers that are generated from the keys.
const OWN_HEADERS: [&str; 8] = [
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

struct Mailbox {
    name: Option<String>,
    address: String,
}

impl Mailbox {
    fn parse(key: &str, text: String) -> Result<Self, String> {
        let text = one_line(key, text)?;
        let named = text.trim().strip_suffix('>').and_then(|text| text.rsplit_once('<'));
        let (name, address) = named.unwrap_or(("", text.trim()));
        let is_odd = |c: char| c.is_whitespace() || c.is_control() || "<>,;".contains(c);
        let quoted = name.trim().strip_prefix('"').and_then(|name| name.strip_suffix('"'));
        let has_another = name.contains('@')
            && name.trim() != address
            && quoted.is_none_or(|it| it.contains('"'));
        match address.split_once('@').filter(|_| !has_another) {
            Some((local, host))
                if !local.is_empty() && !host.is_empty() && !address.contains(is_odd) =>
            {
                let name = Some(name.trim().trim_matches('"')).filter(|name| !name.is_empty());
                Ok(Self { name: name.map(str::to_owned), address: address.to_owned() })
            }
            _ => Err(format!(
                "`{key}` has an invalid address; write `ann@example.com` or `Ann <ann@example.com>`, \
                 and several as a list"
            )),
        }
    }

    fn all(keys: &Keys<'_>, key: &str) -> Result<Vec<Self>, String> {
        let items = match keys.0.get(key) {
            None | Some(Value::Null) => &[],
            Some(Value::Array(items)) => &items[..],
            Some(one) => std::slice::from_ref(one),
        };
        items
            .iter()
            .filter(|item| key == "to" || **item != "")
            .map(|item| Self::parse(key, item.as_str().unwrap_or_default().to_owned()))
            .collect()
    }

    fn header(&self) -> Address<'_> {
        Address::new_address(self.name.as_deref(), &self.address)
    }
}

pub(crate) struct Mail {
    from: Mailbox,
    /// Those of `to`, `cc`, and `bcc`.
    recipients: [Vec<Mailbox>; 3],
    headers: Vec<(String, String)>,
    /// Address headers, in which only the display name may be encoded.
    addresses: Vec<(String, Mailbox)>,
    text: Option<String>,
    html: Option<String>,
    attachments: Vec<(String, Bytes)>,
}

impl Mail {
    pub(super) fn read(keys: &Keys<'_>, files: &Files) -> Result<Option<Self>, String> {
        if KEYS.iter().all(|name| keys.0.get(name).is_none()) {
            return Ok(None);
        }
        let from = Mailbox::parse("from", keys.text("from").ok_or("a mail needs `from`")?)?;
        let recipients =
            [Mailbox::all(keys, "to")?, Mailbox::all(keys, "cc")?, Mailbox::all(keys, "bcc")?];
        if recipients.iter().all(Vec::is_empty) {
            return Err("a mail needs `to`, `cc`, or `bcc`".to_owned());
        }
        let (mut headers, mut addresses) = (Vec::new(), Vec::new());
        if let Some(subject) = keys.text("subject") {
            headers.push(("Subject".to_owned(), one_line("subject", subject)?));
        }
        for (name, value) in keys.pairs("headers") {
            if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_graphic() && byte != b':')
            {
                return Err(format!("invalid name of a header: {name:?}"));
            }
            if OWN_HEADERS.iter().any(|own| name.eq_ignore_ascii_case(own)) {
                return Err(format!(
                    "the header `{name}` follows from other keys; remove it from `headers`"
                ));
            }
            if !value.is_ascii() && value.contains('@') && value.ends_with('>') {
                addresses.push((name.clone(), Mailbox::parse(name, value)?));
                continue;
            }
            let spelled =
                [MESSAGE_ID, DATE].into_iter().find(|known| name.eq_ignore_ascii_case(known));
            headers.push((spelled.unwrap_or(name).to_owned(), one_line(name, value)?));
        }
        let attachments = keys.files("attachments", files)?.into_iter();
        let attachments = attachments
            .map(|(path, _, bytes)| (path.rsplit('/').next().unwrap_or_default().to_owned(), bytes))
            .collect();
        Ok(Some(Self {
            from,
            recipients,
            headers,
            addresses,
            text: keys.text("text"),
            html: keys.text("html"),
            attachments,
        }))
    }

    pub(super) fn needs_utf8(&self) -> bool {
        self.recipients.iter().flatten().chain([&self.from]).any(|it| !it.address.is_ascii())
    }

    /// The commands before `DATA`.
    pub(super) fn envelope(&self) -> Vec<String> {
        let utf8 = if self.needs_utf8() { " SMTPUTF8" } else { "" };
        let recipients =
            self.recipients.iter().flatten().map(|to| format!("RCPT TO:<{}>\r\n", to.address));
        [format!("MAIL FROM:<{}>{utf8}\r\n", self.from.address)]
            .into_iter()
            .chain(recipients)
            .collect()
    }

    /// The message that follows `DATA`. It has a new ID each time: servers drop duplicates.
    pub(super) fn data(&self) -> Vec<u8> {
        let mut message = MessageBuilder::new().from(self.from.header());
        for (name, all) in
            ["To", "Cc"].into_iter().zip(&self.recipients).filter(|(_, all)| !all.is_empty())
        {
            message =
                message.header(name, Address::new_list(all.iter().map(Mailbox::header).collect()));
        }
        for (name, value) in &self.headers {
            message = message.header(name, Text::new(value));
        }
        for (name, mailbox) in &self.addresses {
            message = message.header(name, mailbox.header());
        }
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
        stuffed(&bytes)
    }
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

/// Ends each line with CRLF, doubles its first dot, and adds the line that ends the data.
fn stuffed(message: &[u8]) -> Vec<u8> {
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
            stuffed(b"a\r\n.\r\nb\n.\nc\r.\r.d"),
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
            ("headers", json!({ "a: b": "c" }), "invalid name"),
            ("headers", json!({ "BCC": "c@d" }), "other keys"),
        ] {
            let mut keys = json!({ "from": "a@b", "to": "a@b" });
            keys[key] = value;

            let error = Mail::read(&Keys(&keys), &Files::new()).err().unwrap();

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
