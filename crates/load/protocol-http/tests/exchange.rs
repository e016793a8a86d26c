//! Exchanges with a real server on the loopback.

#![expect(clippy::unwrap_used, reason = "a test may fail")]

use std::cell::RefCell;
use std::io::Write as _;
use std::rc::Rc;
use std::time::Duration;

use hyperscale_mock_server::{Request, SingleConnection};
use hyperscale_model::Outcome;
use hyperscale_net::{Failure, Origin, SCRATCH_BYTES, Stream};
use hyperscale_protocol::{Answer, Keep, KeptResponse, Trace};
use hyperscale_protocol_http::Connection;
use tokio::net::TcpListener;

const REQUEST: &[u8] = b"GET / HTTP/1.1\r\nhost: test\r\n\r\n";
const TIMEOUTS: (Duration, Duration) = (Duration::from_secs(5), Duration::from_secs(5));
/// Gives the client time to read each piece of a response separately.
const PIECE_GAP: Duration = Duration::from_millis(10);

/// Responds to each request with the next of `responses`, in the given pieces, then closes.
fn server(responses: Vec<Vec<&'static [u8]>>) -> SingleConnection<()> {
    SingleConnection::start(|mut stream| {
        for pieces in responses {
            Request::read_head(&mut stream)?.unwrap();
            for piece in pieces {
                std::thread::park_timeout(PIECE_GAP);
                stream.write_all(piece)?;
            }
        }
        Ok(())
    })
}

async fn exchanges(responses: Vec<Vec<&'static [u8]>>, count: usize) -> Vec<Result<u16, Failure>> {
    let server = server(responses);
    let address = server.address();
    let origin =
        Rc::new(Origin { is_tls: false, host: "127.0.0.1".to_owned(), port: address.port() });
    let scratch = RefCell::new(vec![0; SCRATCH_BYTES].into_boxed_slice());
    let opened = Stream::open(&origin, address, None, TIMEOUTS).await;
    let (stream, _) = opened.unwrap();
    let mut connection = Connection::new(stream, &origin);
    let mut results = Vec::new();
    for _ in 0..count {
        let answer = {
            let (trace, mut kept) = (Trace::default(), KeptResponse::default());
            let mut answer = Answer::new(&trace, Keep::Nothing, &mut kept, None);
            connection.exchange(REQUEST, Default::default(), false, &scratch, &mut answer).await
        };
        results.push(answer.map(|answer| answer.status));
    }
    server.finish();
    results
}

#[tokio::test]
async fn a_connection_carries_responses_of_every_framing_in_turn() {
    let responses: Vec<Vec<&[u8]>> = vec![
        vec![b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok"],
        vec![b"HTTP/1.1 2", b"01 Created\r\ncontent-le", b"ngth: 3\r\n\r\na", b"bc"],
        vec![b"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 204 None\r\n\r\n"],
        vec![b"HTTP/1.1 404 No\r\ntransfer-encoding: chunked\r\n\r\n3\r\nabc\r\n", b"0\r\n\r\n"],
        vec![b"HTTP/1.0 500 Bad\r\n\r\nuntil the end"],
    ];

    let statuses: Vec<u16> =
        exchanges(responses, 5).await.into_iter().map(Result::unwrap).collect();

    assert_eq!(statuses, [200, 201, 204, 404, 500]);
}

#[tokio::test]
async fn an_idle_close_differs_from_a_truncated_response() {
    let idle: Vec<Vec<&[u8]>> = vec![vec![b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n"]];
    let cut: Vec<Vec<&[u8]>> = vec![vec![b"HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\nabc"]];

    let idle = exchanges(idle, 2).await.pop().unwrap().unwrap_err();
    let cut = exchanges(cut, 1).await.pop().unwrap().unwrap_err();

    assert_eq!((idle.outcome, idle.is_stale), (Outcome::Reset, true));
    assert_eq!((cut.outcome, cut.is_stale), (Outcome::Reset, false));
}

#[tokio::test]
async fn a_refused_connection_is_a_connect_failure() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    drop(listener);
    let origin =
        Rc::new(Origin { is_tls: false, host: "127.0.0.1".to_owned(), port: address.port() });

    let failure = Stream::open(&origin, address, None, TIMEOUTS).await.unwrap_err();

    assert_eq!(failure.outcome, Outcome::Connect);
}
