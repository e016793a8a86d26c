//! Exchanges generated from a seed: a request, its redirects, and the final response.
//!
//! They avoid cases in which curl 7.88 violates the standards: it ignores the case of cookie names,
//! reads the year `70` as 2070, and keeps the method of `-X` after 301 to 303.

use hyperscale_model::SplitMix;
use hyperscale_protocol::decode::encode;

use super::server::{EARLY, RecordedRequest, Reply, reply};

/// The server has both names.
pub(super) const HOSTS: [&str; 2] = ["www.shop.test", "other.test"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Via {
    Nothing,
    HttpProxy,
    Socks,
}

const WORDS: [&str; 14] = [
    "a",
    "C# basics",
    "CORP\\jo",
    "why?",
    "Köln",
    "登录",
    "a+b",
    "x;y,z",
    "it's",
    "01234",
    "1.10",
    "~*!",
    "\"q\"",
    "a:b@c",
];
const FIELDS: [&str; 6] = ["a&b=c", "100%", "", " x ", "a/b", "line\nbreak"];
const JSON: [&str; 3] = [
    r#"{"id":18446744073709551557,"total":1234567890.123456789,"v":1.10}"#,
    r#"["é\n",{"z":null,"a":[true,-0.5e3]}]"#,
    "{}",
];
const DATES: [&str; 9] = [
    "Thu, 01 Jan 1970 00:00:00 GMT",
    "Thu, 01 Jan 1970 00:00:01 -0000",
    "Thu, 1 Jan 1970 00:00:01 UTC",
    "Thursday, 01-Jan-98 00:00:01 GMT",
    "Sun Nov  6 08:49:37 1994",
    "Wed, 09 Jun 2021 10:18:14 +0000",
    "Fri, 01-Jan-2100 00:00:00 GMT",
    "fri, 1 jan 2100 00:00:00 utc",
    "never",
];
/// A `content-type`, bytes in it, and their text.
pub(super) const TEXTS: [(&str, &[u8], &str); 8] = [
    ("text/plain", b"plain", "plain"),
    ("text/html; charset=utf-8", "Grüße 日本".as_bytes(), "Grüße 日本"),
    ("text/html; charset=ISO-8859-1", b"Gr\xfc\xdfe", "Grüße"),
    ("text/plain;charset=\"windows-1251\"", b"\xcc\xe8\xf0", "Мир"),
    ("text/plain; charset=Shift_JIS", b"\x93\xfa\x96\x7b", "日本"),
    ("text/plain; charset=utf-16", b"\xff\xfea\0\xe9\0", "aé"),
    ("application/json", b"\xef\xbb\xbf{}", "{}"),
    ("text/html", "<meta charset=koi8-r>м".as_bytes(), "<meta charset=koi8-r>м"),
];

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Body {
    Nothing,
    Text(&'static str),
    Json(&'static str),
    Form(Vec<(&'static str, &'static str)>),
    Bytes(Vec<u8>),
    /// Larger than the buffers of a socket. The server responds without reading it.
    Large,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Framing {
    Length,
    Chunks,
    UntilClosed,
    AfterHints,
    Folded,
    /// The server closes the connection without announcing it.
    ThenClosed,
    CutOff,
    NoResponse,
}

#[derive(Debug, Clone)]
struct Redirect {
    status: u16,
    /// `None` for a relative location.
    host: Option<&'static str>,
    rest: &'static [u8],
}

#[derive(Debug, Clone)]
pub(super) struct Case {
    pub(super) number: u64,
    pub(super) method: &'static str,
    /// A segment of the path, which a step takes from a variable.
    pub(super) word: &'static str,
    pub(super) query: Vec<(&'static str, &'static str)>,
    pub(super) headers: Vec<(&'static str, &'static str)>,
    pub(super) password: Option<&'static str>,
    pub(super) body: Body,
    redirects: Vec<Redirect>,
    /// The `set-cookie` values of each response, in Latin-1.
    cookies: Vec<Vec<String>>,
    status: u16,
    pub(super) text: usize,
    coding: &'static str,
    framing: Framing,
}

fn one<T: Clone>(random: &mut SplitMix, all: &[T]) -> T {
    all[usize::try_from(random.below(all.len() as u64)).unwrap()].clone()
}

fn some<T>(random: &mut SplitMix, most: u64, mut make: impl FnMut(&mut SplitMix) -> T) -> Vec<T> {
    (0..random.below(most + 1)).map(|_| make(random)).collect()
}

/// Values of one name follow each other, as a test file lists them.
fn named(
    random: &mut SplitMix,
    names: &[&'static str],
    values: &[&'static str],
) -> Vec<(&'static str, &'static str)> {
    let mut pairs = some(random, 3, |random| (one(random, names), one(random, values)));
    pairs.sort_by_key(|(name, _)| *name);
    pairs
}

fn cookie(random: &mut SplitMix, number: u64) -> String {
    let name = one(random, &["sid", "b", "long"]);
    let mut cookie = format!("{name}={}", one(random, &["1", "two", "a=b", "", "x%20y", "Kö"]));
    // curl treats cookies with and without a domain as the same if their paths are equal.
    let paths = ["; Path=/", "; path=/cN", "; Path=/cN/h0", "; Path=/cN/h", "", "; Path=/else"];
    let domains = ["; Domain=shop.test", "; domain=.SHOP.test", "; Domain=elsewhere.test"];
    cookie += &one(random, &paths).replace('N', &number.to_string());
    if name == "b" {
        cookie += one(random, &domains);
    }
    match random.below(6) {
        0 | 1 => cookie += &format!("; Expires={}", one(random, &DATES)),
        2 => cookie += one(random, &["; Max-Age=0", "; max-age=3600", "; Max-Age=-1"]),
        3 => cookie += &format!("; Max-Age=3600; Expires={}", DATES[0]),
        // Without TLS, such a cookie replaces one of its name in RFC 6265 and in Go, but not in
        // curl.
        4 if name == "long" => cookie = format!("safe-{cookie}; Secure"),
        _ => cookie += one(random, &["", "; HttpOnly", "; SameSite=Lax"]),
    }
    cookie
}

impl Case {
    pub(super) fn new(seed: u64, number: u64) -> Self {
        let random = &mut SplitMix::new(SplitMix::new(seed).next_u64() ^ number);
        let values = [&WORDS[..], &FIELDS[..]].concat();
        let method = one(random, &["GET", "GET", "POST", "POST", "PUT", "DELETE", "PATCH"]);
        let body = match if method == "GET" { 0 } else { random.below(31) } {
            0..5 => Body::Nothing,
            5..11 => Body::Text(one(random, &WORDS)),
            11..17 => Body::Json(one(random, &JSON)),
            17..24 => {
                Body::Form([vec![("a", "1")], named(random, &["id", "q r"], &values)].concat())
            }
            24..30 => Body::Bytes(
                (0..=random.below(9)).map(|_| random.next_u64().to_le_bytes()[0]).collect(),
            ),
            _ => Body::Large,
        };
        let statuses = if ["GET", "POST"].contains(&method) {
            &[301, 302, 303, 307, 308][..]
        } else {
            &[307, 308]
        };
        let redirects = some(random, if body == Body::Large { 0 } else { 3 }, |random| Redirect {
            status: one(random, statuses),
            host: one(random, &[None, None, Some(HOSTS[0]), Some(HOSTS[1])]),
            rest: one(
                random,
                &[
                    &b"x"[..],
                    b"x?a=1&b=%20",
                    b"x#top",
                    b"y/../x",
                    b"K\xf6ln",
                    "Köln".as_bytes(),
                    b"a%2Fb",
                ],
            ),
        });
        // curl sends a password again when redirects return to its host; browsers and Go do not.
        let mut hosts = redirects.iter().filter_map(|redirect| redirect.host);
        let returns = hosts.any(|host| host == HOSTS[1]) && hosts.any(|host| host == HOSTS[0]);
        let cookies = (0..=redirects.len())
            .map(|_| some(random, 3, |random| cookie(random, number)))
            .collect();
        use Framing::{
            AfterHints, Chunks, CutOff, Folded, Length, NoResponse, ThenClosed, UntilClosed,
        };
        let framings = [
            Length,
            Length,
            Length,
            Chunks,
            Chunks,
            UntilClosed,
            AfterHints,
            Folded,
            ThenClosed,
            CutOff,
            NoResponse,
        ];
        Self {
            number,
            method,
            word: one(random, &WORDS),
            query: named(random, &["id", "q r", "é"], &values),
            headers: named(random, &["x-a", "x-b"], &WORDS),
            password: (random.chance(0.2) && !returns)
                .then(|| one(random, &["s3cret", "a:b c", "pä"])),
            status: if body == Body::Large { 413 } else { one(random, &[200, 200, 201, 404, 500]) },
            framing: if body == Body::Large { UntilClosed } else { one(random, &framings) },
            body,
            redirects,
            cookies,
            text: usize::try_from(random.below(TEXTS.len() as u64)).unwrap(),
            coding: one(random, &["", "", "gzip", "deflate", "br", "zstd"]),
        }
    }

    /// The path before and after its word.
    pub(super) fn path(&self) -> (String, &'static str) {
        (format!("/c{}/h0/", self.number), if self.body == Body::Large { EARLY } else { "/end" })
    }

    pub(super) fn must_fail(&self) -> bool {
        matches!(self.framing, Framing::CutOff | Framing::NoResponse)
    }

    fn response(&self, hop: usize, port: u16) -> Reply {
        let mut head = Vec::new();
        for cookie in &self.cookies[hop] {
            let line = format!("Set-Cookie: {cookie}\r\n");
            head.extend(line.chars().map(|c| u8::try_from(c).unwrap()));
        }
        if let Some(Redirect { status, host, rest }) = self.redirects.get(hop) {
            let origin = host.map(|host| format!("http://{host}:{port}")).unwrap_or_default();
            let location = format!("Location: {origin}/c{}/h{}/", self.number, hop + 1);
            return reply(*status, &[&head, location.as_bytes(), rest, b"\r\n"].concat(), b"moved");
        }
        let (kind, plain, _) = TEXTS[self.text];
        head.extend(format!("Content-Type: {kind}\r\nX-Told: a\r\nx-told: b\r\n").bytes());
        let body = match self.coding {
            "" => plain.to_vec(),
            coding => {
                head.extend(format!("Content-Encoding: {coding}\r\n").bytes());
                encode(coding, plain).unwrap()
            }
        };
        let (whole, _) = reply(self.status, &head, &body);
        let line = format!("HTTP/1.1 {} X\r\n", self.status).into_bytes();
        match self.framing {
            Framing::Length => (whole, false),
            // Only if a GET follows: a POST that races with the close could not be retried.
            Framing::ThenClosed => {
                (whole, self.redirects.iter().all(|it| it.host != Some(HOSTS[1])))
            }
            Framing::CutOff => (whole[..whole.len() - 1].to_vec(), true),
            Framing::NoResponse => (Vec::new(), true),
            Framing::Folded => {
                reply(self.status, &[&head[..], b"X-Long: a\r\n\tb\r\n"].concat(), &body)
            }
            Framing::AfterHints => {
                ([b"HTTP/1.1 103 X\r\nLink: </a>\r\n\r\n", &whole[..]].concat(), false)
            }
            Framing::UntilClosed => {
                ([&line[..], &head, b"Connection: close\r\n\r\n", &body].concat(), true)
            }
            Framing::Chunks => {
                let chunk = |part: &[u8]| {
                    [format!("{:X};x=1\r\n", part.len()).as_bytes(), part, b"\r\n"].concat()
                };
                let chunks: Vec<u8> = body.chunks(11).flat_map(chunk).collect();
                let parts = [
                    &line[..],
                    &head,
                    b"Transfer-Encoding: chunked\r\n\r\n",
                    &chunks,
                    b"0\r\nX-End: 1\r\n\r\n",
                ];
                (parts.concat(), false)
            }
        }
    }
}

/// Responds to `/cNUMBER/hHOP/…` as its case specifies, and otherwise with an empty 200.
pub(super) fn responder(cases: Vec<Case>) -> impl Fn(&RecordedRequest, u16) -> Reply {
    move |request, port| {
        let response = || {
            let (number, rest) = request.target.split_once("/c")?.1.split_once("/h")?;
            let case = cases.iter().find(|case| case.number.to_string() == number)?;
            let (hop, rest) = rest.split_once('/')?;
            (rest != "after").then(|| case.response(hop.parse().unwrap(), port))
        };
        response().unwrap_or_else(|| reply(200, b"", b""))
    }
}
