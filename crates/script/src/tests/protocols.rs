//! The WebSocket and gRPC modules, with simulated responses.

use super::*;

/// The result of a function body, and the steps of other protocols that it asked for.
fn run_with_server(
    code: &str,
    respond: impl Fn(&str) -> CallResponse,
) -> (Result<String, Thrown>, Vec<String>) {
    let program = program(&format!("exports.default = () => {{ {code} }}"), Limits::default());
    let mut vu = vu(&program.unwrap(), 1, &Rc::default());
    vu.call("default", None, true).unwrap();

    let mut reply = Reply::Done;
    let mut asked = Vec::new();
    let mut ended = Vec::new();
    loop {
        reply = match vu.step(reply) {
            Next::Finished(result) => {
                let result = result.map(Option::unwrap_or_default);
                return (result, asked);
            }
            Next::Asks(Ask::Call(call)) => {
                Reply::Call(respond(asked.push_mut(call.keys.to_string())).into())
            }
            Next::Asks(Ask::Start(id, operation)) => {
                let crate::Operation::Call(call) = *operation else { panic!("no HTTP") };
                let reply = Reply::Call(respond(asked.push_mut(call.keys.to_string())).into());
                ended.push(Reply::Ended(id, reply.into()));
                Reply::Done
            }
            Next::Asks(Ask::Wait(_)) => ended.remove(0),
            Next::Asks(_) => Reply::Done,
        };
    }
}

#[test]
fn websockets_know_their_protocol_and_end_as_the_script_says() {
    let server = |_: &str| CallResponse {
        headers: [("upgrade", "websocket"), ("Sec-WebSocket-Protocol", "v1")]
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .into(),
        ..CallResponse::default()
    };
    let standard = "const w = new (require('k6/websockets').WebSocket)('ws://h/', 'v1'); \
        return new Promise((done) => { w.onopen = () => w.close(4000, 'done'); w.onclose = () => done(w.protocol) })";
    let (result, asked) = run_with_server(standard, server);
    assert_eq!(result.unwrap(), "\"v1\"");
    assert!(asked[1].contains(r#""close":true,"code":4000,"reason":"done""#), "{asked:?}");

    let old = "return require('k6/ws').connect('ws://h/', {}, (s) => s.on('open', () => s.close(4002))).headers";
    let (result, asked) = run_with_server(old, server);
    assert_eq!(result.unwrap(), r#"{"Upgrade":"websocket","Sec-Websocket-Protocol":"v1"}"#);
    assert!(asked[1].contains(r#""close":true,"code":4002"#), "{asked:?}");
}

#[test]
fn mistakes_in_grpc_calls_throw_and_refusals_do_not() {
    let server = |keys: &str| CallResponse {
        is_invalid: keys.contains("Nope"),
        error: if ["Say", "dial", "discover", "explain"].iter().any(|key| keys.contains(key)) {
            String::new()
        } else {
            "no such method".to_owned()
        },
        status: Some(if keys.contains("Say") { 0 } else { 12 }),
        body: if keys.contains("explain") {
            Some(br#"{"message":{"name":""},"details":[]}"#.to_vec())
        } else {
            keys.contains("Say").then(|| b"{}".to_vec())
        },
        ..CallResponse::default()
    };
    let call = |call: &str| {
        let client =
            "const c = new (require('k6/net/grpc').Client)(); c.connect('h:1', { reflect: true });";
        run_with_server(
            &format!("{client} const {{ status, message }} = {call}; return [status, message]"),
            server,
        )
        .0
    };

    assert_eq!(call("c.invoke('a.B/Say', {})").unwrap(), "[0,{}]");
    assert_eq!(
        call("c.invoke('a.B/Say', {}, { discardResponseMessage: true })").unwrap(),
        "[0,null]"
    );
    assert_eq!(call("c.invoke('a.B/Later', {})").unwrap(), r#"[12,{"name":""}]"#);
    assert_eq!(call("c.invoke('a.B/Nope', {})").unwrap_err().message, "Error: no such method");
    assert_eq!(
        call("c.invoke('a.B/Say')").unwrap_err().message,
        "Error: a gRPC call needs a message: pass {} for an empty one"
    );
}

#[test]
fn a_refused_websocket_handshake_has_its_body() {
    let server = |_: &str| CallResponse {
        error: "refused".to_owned(),
        status: Some(429),
        body: Some(b"slow down".to_vec()),
        ..CallResponse::default()
    };
    let code = "const { status, body } = require('k6/ws').connect('ws://h/', () => {}); \
        return [status, body]";

    let (result, _) = run_with_server(code, server);

    assert_eq!(result.unwrap(), r#"[429,"slow down"]"#);
}
