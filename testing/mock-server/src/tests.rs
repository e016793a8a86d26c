use std::io::{Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use super::*;

const GET: &str = "GET / HTTP/1.1\r\n\r\n";

fn send(address: SocketAddr, text: &str) -> TcpStream {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
    stream.write_all(text.as_bytes()).unwrap();
    stream
}

fn read_until_closed(stream: TcpStream) -> String {
    std::io::read_to_string(stream).unwrap()
}

#[test]
fn requests_on_one_connection_are_recorded_and_answered_in_order() {
    let server = MockServer::http(|request| match request.index {
        0 => Response::status("201 Created").header("x-id", 7).body("done"),
        _ => Response::close(),
    });
    let post = "POST /a?b HTTP/1.1\r\nContent-Length: 2\r\n\r\nhi";

    let received = read_until_closed(send(server.address(), &format!("{post}{GET}")));

    assert_eq!(received, "HTTP/1.1 201 Created\r\nx-id: 7\r\ncontent-length: 4\r\n\r\ndone");
    let [first, second] = server.requests().try_into().unwrap();
    assert_eq!([&first.method, &first.target, first.body_text()], ["POST", "/a?b", "hi"]);
    assert!(!first.reuses_connection && second.reuses_connection);
    assert_eq!(server.connection_count(), 1);
}

#[test]
fn reading_a_head_keeps_invalid_utf8_and_leaves_the_body_unread() {
    let mut input: &[u8] = b"PUT / HTTP/1.1\r\nCity: K\xf6ln\r\n\r\nbody";

    let request = Request::read_head(&mut input).unwrap().unwrap();

    assert_eq!(request.headers, [("city".to_owned(), b"K\xf6ln".to_vec())]);
    assert_eq!(input, b"body");
}

#[test]
fn a_response_waits_for_its_delay() {
    let delay = Duration::from_millis(50);
    let server = MockServer::http(move |_| Response::raw("late").delay(delay).then_close());
    let start = Instant::now();

    let received = read_until_closed(send(server.address(), GET));

    assert_eq!(received, "late");
    assert!(start.elapsed() >= delay);
}

#[test]
fn a_hanging_connection_stays_silent_until_the_server_is_dropped() {
    let server = MockServer::http(|_| Response::raw("x").then_hang());
    let mut client = send(server.address(), &GET.repeat(2));
    client.read_exact(&mut [0]).unwrap();
    client.set_read_timeout(Some(Duration::from_millis(50))).unwrap();
    assert!(client.read(&mut [0]).is_err());

    drop(server);

    client.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
    assert_eq!(read_until_closed(client), "");
}

#[test]
fn a_server_that_stops_accepting_serves_exactly_its_earlier_clients() {
    let (sender, received) = mpsc::sync_channel(0);
    let mut server = MockServer::raw(move |stream| {
        sender.send(read_until_closed(stream)).unwrap();
        Ok(())
    });
    for _ in 0..20 {
        send(server.address(), "hello");
    }

    server.stop_accepting();

    assert_eq!(received.iter().collect::<Vec<_>>(), ["hello"; 20]);
}

#[test]
fn a_relay_passes_on_the_bytes_and_the_end_of_both_directions() {
    let server = SingleConnection::start(|mut stream| {
        stream.write_all(b"pong")?;
        Ok(read_until_closed(stream))
    });
    let address = server.address();
    let proxy = MockServer::raw(move |client| relay(&client, &TcpStream::connect(address)?));

    let client = send(proxy.address(), "ping");
    client.shutdown(Shutdown::Write).unwrap();

    assert_eq!(read_until_closed(client), "pong");
    assert_eq!(server.finish(), "ping");
}

#[test]
#[should_panic(expected = "the server's script failed")]
fn a_failed_script_fails_the_test() {
    let server = SingleConnection::start(|mut stream| stream.read_exact(&mut [0; 9]));

    send(server.address(), "short");

    server.finish();
}
