use std::io::{self, Read as _, Write as _};
use std::net::TcpStream;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use hyperscale_mock_server::{MockServer, Request};
use hyperscale_plan::{NetSettings, Secrets};
use hyperscale_protocol::KeptResponse;

use super::*;
use crate::client::Protocols;
use crate::http::request::{Address, PlainRequest};
use crate::http::settings::HttpSettings;

const IDLE_LIMIT: Duration = Duration::from_secs(1);
const DOWNLOAD_TIME: Duration = Duration::from_millis(1_200);

fn serve_http1_slowly(mut stream: TcpStream) -> io::Result<()> {
    while Request::read_head(&mut stream)?.is_some() {
        stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n")?;
        std::thread::park_timeout(DOWNLOAD_TIME);
        stream.write_all(b"ok")?;
    }
    Ok(())
}

fn serve_http2_slowly(mut stream: TcpStream) -> io::Result<()> {
    const DATA: u8 = 0;
    const HEADERS: u8 = 1;
    const SETTINGS: u8 = 4;
    const END_STREAM: u8 = 1;
    const END_HEADERS: u8 = 4;
    const STATUS_200: u8 = 0x88;

    let mut preface = [0_u8; 24];
    stream.read_exact(&mut preface)?;
    stream.write_all(&[0, 0, 0, SETTINGS, 0, 0, 0, 0, 0])?;

    loop {
        // The lengths and stream IDs of this client fit in their last bytes.
        let mut header = [0_u8; 9];
        stream.read_exact(&mut header)?;
        let [_, _, length, kind, .., id] = header;
        stream.read_exact(&mut vec![0; usize::from(length)])?;

        if kind == HEADERS {
            stream.write_all(&[0, 0, 1, HEADERS, END_HEADERS, 0, 0, 0, id, STATUS_200])?;
            std::thread::park_timeout(DOWNLOAD_TIME);
            stream.write_all(&[0, 0, 0, DATA, END_STREAM, 0, 0, 0, id])?;
        }
    }
}

fn request_to(server: &MockServer, method: &str) -> PreparedRequest {
    let plain = PlainRequest {
        method,
        headers: Vec::new(),
        body: Vec::new(),
        url_auth: crate::http::auth::UrlAuth::Basic,
        replaced_cookies: Vec::new(),
        imitates_go: false,
    };
    PreparedRequest::plain(&Address::parse(&server.url()).unwrap(), plain).unwrap()
}

async fn download_twice(server: &MockServer, version: HttpVersion) {
    let settings = HttpSettings { version, idle: Some(IDLE_LIMIT), ..HttpSettings::default() };
    let protocols = Protocols::of_client(&NetSettings::default(), &settings, &Secrets::default());
    let request = request_to(server, "GET");

    let mut session = Session::default();
    for _ in 0..2 {
        let trace = Trace::default();
        let mut kept = KeptResponse::default();
        let mut answer = Answer::new(&trace, Keep::Nothing, &mut kept, None);
        session.send(&protocols.http, &request, &mut answer).await.unwrap();
    }
}

#[tokio::test(flavor = "local")]
async fn an_http1_download_is_not_idle_time() {
    let server = MockServer::raw(serve_http1_slowly);

    download_twice(&server, HttpVersion::Auto).await;

    assert_eq!(server.connection_count(), 1);
}

#[tokio::test(flavor = "local")]
async fn an_http2_download_is_not_idle_time() {
    let server = MockServer::raw(serve_http2_slowly);

    download_twice(&server, HttpVersion::V2).await;

    assert_eq!(server.connection_count(), 1);
}

/// Responds at random, and sometimes closes the connection instead.
fn unreliable_server(seed: u64) -> MockServer {
    const RESPONSES: [&str; 6] = [
        "HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok",
        "HTTP/1.1 200 OK\r\nset-cookie: a=b\r\ncontent-length: 0\r\n\r\n",
        "HTTP/1.1 200 OK\r\nset-cookie: a=; Max-Age=0\r\ncontent-length: 0\r\n\r\n",
        "HTTP/1.1 403 Forbidden\r\ntransfer-encoding: chunked\r\n\r\n2\r\nno\r\n0\r\n\r\n",
        "HTTP/1.1 408 Timeout\r\nconnection: close\r\ncontent-length: 0\r\n\r\n",
        "HTTP/1.1 200 OK\r\ncontent-length: invalid\r\n\r\n",
    ];

    let random = Arc::new(Mutex::new(fastrand::Rng::with_seed(seed)));
    MockServer::raw(move |mut stream: TcpStream| -> io::Result<()> {
        while Request::read_head(&mut stream)?.is_some() {
            let choice = random.lock().unwrap().usize(..=RESPONSES.len());
            let Some(response) = RESPONSES.get(choice) else { break };
            stream.write_all(response.as_bytes())?;
        }
        Ok(())
    })
}

#[derive(Debug, PartialEq)]
struct Observation {
    status: Result<u16, Outcome>,
    body: Vec<u8>,
    resends: u32,
    bytes_out: u64,
    has_connected: bool,
}

async fn observe_random_requests(uses_general_path: bool) -> Vec<Observation> {
    let server = unreliable_server(1);
    let protocols = Protocols::of_client(
        &NetSettings::default(),
        &HttpSettings::default(),
        &Secrets::default(),
    );
    let mut random = fastrand::Rng::with_seed(2);
    let mut session = Session::default();

    let mut observations = Vec::new();
    for _ in 0..200 {
        let request = request_to(&server, if random.bool() { "GET" } else { "POST" });
        let trace = Trace::default();
        let mut kept = KeptResponse::default();
        let mut answer = Answer::new(&trace, Keep::All(100), &mut kept, None);

        let result = if uses_general_path {
            exchange(&protocols.http, &mut session, &request, &mut answer).await
        } else {
            session.send(&protocols.http, &request, &mut answer).await
        };

        observations.push(Observation {
            status: result.map(|response| response.status).map_err(|failure| failure.outcome),
            body: answer.kept.body.clone(),
            resends: trace.resent.get(),
            bytes_out: trace.bytes_out.get(),
            has_connected: trace.connect.get().is_some(),
        });
    }
    observations
}

#[tokio::test(flavor = "local")]
async fn requests_on_an_open_connection_end_as_on_the_general_path() {
    let expected = observe_random_requests(true).await;

    let observed = observe_random_requests(false).await;

    assert_eq!(observed, expected);
    assert!(observed.iter().any(|request| request.resends > 0));
    assert!(observed.iter().any(|request| !request.has_connected));
}

#[tokio::test(flavor = "local")]
async fn a_dropped_connection_ends_its_tls_session() {
    use tokio::io::AsyncReadExt as _;

    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let (acceptor, _) = hyperscale_demo_server::acceptor(vec!["localhost".to_owned()]).unwrap();
    let mut settings = NetSettings::default();
    settings.tls.insecure = true;
    let protocols = Protocols::of_client(&settings, &HttpSettings::default(), &Secrets::default());
    let origin = hyperscale_net::Origin { is_tls: true, host: "127.0.0.1".to_owned(), port };
    let accepted = async { acceptor.accept(listener.accept().await.unwrap().0).await.unwrap() };
    let (dialed, mut server) = tokio::join!(protocols.dialer().dial(&origin, &[]), accepted);

    drop(dialed.unwrap());

    // Without `close_notify`, rustls reports an unexpected end of the stream.
    assert_eq!(server.read(&mut [0]).await.unwrap(), 0);
}

#[tokio::test(flavor = "local")]
async fn idle_connections_beyond_the_limits_are_closed() {
    let servers = [(); 2].map(|()| MockServer::http(|_| hyperscale_mock_server::Response::ok()));
    let settings = HttpSettings::default();
    let protocols = Protocols::of_client(&NetSettings::default(), &settings, &Secrets::default());
    protocols.limit_idle_connections(crate::IdleLimits { total: 3, per_origin: 2 });
    let connections = Rc::<ConnectionSet>::default();
    let send = async |server| {
        let mut branch = Session { own_connections: Rc::clone(&connections), ..Session::default() };
        let (trace, mut kept) = (Trace::default(), KeptResponse::default());
        let mut answer = Answer::new(&trace, Keep::Nothing, &mut kept, None);
        branch.send(&protocols.http, &request_to(server, "GET"), &mut answer).await.unwrap();
    };

    for server in &servers {
        tokio::join!(send(server), send(server), send(server));
    }

    let kept = servers.each_ref().map(|server| {
        std::iter::from_fn(|| connections.take_http1(&request_to(server, "GET"))).count()
    });
    assert_eq!(kept, [1, 2]);
}
