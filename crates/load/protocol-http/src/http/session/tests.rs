use std::io::{self, Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use hyperscale_mock_server::{MockServer, Request};
use hyperscale_plan::{NetSettings, Secrets};
use hyperscale_protocol::KeptResponse;

use super::*;
use crate::client::Protocols;
use crate::http::request::{Address, PlainRequest};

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

async fn download_twice(server: &MockServer, version: HttpVersion) {
    let settings = HttpSettings { version, idle: Some(IDLE_LIMIT), ..HttpSettings::default() };
    let protocols = Protocols::of_client(&NetSettings::default(), &settings, &Secrets::default());
    let plain = PlainRequest {
        method: "GET",
        headers: Vec::new(),
        body: Vec::new(),
        url_auth: crate::http::auth::UrlAuth::Basic,
        replaced_cookies: Vec::new(),
        uses_go_cookies: false,
    };
    let request = PreparedRequest::plain(&Address::parse(&server.url()).unwrap(), plain).unwrap();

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
