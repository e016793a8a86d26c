//! The behavior that all systems must share, on loopback.

use std::cell::RefCell;
use std::io::ErrorKind;
use std::time::Duration;

use tokio::time::timeout;

use super::*;

const WITHIN: Duration = Duration::from_secs(60);

fn local_listener() -> (TcpListener, SocketAddr) {
    let listener = listen((Ipv4Addr::LOCALHOST, 0).into(), 1_024).unwrap();
    let address = listener.local_addr().unwrap();
    (listener, address)
}

#[tokio::test]
async fn a_port_has_only_one_listener() {
    let (_listener, address) = local_listener();

    let error = listen(address, 1).unwrap_err();

    assert_eq!(error.kind(), ErrorKind::AddrInUse);
}

#[tokio::test]
async fn a_listener_on_all_addresses_conflicts_with_one_on_loopback() {
    let (_listener, loopback) = local_listener();
    let all_addresses = SocketAddr::from((Ipv4Addr::UNSPECIFIED, loopback.port()));

    let error = listen(all_addresses, 1).unwrap_err();

    assert_eq!(error.kind(), ErrorKind::AddrInUse);
    // Linux refuses the port without this probe, on which the other systems rely.
    assert!(has_listener(all_addresses) && has_listener(loopback));
}

#[test]
fn a_port_that_refuses_connections_has_no_listener() {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();

    assert!(!has_listener(socket.local_addr().unwrap()));
}

// Other systems limit the queue by a setting, which is 128 on macOS.
#[cfg(windows)]
#[tokio::test]
async fn a_listener_queues_more_than_200_connections() {
    let (_listener, address) = local_listener();
    let mut waiting = Vec::new();

    for _ in 0..250 {
        waiting.push(timeout(WITHIN, connect(&address.to_string())).await.unwrap());
    }

    assert!(waiting.iter().all(Result::is_ok), "{:?}", waiting.last());
}

#[tokio::test]
async fn other_names_of_this_machine_reach_a_server_on_loopback() {
    let (_listener, address) = local_listener();

    for host in ["localhost", "0.0.0.0"] {
        let stream = connect(&format!("{host}:{}", address.port())).await.unwrap();

        assert_eq!(stream.peer_addr().unwrap(), address, "{host}");
    }
}

#[tokio::test]
async fn a_reset_of_an_idle_connection_is_reported_in_the_usual_words() {
    let (listener, address) = local_listener();
    let client = connect(&address.to_string()).await.unwrap();
    let (server, _) = listener.accept().await.unwrap();
    assert!(take_stream_error(&client).unwrap().is_none());

    server.set_zero_linger().unwrap();
    drop(server);
    timeout(WITHIN, client.readable()).await.unwrap().unwrap();

    let text = describe_error(&take_stream_error(&client).unwrap().unwrap());
    assert!(text.starts_with("Connection reset by peer (os error "), "{text}");
}

#[tokio::test]
async fn a_long_datagram_is_truncated_and_the_next_one_still_arrives() {
    let [socket, peer] = [(); 2].map(|()| std::net::UdpSocket::bind("127.0.0.1:0").unwrap());
    socket.connect(peer.local_addr().unwrap()).unwrap();
    peer.connect(socket.local_addr().unwrap()).unwrap();
    let socket = ConnectedUdpSocket::new(socket).unwrap();
    let buffer = RefCell::new([0; 2].into());

    for message in [b"one", b"two"] {
        peer.send(message).unwrap();
        let length = timeout(WITHIN, socket.read(&buffer)).await.unwrap().unwrap();

        assert_eq!(buffer.borrow()[..length], message[..2]);
        assert_eq!(socket.try_read(&mut [0]).unwrap_err().kind(), ErrorKind::WouldBlock);
    }
}

#[cfg(windows)]
#[tokio::test]
async fn unix_sockets_are_refused_by_name() {
    let error = connect_unix(Path::new("database.sock")).await.unwrap_err();

    assert!(error.to_string().contains("Unix sockets"), "{error}");
}
