use std::cell::RefCell;
use std::rc::Rc;
use std::task::{Context, Waker};
use std::time::Duration;

use hyperscale_net::{FailureKind, Stream as Transport};
use hyperscale_protocol::{Keep, KeptResponse};
use proptest::prelude::*;

use super::end_reason::{EndReason, NO_ERROR};
use super::exchange::{Exchange, QueueSlot};
use super::frames::*;
use super::hpack::{Decoder, Encoder};
use super::state::State;
use super::*;

fn request(index: Option<usize>, body: &[u8]) -> Request {
    let field = |name: &str, value: &str| (name.as_bytes().to_vec(), value.as_bytes().to_vec());
    let fields = vec![field(":method", "GET"), field(":path", "/"), field("x-own", "1")];
    Request { index, fields, body: body.into(), is_open: false }
}

fn frame(kind: u8, flags: u8, id: u32, payload: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    put_frame_header(&mut out, kind, flags, id, payload.len());
    out.extend_from_slice(payload);
    out
}

fn begun(body: &[u8]) -> (State, u32) {
    let mut state = State::new(StreamLimit::default());
    let id = state.send(&request(None, body), Keep::All(100), KeptResponse::default()).id;
    (state, id)
}

#[test]
fn a_constant_request_is_encoded_once() {
    let mut state = State::new(StreamLimit::default());
    let lengths: Vec<usize> = (0..4)
        .map(|_| {
            state.send(&request(Some(0), b""), Keep::Nothing, KeptResponse::default()).header_bytes
        })
        .collect();

    assert!(lengths[0] > lengths[1], "the first one fills the table: {lengths:?}");
    assert_eq!(lengths[1..], [lengths[1]; 3]);
    assert_eq!(state.cached_blocks[0].table_version, state.encoder.table_version());
}

#[test]
fn a_body_goes_out_as_far_as_the_windows_allow() {
    let (mut state, id) = begun(&[7; 100_000]);
    assert_eq!((state.send_window, state.streams[&id].send_window), (0, 0), "65,535 bytes are out");

    state.receive(&frame(WINDOW_UPDATE, 0, 0, &100_000u32.to_be_bytes())).unwrap();
    assert!(state.streams[&id].body.is_some(), "the stream has a window of its own");
    state.receive(&frame(WINDOW_UPDATE, 0, id, &34_465u32.to_be_bytes())).unwrap();

    assert!(state.streams[&id].body.is_none());
}

#[test]
fn a_body_that_finds_the_window_closed_is_sent_only_when_it_opens() {
    let (mut state, first) = begun(&[7; 65_535]);
    let second = state.send(&request(None, b"late"), Keep::Nothing, KeptResponse::default()).id;

    state.receive(&frame(WINDOW_UPDATE, 0, 0, &100u32.to_be_bytes())).unwrap();

    assert!(state.streams[&first].sent_at.is_none());
    assert!(state.streams[&second].sent_at.is_some());
}

#[test]
fn requests_that_the_server_has_not_seen_may_go_out_again() {
    let (mut state, first) = begun(b"");
    let second = state.send(&request(None, b""), Keep::Nothing, KeptResponse::default()).id;
    let last = [first.to_be_bytes(), [0; 4]].concat();

    state.receive(&frame(GOAWAY, 0, 0, &last)).unwrap();

    assert!(state.streams[&first].result.is_none(), "it will still be answered");
    let why = state.streams[&second].result.clone().unwrap().unwrap_err();
    assert!(why.failure().kind == FailureKind::Unprocessed);
    assert!(state.end_reason.is_some(), "no other request begins");
}

#[tokio::test(flavor = "local")]
async fn the_end_of_an_upload_to_a_slow_server_does_not_stay_in_the_tls_buffer() {
    use hyperscale_net::{Dialer, Origin};
    use hyperscale_plan::{NetSettings, Secrets};
    use tokio::io::AsyncReadExt as _;

    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(4_096).unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let listener = socket.listen(1).unwrap();
    let port = listener.local_addr().unwrap().port();
    let (acceptor, _) = hyperscale_demo_server::acceptor(vec!["localhost".to_owned()]).unwrap();
    let mut settings = NetSettings::default();
    settings.tls.insecure = true;
    let dialer = Dialer::new(String::new(), &settings, &Secrets::default(), &Rc::default());
    let origin = Origin { is_tls: true, host: "127.0.0.1".to_owned(), port };
    let accepted = async { acceptor.accept(listener.accept().await.unwrap().0).await.unwrap() };
    let (dialed, mut server) = tokio::join!(dialer.dial(&origin, &[]), accepted);
    let (transport, _) = dialed.unwrap();
    let Transport::Tls(tls) = &transport else { panic!("no TLS") };
    rustix::net::sockopt::set_socket_send_buffer_size(tls.socket().as_ref(), 4_096).unwrap();
    let connection = Connection::new(
        transport,
        &Rc::new(RefCell::new(vec![0; 1_024].into())),
        &StreamLimit::default(),
        crate::http::lifetime::Lifetime::unlimited(),
    );

    let upload = request(None, &[7; 60_000]);
    connection.state.borrow_mut().send(&upload, Keep::Nothing, KeptResponse::default());

    let mut all = vec![0; connection.state.borrow().out.len()];
    let read = tokio::time::timeout(Duration::from_secs(20), server.read_exact(&mut all)).await;
    read.expect("the upload has stalled").unwrap();
}

#[test]
fn trailers_never_change_a_status() {
    const OK: &[u8] = b"\x88";
    const FAILED: &[u8] = b"\x8e\x00\x0aset-cookie\x03a=b";
    for trailers in [&b""[..], OK] {
        let mut state = State::new(StreamLimit::default());
        let mut send =
            || state.send(&request(None, b""), Keep::Nothing, KeptResponse::default()).id;
        let (first, second) = (send(), send());

        state.receive(&frame(HEADERS, END_HEADERS | END_STREAM, first, OK)).unwrap();
        state.receive(&frame(HEADERS, END_HEADERS, second, FAILED)).unwrap();
        state.receive(&frame(HEADERS, END_HEADERS | END_STREAM, second, trailers)).unwrap();

        assert_eq!(state.streams[&second].result, Some(Ok(())));
        assert_eq!(state.streams[&second].reply.response.status, 500);
    }
}

#[test]
fn an_early_response_resets_the_stream_and_ends_its_upload() {
    let (mut state, id) = begun(&[7; 100_000]);
    state.out.clear();

    state.receive(&frame(HEADERS, END_HEADERS | END_STREAM, id, b"\x8c")).unwrap();
    state.receive(&frame(WINDOW_UPDATE, 0, 0, &100_000u32.to_be_bytes())).unwrap();
    state.receive(&frame(WINDOW_UPDATE, 0, id, &100_000u32.to_be_bytes())).unwrap();

    assert_eq!(state.out, frame(RST_STREAM, 0, id, &NO_ERROR.to_be_bytes()));
    assert_eq!(
        (&state.streams[&id].result, state.streams[&id].abandoned_bytes),
        (&Some(Ok(())), 34_465)
    );
}

#[test]
fn requests_get_streams_in_their_order_and_one_that_gives_up_holds_up_none() {
    let limit = StreamLimit::default();
    State::new(limit.clone()).receive(&frame(SETTINGS, 0, 0, &[0, 3, 0, 0, 0, 1])).unwrap();
    let state = RefCell::new(State::new(limit));
    let id =
        state.borrow_mut().send(&request(None, b""), Keep::Nothing, KeptResponse::default()).id;
    let cx = Context::from_waker(Waker::noop());
    let [mut first, mut second, mut newcomer] = [(); 3].map(|()| QueueSlot::new(&state));
    assert!(first.poll(&cx).is_pending() && second.poll(&cx).is_pending());

    drop(Exchange { state: &state, id });

    assert!(newcomer.poll(&cx).is_pending() && second.poll(&cx).is_pending());
    drop(first);
    assert!(newcomer.poll(&cx).is_pending() && second.poll(&cx).is_ready());
}

#[test]
fn a_server_that_floods_is_cut_off() {
    let (mut state, _) = begun(b"");
    let pings = frame(PING, 0, 0, &[0; 8]).repeat(1_000);
    let end = (0..1_000).find_map(|_| state.receive(&pings).err());
    assert_eq!(end, Some(EndReason::ProtocolError("the server sends without reading")));

    let (mut state, id) = begun(b"");
    state.receive(&frame(HEADERS, 0, id, b"")).unwrap();
    let empty = frame(CONTINUATION, 0, id, b"");
    let end = (0..1_000).find_map(|_| state.receive(&empty).err());
    assert_eq!(end, Some(EndReason::ProtocolError("the headers are too large")));
}

proptest! {
    #[test]
    fn pro_02_no_bytes_of_a_server_make_a_connection_panic(
        frames in proptest::collection::vec(
            (0u8..11, any::<u8>(), 0u32..6, proptest::collection::vec(any::<u8>(), 0..40)), 0..12,
        ),
        cut in 1usize..200,
    ) {
        let (mut state, _) = begun(b"body");
        let bytes: Vec<u8> =
            frames.iter().flat_map(|(kind, flags, id, payload)| frame(*kind, *flags, *id, payload)).collect();
        let _end = bytes.chunks(cut).try_for_each(|piece| state.receive(piece));
    }

    #[test]
    fn what_is_encoded_is_decoded(
        fields in proptest::collection::vec(("[a-z-]{1,12}", "[ -~]{0,40}"), 0..12), rounds in 1usize..4,
    ) {
        let (mut encoder, mut decoder) = (Encoder::new(), Decoder::new());
        for _ in 0..rounds {
            let mut block = Vec::new();
            encoder.encode(fields.iter().map(|(n, v)| (n.as_bytes(), v.as_bytes())), &mut block);
            let mut seen = Vec::new();
            let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
            decoder.decode(&block, |name, value| seen.push((text(name), text(value)))).unwrap();
            prop_assert_eq!(&seen, &fields);
        }
    }
}
