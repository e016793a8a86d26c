//! Redis, and whatever else speaks its protocol, over connections that VUs keep.

use std::rc::Rc;
use std::time::{Duration, Instant};

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, Origin, Stream, Traffic, clock};
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};
use url::Url;

use crate::answer::{Answer, KEPT_BYTES_MAX, Trace};
use crate::protocol::{Files, Keys, Protocol, Shared, Vu, address_of, host_and_port};
use crate::spec::Kind::{Bool, Count, List, Template};
use crate::spec::{Section, Spec, key, sub};

/// Redis.
pub(crate) struct Redis;

static SECTION: Section = Section {
    name: "redis",
    heading: "Redis",
    anchor: "redis",
    doc: "`redis: { to: \"cache.example.com:6379\", command: [ GET, \"user:${vu.id}\" ] }`. Each VU keeps its connection, so that transactions can span steps. Checks and captures read the reply as `body`: text and numbers as they are, several values as JSON, and nothing for a key that does not exist. An error reply fails the request.",
    required: &["to", "command"],
    keys: &[
        key("to", Template, "", "Address of the server, as `host:port`"),
        key("command", List(&Template), "", "Command and its arguments"),
        key("tls", Bool, "`false`", "Use TLS"),
        key("user", Template, "", "User name, if the server has users"),
        key("password", Template, "", "Password"),
        key("database", Count, "`0`", "Number of the database"),
    ],
};

/// A server, and how a connection to it begins.
#[derive(Debug, Clone, PartialEq)]
struct Server {
    origin: Origin,
    greeting: Vec<u8>,
    /// How many replies the greeting gets.
    replies: u64,
}

/// A step.
#[derive(Debug)]
pub(crate) struct Call {
    server: Server,
    command: Vec<u8>,
}

/// Connections of a VU.
pub(crate) struct Session {
    shared: Shared,
    /// Each with the time of its last reply.
    open: Vec<(Server, Stream, Instant)>,
}

impl Protocol for Redis {
    const SPEC: Spec = Spec {
        key: key("redis", sub("redis"), "", "Send a command to a Redis server"),
        title: Some("command"),
        section: &SECTION,
        example: include_str!("../../../examples/redis.yaml"),
        metrics: &[],
    };
    type Core = Shared;
    type Session = Session;
    type Call = Call;

    fn core(shared: &Shared) -> Shared {
        shared.clone()
    }

    fn prepare(keys: &Value, _files: &Files) -> Result<Call, String> {
        let named = Keys(keys);
        let (host, port) = host_and_port(&named.text("to").unwrap_or_default())?;
        let words = keys.get("command").and_then(Value::as_array).map_or(&[][..], Vec::as_slice);
        if words.is_empty() {
            return Err("`command` is empty; write `[ GET, key ]`".to_owned());
        }
        let text = |word: &Value| word.as_str().map_or_else(|| word.to_string(), str::to_owned);
        let words: Vec<String> = words.iter().map(text).collect();
        let (mut greeting, mut replies) = (Vec::new(), 0);
        let mut greet = |words: &[String]| {
            greeting.extend(request(words));
            replies += 1;
        };
        match (named.text("user"), named.text("password")) {
            (Some(user), Some(password)) => greet(&["AUTH".to_owned(), user, password]),
            (None, Some(password)) => greet(&["AUTH".to_owned(), password]),
            (Some(_), None) => return Err("`user` needs a `password`".to_owned()),
            (None, None) => {}
        }
        if let Some(database) = named.text("database").filter(|number| number != "0") {
            greet(&["SELECT".to_owned(), database]);
        }
        let origin = Origin { is_tls: named.is_set("tls"), host, port };
        Ok(Call { server: Server { origin, greeting, replies }, command: request(&words) })
    }

    fn ping(url: &Url) -> Option<Value> {
        if !matches!(url.scheme(), "redis" | "rediss") {
            return None;
        }
        let decoded = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
        Some(json!({
            "to": address_of(url, 6379),
            "command": ["PING"],
            "tls": url.scheme() == "rediss",
            "user": Some(url.username()).filter(|user| !user.is_empty()).map(decoded),
            "password": url.password().map(decoded),
            "database": url.path().trim_matches('/').parse::<u32>().unwrap_or(0),
        }))
    }

    fn session(core: &Rc<Shared>) -> Session {
        Session { shared: Shared::clone(core), open: Vec::new() }
    }

    async fn call(
        session: &mut Session,
        call: &Call,
        vu: Vu<'_>,
        answer: &mut Answer<'_>,
    ) -> Result<Outcome, Failure> {
        // Taken out: if this call is cut, what comes after it must not read its reply.
        let found = session.open.iter().position(|(server, ..)| *server == call.server);
        let found = found.map(|found| session.open.swap_remove(found));
        // Servers close connections that are idle for long; a command would be lost.
        let found =
            found.filter(|(_, stream, since)| since.elapsed() < IDLE_MIN || !stream.is_closed());
        let (server, mut stream) = match found {
            Some((server, stream, _)) => (server, stream),
            None => {
                let stream = open(&session.shared, &call.server, vu, answer.trace).await?;
                (call.server.clone(), stream)
            }
        };
        let bytes = exchange(&session.shared, &mut stream, &call.command, 1, answer.trace).await?;
        session.open.push((server, stream, clock::now()));
        let invalid = |why| Failure::new(Outcome::Protocol, why);
        match piece(&bytes).map_err(invalid)? {
            Some((Piece::Error(message), _)) => {
                answer.reason = String::from_utf8_lossy(message).into_owned();
                answer.keep_message("", message);
                return Ok(Outcome::Rejected);
            }
            Some((Piece::Text(text), _)) => answer.keep_message("", text),
            Some((Piece::Number(number), _)) => {
                answer.keep_message("", number.to_string().as_bytes());
            }
            Some((Piece::Array(_), _)) if answer.looks() => {
                let value = value(&mut &bytes[..], 0).map_err(invalid)?;
                answer.keep_message("", value.to_string().as_bytes());
            }
            Some((Piece::Array(_) | Piece::Null, _)) | None => answer.keep_message("", b""),
        }
        Ok(Outcome::Ok)
    }
}

async fn open(
    shared: &Shared,
    server: &Server,
    vu: Vu<'_>,
    trace: &Trace,
) -> Result<Stream, Failure> {
    let (mut stream, opened) =
        shared.dialer.dial_for(&server.origin, Traffic::Other, &[], Some(vu.tickets)).await?;
    trace.opened(opened);
    if server.replies > 0 {
        let replies =
            exchange(shared, &mut stream, &server.greeting, server.replies, trace).await?;
        let mut rest = &replies[..];
        while let Ok(Some((piece, length))) = piece(rest) {
            if let Piece::Error(message) = piece {
                return Err(Failure::new(Outcome::Rejected, String::from_utf8_lossy(message)));
            }
            rest = &rest[length..];
        }
    }
    Ok(stream)
}

/// Sends commands, and reads as many replies.
async fn exchange(
    shared: &Shared,
    stream: &mut Stream,
    commands: &[u8],
    replies: u64,
    trace: &Trace,
) -> Result<Vec<u8>, Failure> {
    let lost = |error: std::io::Error| Failure::new(Outcome::Reset, error.to_string());
    stream.write(commands).await.map_err(lost)?;
    trace.sent(commands.len());
    let (mut received, mut scan) = (Vec::new(), Scan { at: 0, missing: replies });
    loop {
        let read = stream.read(&shared.scratch).await.map_err(lost)?;
        if read == 0 {
            let message = "the connection was closed before the end of the reply";
            return Err(Failure::new(Outcome::Reset, message));
        }
        trace.received(read);
        received.extend_from_slice(&shared.scratch.borrow()[..read]);
        let is_whole =
            scan.is_whole(&received).map_err(|why| Failure::new(Outcome::Protocol, why))?;
        if is_whole && scan.at < received.len() {
            return Err(Failure::new(Outcome::Protocol, "unexpected data after the reply"));
        }
        if is_whole {
            return Ok(received);
        }
        if received.len() > KEPT_BYTES_MAX {
            let message = format!("the reply has more than {KEPT_BYTES_MAX} bytes");
            return Err(Failure::new(Outcome::Protocol, message));
        }
    }
}

/// A command as it is sent.
fn request(words: &[String]) -> Vec<u8> {
    let mut bytes = format!("*{}\r\n", words.len()).into_bytes();
    for word in words {
        bytes.extend_from_slice(format!("${}\r\n{word}\r\n", word.len()).as_bytes());
    }
    bytes
}

/// The shortest limit for idle connections that Redis knows is a second.
const IDLE_MIN: Duration = Duration::from_millis(900);
/// Lists within lists.
const DEPTH_MAX: usize = 32;
/// Longer texts have their length in front.
const LINE_BYTES_MAX: usize = 64 << 10;

/// A value, or the beginning of several.
#[derive(Debug, PartialEq)]
enum Piece<'a> {
    Text(&'a [u8]),
    Error(&'a [u8]),
    Number(i64),
    Null,
    Array(u64),
}

/// The first piece and its length, if all of it is there.
fn piece(bytes: &[u8]) -> Result<Option<(Piece<'_>, usize)>, String> {
    let invalid = || {
        let begin = &bytes[..bytes.len().min(20)];
        format!("`{}` does not begin a Redis reply", begin.escape_ascii())
    };
    if bytes.first().is_some_and(|kind| !b"+-:$*".contains(kind)) {
        return Err(invalid());
    }
    let Some(end) = bytes.iter().take(LINE_BYTES_MAX).position(|&byte| byte == b'\n') else {
        return if bytes.len() < LINE_BYTES_MAX { Ok(None) } else { Err(invalid()) };
    };
    let line = bytes[..end].strip_suffix(b"\r").and_then(<[u8]>::split_first);
    let (kind, text) = line.ok_or_else(invalid)?;
    let number = || str::from_utf8(text).ok().and_then(|text| text.parse::<i64>().ok());
    let length = || number().and_then(|number| u64::try_from(number).ok()).ok_or_else(invalid);
    let end = end + 1;
    let piece = match kind {
        b'+' => Piece::Text(text),
        b'-' => Piece::Error(text),
        b':' => Piece::Number(number().ok_or_else(invalid)?),
        _ if text == b"-1" => Piece::Null,
        b'*' => Piece::Array(length()?),
        _ => {
            let length = usize::try_from(length()?).ok().filter(|length| *length <= KEPT_BYTES_MAX);
            let length =
                length.ok_or_else(|| format!("the reply has more than {KEPT_BYTES_MAX} bytes"))?;
            let Some(text) = bytes.get(end..end + length + 2) else { return Ok(None) };
            let text = text.strip_suffix(b"\r\n").ok_or_else(invalid)?;
            return Ok(Some((Piece::Text(text), end + length + 2)));
        }
    };
    Ok(Some((piece, end)))
}

/// Finds the end of replies, however they are cut.
struct Scan {
    at: usize,
    missing: u64,
}

impl Scan {
    fn is_whole(&mut self, bytes: &[u8]) -> Result<bool, String> {
        while self.missing > 0 {
            let Some((piece, length)) = piece(&bytes[self.at..])? else { return Ok(false) };
            self.at += length;
            self.missing -= 1;
            if let Piece::Array(count) = piece {
                self.missing = self.missing.saturating_add(count);
            }
        }
        Ok(true)
    }
}

/// Takes a whole reply as JSON.
fn value(bytes: &mut &[u8], depth: usize) -> Result<Value, String> {
    if depth > DEPTH_MAX {
        return Err(format!("the reply has more than {DEPTH_MAX} lists within each other"));
    }
    let Some((piece, length)) = piece(bytes)? else { return Ok(Value::Null) };
    *bytes = &bytes[length..];
    Ok(match piece {
        Piece::Text(text) | Piece::Error(text) => String::from_utf8_lossy(text).into(),
        Piece::Number(number) => number.into(),
        Piece::Null => Value::Null,
        Piece::Array(count) => {
            let values = (0..count).map(|_| value(bytes, depth + 1));
            Value::Array(values.collect::<Result<_, _>>()?)
        }
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// What comes of bytes that arrive in two pieces: the reply and what is left, or an error.
    fn read(bytes: &[u8], cut: usize) -> Result<Option<(Value, usize)>, String> {
        let mut scan = Scan { at: 0, missing: 1 };
        if !scan.is_whole(&bytes[..cut])? && !scan.is_whole(bytes)? {
            return Ok(None);
        }
        Ok(Some((value(&mut &bytes[..], 0)?, bytes.len() - scan.at)))
    }

    #[test]
    fn replies_are_the_same_however_they_are_cut() {
        let rows: [(&[u8], Value); 7] = [
            (b"+OK\r\n", json!("OK")),
            (b":-7\r\n", json!(-7)),
            (b"$5\r\na\r\nbc\r\n", json!("a\r\nbc")),
            (b"$-1\r\n", json!(null)),
            (b"*0\r\n", json!([])),
            (b"*3\r\n$1\r\na\r\n*2\r\n:1\r\n*-1\r\n-ERR x\r\n", json!(["a", [1, null], "ERR x"])),
            (b"$0\r\n\r\n", json!("")),
        ];
        for (bytes, wanted) in rows {
            for cut in 0..=bytes.len() {
                assert_eq!(read(bytes, cut), Ok(Some((wanted.clone(), 0))), "cut at {cut}");
            }
            assert_eq!(read(&bytes[..bytes.len() - 1], 0), Ok(None));
        }
    }

    #[test]
    fn what_is_no_reply_is_refused_at_once() {
        let rows: [&[u8]; 6] = [
            b"HTTP/1.1 400",
            b":x\r\n",
            b"*-2\r\n",
            b"$99999999999\r\n",
            b"$1\r\nabc\r\n",
            b"+a\n",
        ];
        for bytes in rows {
            assert!(read(bytes, 0).is_err(), "{}", bytes.escape_ascii());
        }
        assert!(read(&b"*1\r\n".repeat(100_000), 0) == Ok(None));
        let deep = [b"*1\r\n".repeat(100_000), b":1\r\n".to_vec()].concat();
        assert!(read(&deep, 0).is_err());
    }

    proptest! {
        #[test]
        fn no_bytes_make_the_parser_panic(
            bytes in proptest::collection::vec(
                prop_oneof![Just(b'*'), Just(b'$'), Just(b'\r'), Just(b'\n'), b'0'..=b'9', any::<u8>()],
                0..100,
            ),
            cut in 0usize..100,
        ) {
            let cut = cut.min(bytes.len());
            let (whole, cut) = (read(&bytes, 0), read(&bytes, cut));
            prop_assert!(whole == cut || whole.is_err() || cut.is_err());
        }
    }
}
