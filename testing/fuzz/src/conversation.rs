//! Runs a protocol's real client against a server that sends the fuzzer's bytes.
//!
//! An input is a list of pieces with [`CUT`] between them. The server sends the next piece when the
//! client is idle, and closes the connection for an empty one. Client and server take turns on one
//! thread, so nothing waits for time.
//!
//! The server is also the client's SOCKS proxy. Whatever host a redirect or a broker names, the
//! client looks up no name and connects only to this server.

use std::io::ErrorKind;
use std::io::Read as _;
use std::io::Write as _;
use std::net::TcpListener;
use std::net::TcpStream;
use std::rc::Rc;

use hyperscale_model::Outcome;
use hyperscale_net::Dialer;
use hyperscale_net::SCRATCH_BYTES;
use hyperscale_plan::Call;
use hyperscale_plan::JsonTemplate;
use hyperscale_plan::NetSettings;
use hyperscale_plan::ProtocolSettings;
use hyperscale_plan::Proxy;
use hyperscale_plan::ProxyKind;
use hyperscale_plan::Secrets;
use hyperscale_protocol::Answer;
use hyperscale_protocol::Files;
use hyperscale_protocol::KEPT_BYTES_MAX;
use hyperscale_protocol::Keep;
use hyperscale_protocol::KeptResponse;
use hyperscale_protocol::Shared;
use hyperscale_protocol::Trace;
use hyperscale_protocol::page_text;
use hyperscale_protocol::whole_body;
use hyperscale_protocol_http::HttpSettings;
use hyperscale_protocol_http::PlannedCall;
use hyperscale_protocol_http::Protocols;
use hyperscale_protocol_http::Sessions;
use serde_json::Value;
use tokio::runtime::Builder;
use tokio::runtime::Runtime;
use tokio::task::LocalSet;
use tokio::task::spawn_local;
use tokio::task::yield_now;

const CUT: &[u8] = b"\xf5CUT";
/// Turns of the runtime without traffic, after which the client is idle.
const IDLE_TURNS: u32 = 4;
/// No authentication, and a connection from 0.0.0.0:0 (RFC 1928).
const SOCKS_REPLIES: &[u8] = &[5, 0, 5, 0, 0, 1, 0, 0, 0, 0, 0, 0];
/// The seed of the client's random numbers.
pub(crate) const RANDOM_SEED: u64 = 1;

struct Stage {
    runtime: Runtime,
    listener: TcpListener,
    shared: Shared,
}

thread_local! {
    static STAGE: Stage = Stage::new();
}

impl Stage {
    fn new() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let proxy = Proxy {
            host: "127.0.0.1".to_owned(),
            port: listener.local_addr().unwrap().port(),
            kind: ProxyKind::Socks5,
            credentials_secret: None,
        };
        let mut settings = NetSettings { proxy: Some(proxy), ..NetSettings::default() };
        settings.tls.insecure = true; // Reading the system's certificates is slow.
        let dialer = Dialer::new("fuzz".to_owned(), &settings, &Secrets::default(), &Rc::default());
        let scratch = Rc::new(vec![0; SCRATCH_BYTES].into_boxed_slice().into());
        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        let shared = Shared { dialer: Rc::new(dialer), scratch, run: 0, late: Default::default() };
        Self { runtime, listener, shared }
    }

    /// Accepts connections and discards requests until the client is idle. The one used last comes
    /// last.
    async fn await_idle(&self, open: &mut Vec<TcpStream>) {
        let mut idle_turns = 0;
        while idle_turns < IDLE_TURNS {
            yield_now().await;
            idle_turns += 1;
            match self.listener.accept() {
                Ok((stream, _)) => {
                    stream.set_nonblocking(true).unwrap();
                    stream.set_nodelay(true).unwrap();
                    open.push(stream);
                    send(open, SOCKS_REPLIES);
                    idle_turns = 0;
                }
                Err(error) => assert_eq!(error.kind(), ErrorKind::WouldBlock),
            }
            let mut active = Vec::new();
            for mut stream in std::mem::take(open) {
                match stream.read(&mut [0; 4096]) {
                    Ok(1..) => active.push(stream),
                    Err(error) if error.kind() == ErrorKind::WouldBlock => open.push(stream),
                    Ok(0) | Err(_) => {} // The client has closed it.
                }
            }
            if !active.is_empty() {
                idle_turns = 0;
            }
            open.append(&mut active);
        }
    }
}

/// Sends over the last connection, and closes it if `piece` is empty or the client has closed it.
fn send(open: &mut Vec<TcpStream>, piece: &[u8]) {
    open.pop_if(|stream| piece.is_empty() || stream.write_all(piece).is_err());
}

pub(crate) fn join<Piece: AsRef<[u8]>>(pieces: &[Piece]) -> Vec<u8> {
    pieces.iter().map(AsRef::as_ref).collect::<Vec<_>>().join(CUT)
}

pub(crate) fn split(mut input: &[u8]) -> Vec<&[u8]> {
    let mut pieces = Vec::new();
    while let Some(at) = memchr::memmem::find(input, CUT) {
        pieces.push(&input[..at]);
        input = &input[at + CUT.len()..];
    }
    pieces.push(input);
    pieces
}

/// The first byte of an input selects one of several setups; the pieces follow.
pub(crate) fn choose<'a, T: Copy>(setups: &[T], input: &'a [u8]) -> (T, Vec<&'a [u8]>) {
    let (first, rest) = input.split_first().unwrap_or((&0, &[]));
    (setups[usize::from(*first) % setups.len()], split(rest))
}

/// The input for which [`choose`] returns this setup and these pieces.
pub(crate) fn chosen<Piece: AsRef<[u8]>>(setup: u8, pieces: &[Piece]) -> Vec<u8> {
    [vec![setup], join(pieces)].concat()
}

pub(crate) fn step(protocol: &str, keys: &Value) -> Call {
    let keys = JsonTemplate::Constant(keys.to_string());
    Call { protocol: protocol.to_owned(), keys, files: Vec::new() }
}

/// Runs the steps of one VU. Returns whether all succeeded.
pub(crate) fn converse(steps: &[Call], pieces: &[&[u8]]) -> bool {
    converse_with(&HttpSettings::default(), steps, pieces)
}

pub(crate) fn converse_with(http: &HttpSettings, steps: &[Call], pieces: &[&[u8]]) -> bool {
    STAGE.with(|stage| {
        let mut settings = ProtocolSettings::default();
        http.write(&mut settings);
        let protocols = Protocols::new(stage.shared.clone(), &settings, &Secrets::default());
        fastrand::seed(RANDOM_SEED);
        LocalSet::new().block_on(&stage.runtime, async {
            let client = spawn_local(run_steps(protocols.unwrap(), steps.to_vec()));
            let mut open = Vec::new();
            for piece in pieces.iter().chain([&&[][..]]) {
                stage.await_idle(&mut open).await;
                if client.is_finished() {
                    break;
                }
                send(&mut open, piece);
            }
            stage.await_idle(&mut open).await;
            client.is_finished() && client.await.unwrap()
        })
    })
}

async fn run_steps(protocols: Protocols, steps: Vec<Call>) -> bool {
    let (files, mut sessions, mut is_ok) = (Files::new(), Sessions::default(), true);
    for step in steps {
        let Ok(planned) =
            PlannedCall::new(&step, protocols.context(hyperscale_protocols::ALL, &files, &[]))
        else {
            return false;
        };
        let PlannedCall::Constant(ready) = planned else { panic!("a step has placeholders") };
        let (trace, mut kept) = (Trace::default(), KeptResponse::default());
        let mut answer = Answer::new(&trace, Keep::All(KEPT_BYTES_MAX), &mut kept, None);
        let result = ready.call(&protocols, &mut sessions, &mut answer).await;
        is_ok &= matches!(result, Ok(Outcome::Ok)) && whole_body(&kept).is_ok();
        std::hint::black_box(page_text(&kept, &Secrets::default(), 200));
    }
    is_ok
}
