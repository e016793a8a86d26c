//! Runs `dns` steps against scripted servers. The tests with a real server, which include TLS and
//! the fallback from UDP to TCP, are in `testing/e2e/tests/e2e/stack/dns.rs`.

use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;

use hickory_proto::op::MessageType;
use hickory_proto::rr::rdata::A;
use hickory_proto::rr::{RData, RecordType};
use hyperscale_mock_server::{MockServer, discard_input};
use hyperscale_net::{Dialer, VuNetwork};
use hyperscale_plan::{DnsSelect, NetSettings, Secrets};
use hyperscale_protocol::{Keep, KeptResponse, Trace};
use tokio::net::UdpSocket;
use tokio::sync::Notify;

use super::*;

#[test]
fn invalid_keys_are_explained() {
    for (key, value, expected) in [
        ("url", "dns://127.0.0.1/shop.test", "`url` must name only the server"),
        ("name", "", "`name` is empty"),
        ("name", "shop..test", "invalid `name`: "),
        ("type", "nonsense", "invalid `type`: "),
        ("type", "axfr", "zone transfers are not supported"),
    ] {
        let mut keys = json!({ "url": "dns://127.0.0.1", "name": "shop.test" });
        keys[key] = value.into();

        let error = Dns::prepare(&keys, &Files::new()).err().unwrap();

        assert!(error.to_string().starts_with(expected), "{keys}: {error}");
    }
}

#[test]
fn a_reverse_lookup_accepts_an_address() {
    let keys = json!({ "url": "dns://127.0.0.1", "name": "192.0.2.1", "type": "ptr" });

    let call = Dns::prepare(&keys, &Files::new()).unwrap();

    assert_eq!(call.query.name().to_ascii(), "1.2.0.192.in-addr.arpa.");
}

#[test]
fn ping_takes_the_query_from_the_url() {
    for (path, name, record_type) in [
        ("", ".", "NS"),
        ("/shop.test", "shop.test", "A"),
        ("/shop.test?TYPE=MX", "shop.test", "MX"),
    ] {
        let url = format!("dns://127.0.0.1{path}").parse().unwrap();

        let keys = Dns::ping(&url).unwrap();

        assert_eq!(keys, json!({ "url": "dns://127.0.0.1", "name": name, "type": record_type }));
    }
}

#[tokio::test(flavor = "local")]
async fn the_body_has_the_records_as_json() {
    let server = tcp_server(address_response);
    let mut vu = TestVu::over_tcp(&server);

    let outcome = vu.look_up("shop.test").await.unwrap();

    assert_eq!(outcome, Outcome::Ok);
    let record = json!({ "name": "shop.test.", "type": "A", "ttl": 60, "data": "192.0.2.1" });
    assert_eq!(
        vu.body(),
        json!({ "authoritative": false, "answers": [record], "authorities": [] })
    );
}

#[tokio::test(flavor = "local")]
async fn an_error_code_rejects_the_request_and_keeps_the_connection() {
    let server = tcp_server(|mut message| {
        message.metadata.message_type = MessageType::Response;
        message.metadata.response_code = ResponseCode::NXDomain;
        message
    });
    let mut vu = TestVu::over_tcp(&server);

    let first = vu.look_up("first.test").await.unwrap();
    let second = vu.look_up("second.test").await.unwrap();

    assert_eq!([first, second], [Outcome::Rejected; 2]);
    assert_eq!(vu.trace.status.get(), Some(3));
    assert_eq!(server.connection_count(), 1);
}

#[tokio::test(flavor = "local")]
async fn a_query_is_resent_if_the_server_closes_a_reused_connection() {
    // The server responds to the first query of each connection, and closes it at the second.
    let server = MockServer::raw(|mut stream| {
        let query = read_message(&mut stream)?;
        write_message(&mut stream, &address_response(query))?;
        read_message(&mut stream).map(drop)
    });
    let mut vu = TestVu::over_tcp(&server);
    vu.look_up("first.test").await.unwrap();

    let outcome = vu.look_up("second.test").await.unwrap();

    assert_eq!(outcome, Outcome::Ok);
    assert_eq!(vu.trace.resent.get(), 1);
    assert_eq!(server.connection_count(), 2);
}

#[tokio::test(flavor = "local")]
async fn the_response_to_a_cancelled_call_does_not_reach_the_next_call() {
    let has_slow_query = Arc::new(Notify::new());
    let notifier = Arc::clone(&has_slow_query);
    let server = MockServer::raw(move |mut stream| {
        let query = read_message(&mut stream)?;
        if query.queries[0].name().to_ascii() == "slow.test." {
            notifier.notify_one();
            // The response is delayed until another query arrives on this connection.
            read_message(&mut stream)?;
        }
        write_message(&mut stream, &address_response(query))
    });
    let mut vu = TestVu::over_tcp(&server);

    tokio::select! {
        result = vu.look_up("slow.test") => panic!("the call was not cancelled: {result:?}"),
        () = has_slow_query.notified() => {}
    }
    vu.look_up("next.test").await.unwrap();

    assert_eq!(vu.body()["answers"][0]["name"], "next.test.");
    assert_eq!(server.connection_count(), 2);
}

#[tokio::test(flavor = "local")]
async fn a_response_to_another_query_fails_the_call() {
    let server = tcp_server(|mut query| {
        query.queries[0].set_query_type(RecordType::MX);
        address_response(query)
    });

    let failure = TestVu::over_tcp(&server).look_up("shop.test").await.unwrap_err();

    assert_eq!(failure.outcome, Outcome::Protocol);
    assert_eq!(failure.message, "the response is for another question");
}

#[tokio::test(flavor = "local")]
async fn a_server_that_does_not_speak_dns_fails_the_call() {
    let echo_server = MockServer::raw(|mut stream| {
        let query = read_message(&mut stream)?;
        write_message(&mut stream, &query)?;
        discard_input(&stream)
    });

    let failure = TestVu::over_tcp(&echo_server).look_up("shop.test").await.unwrap_err();

    assert_eq!(failure.outcome, Outcome::Protocol);
    assert!(failure.message.starts_with("the server does not speak DNS"), "{failure:?}");
}

#[tokio::test(flavor = "local")]
async fn a_datagram_with_another_id_is_ignored() {
    let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let mut vu = TestVu::new(format!("dns://{}", socket.local_addr().unwrap()));
    let server = tokio::spawn(async move {
        let mut buffer = [0; 512];
        let (length, client) = socket.recv_from(&mut buffer).await.unwrap();
        let response = address_response(Message::from_vec(&buffer[..length]).unwrap());
        let mut stale = response.clone();
        stale.metadata.id ^= 1;

        socket.send_to(&stale.to_vec().unwrap(), client).await.unwrap();
        socket.send_to(&response.to_vec().unwrap(), client).await.unwrap()
    });

    let outcome = vu.look_up("shop.test").await.unwrap();

    assert_eq!(outcome, Outcome::Ok);
    let response_bytes = server.await.unwrap();
    assert_eq!(vu.trace.bytes_in.get(), response_bytes as u64);
}

#[tokio::test(flavor = "local")]
async fn a_refused_query_goes_to_the_next_address_which_is_then_kept() {
    let (_reserved, closed) = closed_port().await;
    let healthy = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let mut vu = TestVu::with_addresses(&[closed, healthy.local_addr().unwrap()]);
    tokio::spawn(serve_udp(healthy));

    for resends in [1, 0] {
        let outcome = vu.look_up("shop.test").await.unwrap();

        assert_eq!((outcome, vu.trace.resent.get()), (Outcome::Ok, resends));
    }
}

#[tokio::test(flavor = "local")]
async fn a_query_fails_once_every_address_has_refused_it() {
    let (_first_reserved, first) = closed_port().await;
    let (_second_reserved, second) = closed_port().await;
    let mut vu = TestVu::with_addresses(&[first, second]);

    let failure = vu.look_up("shop.test").await.unwrap_err();

    assert_eq!((failure.outcome, vu.trace.resent.get()), (Outcome::Connect, 1));
}

#[tokio::test(flavor = "local")]
async fn the_query_after_a_timeout_goes_to_the_next_address() {
    let silent = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let healthy = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let mut vu =
        TestVu::with_addresses(&[silent.local_addr().unwrap(), healthy.local_addr().unwrap()]);
    tokio::spawn(serve_udp(healthy));
    let mut buffer = [0; 512];

    for expected in [None, Some(Outcome::Ok)] {
        let outcome = tokio::select! {
            result = vu.look_up("shop.test") => Some(result.unwrap()),
            _ = silent.recv_from(&mut buffer) => None,
        };

        assert_eq!(outcome, expected);
    }
}

/// Returns a socket that reserves a port, and an address that refuses datagrams.
async fn closed_port() -> (UdpSocket, SocketAddr) {
    let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let mut address = socket.local_addr().unwrap();

    // The socket takes datagrams only from itself. Windows may drop the others silently, but the
    // port is closed at the next address.
    socket.connect(address).await.unwrap();
    if cfg!(windows) {
        address.set_ip([127, 0, 0, 2].into());
    }
    (socket, address)
}

async fn serve_udp(socket: UdpSocket) {
    let mut buffer = [0; 512];
    while let Ok((length, client)) = socket.recv_from(&mut buffer).await {
        let response = address_response(Message::from_vec(&buffer[..length]).unwrap());
        socket.send_to(&response.to_vec().unwrap(), client).await.unwrap();
    }
}

/// Runs steps as the engine would, and keeps the trace and the response of the last one.
struct TestVu {
    url: String,
    session: Session,
    trace: Trace,
    response: KeptResponse,
}

impl TestVu {
    fn new(url: String) -> Self {
        let core = Rc::new(Dns::core(&Shared::standalone("test", None)));
        Self {
            url,
            session: Dns::session(&core),
            trace: Trace::default(),
            response: KeptResponse::default(),
        }
    }

    /// The server's name resolves to these addresses, always in this order.
    fn with_addresses(addresses: &[SocketAddr]) -> Self {
        let addresses = addresses.iter().map(|address| address.to_string().parse().unwrap());
        let mut settings = NetSettings::default();
        settings.dns.select = DnsSelect::First;
        settings.resolve.insert("localhost".to_owned(), addresses.collect());

        let dialer = Dialer::new(String::new(), &settings, &Secrets::default(), &Rc::default());
        let shared = Shared { dialer: Rc::new(dialer), ..Shared::standalone("test", None) };
        Self { session: Session::new(&shared), ..Self::new("dns://localhost".to_owned()) }
    }

    fn over_tcp(server: &MockServer) -> Self {
        Self::new(format!("dns+tcp://{}", server.address()))
    }

    async fn look_up(&mut self, name: &str) -> Result<Outcome, Failure> {
        let call = Dns::prepare(&json!({ "url": self.url, "name": name }), &Files::new()).unwrap();
        let context = VuContext {
            network: &VuNetwork::default(),
            secrets: &Secrets::default(),
            http_client: &(),
            http_connections: &(),
            cookies: None,
            token: None,
        };
        self.trace = Trace::default();
        let mut answer = Answer::new(&self.trace, Keep::All(1 << 10), &mut self.response, None);

        Dns::call(&mut self.session, &call, context, &mut answer).await
    }

    fn body(&self) -> Value {
        serde_json::from_slice(&self.response.body).unwrap()
    }
}

/// Starts a server that responds to every query, until the client closes the connection.
fn tcp_server(respond: fn(Message) -> Message) -> MockServer {
    MockServer::raw(move |mut stream| {
        loop {
            let query = read_message(&mut stream)?;
            write_message(&mut stream, &respond(query))?;
        }
    })
}

/// Turns a query into a response that gives its name the address 192.0.2.1.
fn address_response(mut message: Message) -> Message {
    let name = message.queries[0].name().clone();
    message.metadata.message_type = MessageType::Response;
    message.answers.push(Record::from_rdata(name, 60, RData::A(A::new(192, 0, 2, 1))));
    message
}

fn read_message(stream: &mut TcpStream) -> io::Result<Message> {
    let mut length = [0; 2];
    stream.read_exact(&mut length)?;

    let mut bytes = vec![0; u16::from_be_bytes(length).into()];
    stream.read_exact(&mut bytes)?;
    Ok(Message::from_vec(&bytes).unwrap())
}

fn write_message(stream: &mut TcpStream, message: &Message) -> io::Result<()> {
    let bytes = message.to_vec().unwrap();
    let length = u16::try_from(bytes.len()).unwrap();
    stream.write_all(&[&length.to_be_bytes()[..], &bytes].concat())
}
