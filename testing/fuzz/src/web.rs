//! HTTP/1.1, HTTP/2, and WebSocket.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyperscale_plan::Call;
use hyperscale_plan::expr::Template;
use hyperscale_protocol::decode::encode;
use hyperscale_protocol::sse::EventLimit;
use hyperscale_protocol_http::Auth;
use hyperscale_protocol_http::HttpCall;
use hyperscale_protocol_http::HttpSettings;
use hyperscale_protocol_http::HttpVersion;
use serde_json::json;
use sha1::Digest as _;
use sha1::Sha1;

use crate::Target;
use crate::conversation::RANDOM_SEED;
use crate::conversation::choose;
use crate::conversation::chosen;
use crate::conversation::converse;
use crate::conversation::converse_with;
use crate::conversation::join;
use crate::conversation::split;
use crate::conversation::step;

#[derive(Clone, Copy)]
enum Request {
    Plain,
    Events,
    Digest,
}

/// Two requests, so that the second meets the connection and the cookies that the first has left.
fn fetch(version: HttpVersion, input: &[u8]) -> bool {
    let (request, pieces) = choose(&[Request::Plain, Request::Events, Request::Digest], input);
    let plain = HttpCall {
        method: "GET".to_owned(),
        url: Template::literal("http://a.test/b/c"),
        redirects: 3,
        ..HttpCall::default()
    };
    let mut first = plain.clone();
    match request {
        Request::Plain => {}
        Request::Events => first.events = Some(EventLimit::default()),
        Request::Digest => {
            let [user, password] = ["ann", "secret"].map(Template::literal);
            first.auth = Some(Auth::Digest { user, password });
        }
    }
    let settings = HttpSettings { version, ..HttpSettings::default() };
    converse_with(&settings, &[first.to_call(), plain.to_call()], &pieces)
}

pub(crate) const HTTP1: Target = Target {
    name: "http1",
    run: |input| fetch(HttpVersion::V1, input),
    seeds: || {
        let last = "HTTP/1.0 200 OK\r\n\r\nuntil the end";
        let chunked = [
            "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200 OK\r\ncontent-type: text/html; charset=latin1\r\n",
            "transfer-encoding: chunked\r\n\r\n9;a=b\r\n<p>a&lt;b\r\n",
            "0\r\ntrailer: 1\r\n\r\n",
            last,
        ];
        let redirect = "HTTP/1.1 302 Found\r\nlocation: http://b.a.test/d?e\r\ncontent-length: 0\r\n\
            set-cookie: a=b; Domain=a.test; Path=/; Max-Age=60; Expires=Wed, 21 Oct 2099 07:28:00 GMT\r\n\r\n";
        let empty = "HTTP/1.1 204 No Content\r\nconnection: close\r\n\r\n";
        let events = "HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\n\r\n\
            : hello\nevent: a\nid: 1\ndata: {\"a\":1}\r\ndata: b\n\n";
        let digest = "HTTP/1.1 401 No\r\ncontent-length: 0\r\nwww-authenticate: Digest realm=\"a\\\"b\", \
            nonce=\"n\", qop=\"auth,auth-int\", algorithm=SHA-256, opaque=o\r\n\r\n";
        let mut seeds = vec![
            chosen(0, &chunked),
            chosen(0, &[redirect, empty, last]),
            chosen(1, &[events, "", last]),
            chosen(2, &[digest, empty, last]),
        ];
        for coding in ["gzip", "deflate", "br", "zstd"] {
            let body = encode(coding, b"hello hello hello hello").unwrap();
            let head = format!(
                "HTTP/1.1 200 OK\r\ncontent-encoding: {coding}\r\ncontent-length: {}\r\n\r\n",
                body.len()
            );
            seeds.push(chosen(0, &[head.as_bytes(), &body, last.as_bytes()]));
        }
        seeds
    },
};

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

pub(crate) const HTTP2: Target = Target {
    name: "http2",
    run: |input| fetch(HttpVersion::V2, input),
    seeds: || {
        // Table size, streams, window, and frame size; then the acknowledgement.
        let values = b"\0\x01\0\0\x10\0\0\x03\0\0\0\x64\0\x04\0\0\xff\xff\0\x05\0\0\x40\0";
        let settings = [frame(4, 0, 0, values), frame(4, 1, 0, b"")].concat();
        // Status 200, and two headers for the dynamic table. One has "aa" in Huffman code.
        let head = b"\x3f\xe1\x1f\x88\x40\x01x\x82\x18\xff\x77\x03a=b";
        let plain = [
            settings.clone(),
            [frame(1, 0, 1, &head[..6]), frame(9, 4, 1, &head[6..])].concat(),
            [frame(0, 8, 1, b"\x02body\0\0"), frame(6, 0, 0, &[7; 8])].concat(),
            [frame(8, 0, 0, &[0, 0, 1, 0]), frame(1, 5, 1, b"\0\x01t\x01v")].concat(),
            [frame(1, 0x25, 3, b"\0\0\0\0\x10\x88\xbe\xbf"), frame(7, 0, 0, b"\0\0\0\x03\0\0\0\0")]
                .concat(),
        ];
        let events = [
            settings,
            frame(1, 4, 1, b"\x88\x5f\x11text/event-stream"),
            [frame(0, 1, 1, b"data: a\n\n"), frame(3, 0, 1, &[0; 4])].concat(),
            frame(1, 5, 3, b"\x88"),
        ];
        vec![chosen(0, &plain), chosen(1, &events)]
    },
};

fn websocket_steps() -> [Call; 3] {
    [
        json!({ "connect": "ws://a.test/", "compression": true, "subprotocols": ["chat"] }),
        json!({ "send": "hello", "expect": "end" }),
        json!({ "close": true }),
    ]
    .map(|keys| step("websocket", &keys))
}

pub(crate) const WEBSOCKET: Target = Target {
    name: "websocket",
    run: |input| converse(&websocket_steps(), &split(input)),
    seeds: || {
        let key = STANDARD.encode(fastrand::Rng::with_seed(RANDOM_SEED).u128(..).to_ne_bytes());
        let accept = STANDARD.encode(Sha1::digest(key + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"));
        let head = format!(
            "HTTP/1.1 101 OK\r\nupgrade: websocket\r\nconnection: upgrade\r\n\
             sec-websocket-accept: {accept}\r\nsec-websocket-protocol: chat\r\n\
             sec-websocket-extensions: permessage-deflate; server_no_context_takeover\r\n\r\n"
        );
        let messages: [&[u8]; 3] = [
            b"\x01\x02e\xc3\x89\x01p\x80\x04\xa9end",
            &[b"\x82\x7e\0\x7e", &[7; 126][..], b"\x8a\0\x81\x03end"].concat(),
            b"\xc1\x09\0\x03\0\xfc\xffend\0", // A stored block of deflate.
        ];
        messages.map(|message| join(&[head.as_bytes(), message, b"\x88\x05\x03\xe8bye"])).into()
    },
};

/// The events of a model's reply, one in each line.
pub(crate) const LLM: Target = Target {
    name: "llm",
    run: |input| {
        let events =
            input.split(|byte| *byte == b'\n').flat_map(|line| [b"data: ", line, b"\n\n"].concat());
        let events: Vec<u8> = events.collect();
        let head = format!(
            "HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\ncontent-length: {}\r\n\r\n",
            events.len()
        );
        let keys = json!({ "url": "http://b/v1", "model": "m", "prompt": "a", "usage": false });
        converse(&[step("llm", &keys)], &[head.as_bytes(), &events])
    },
    seeds: || {
        crate::texts(&[
            r#"{"choices":[{"delta":{"content":"a","tool_calls":[{"index":0,"function":{"name":"f","arguments":"1"}}]}}]}
{"choices":[{"finish_reason":"stop"}],"usage":{"completion_tokens":9,"completion_tokens_details":{"reasoning_tokens":2}}}"#,
            r#"{"type":"content_block_delta","index":0,"delta":{"type":"text_delta","text":"a"}}
{"type":"message_delta","delta":{"stop_reason":"end_turn"},"usage":{"output_tokens":3}}
{"type":"message_stop"}"#,
            r#"{"type":"response.output_text.delta","delta":"a"}
{"type":"response.completed","response":{"status":"completed","usage":{"input_tokens":1,"output_tokens":2}}}"#,
        ])
    },
};
