use super::*;

const PAIR: Pair = Pair { low: 0, high: 1 };

fn change(network: &watch::Sender<NetworkConditions>, how: impl FnOnce(&mut LinkConditions)) {
    network.send_modify(|network| network.change(PAIR, how));
}

/// Both ends of a relayed connection.
async fn connected() -> (watch::Sender<NetworkConditions>, TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (network, known) = watch::channel(NetworkConditions::default());
    let relay = relay(PAIR, listener.local_addr().unwrap(), known).await.unwrap();
    let client = TcpStream::connect(relay).await.unwrap();
    let (server, _) = listener.accept().await.unwrap();
    (network, client, server)
}

/// A socket that is connected to a relay, and the socket of the node behind it.
async fn relayed_sockets(
    is_gossip_relay: bool,
) -> (watch::Sender<NetworkConditions>, UdpSocket, UdpSocket) {
    let bind = || UdpSocket::bind("127.0.0.1:0");
    let (sender, node) = (bind().await.unwrap(), bind().await.unwrap());
    let (network, known) = watch::channel(NetworkConditions::default());
    let to = node.local_addr().unwrap();
    let address = match is_gossip_relay {
        true => {
            let senders = Arc::new([(sender.local_addr().unwrap(), 1)].into());
            gossip_relay(0, to, senders, known).await.unwrap()
        }
        false => relay(PAIR, to, known).await.unwrap(),
    };
    sender.connect(address).await.unwrap();
    (network, sender, node)
}

/// The next datagram, if one arrives soon.
async fn receive(node: &UdpSocket) -> Option<Vec<u8>> {
    let mut bytes = [0; 9];
    let read = tokio::time::timeout(3 * SOON, node.recv(&mut bytes)).await.ok()?.unwrap();
    Some(bytes[..read].to_vec())
}

#[tokio::test]
async fn datagrams_pass_and_are_lost_in_a_cut() {
    for is_gossip_relay in [false, true] {
        let (network, sender, node) = relayed_sockets(is_gossip_relay).await;
        sender.send(b"one").await.unwrap();
        assert_eq!(receive(&node).await.as_deref(), Some(&b"one"[..]));

        change(&network, |conditions| conditions.is_cut = true);
        sender.send(b"two").await.unwrap();
        assert_eq!(receive(&node).await, None);

        change(&network, |conditions| {
            *conditions = LinkConditions { loss: 100, ..LinkConditions::default() }
        });
        sender.send(b"three").await.unwrap();
        assert_eq!(receive(&node).await, None);

        change(&network, |conditions| {
            *conditions = LinkConditions { delay: SOON, ..LinkConditions::default() }
        });
        let start = Instant::now();
        sender.send(b"four").await.unwrap();
        assert_eq!(receive(&node).await.as_deref(), Some(&b"four"[..]));
        assert!(start.elapsed() >= SOON, "it took {:?}", start.elapsed());
    }
}

#[tokio::test]
async fn datagrams_of_unknown_senders_are_dropped() {
    let (_network, sender, node) = relayed_sockets(true).await;
    let stranger = UdpSocket::bind("127.0.0.1:0").await.unwrap();

    stranger.send_to(b"one", sender.peer_addr().unwrap()).await.unwrap();

    assert_eq!(receive(&node).await, None);
}

async fn read(from: &mut TcpStream) -> [u8; 4] {
    let mut bytes = [0; 4];
    from.read_exact(&mut bytes).await.unwrap();
    bytes
}

const SOON: Duration = Duration::from_millis(200);

#[tokio::test]
async fn a_cut_holds_bytes_back_in_both_directions_until_it_is_healed() {
    let (network, mut client, mut server) = connected().await;
    change(&network, |conditions| conditions.is_cut = true);

    client.write_all(b"ping").await.unwrap();
    server.write_all(b"pong").await.unwrap();
    let passed = tokio::time::timeout(SOON, async {
        tokio::select! {
            _ = read(&mut server) => {}
            _ = read(&mut client) => {}
        }
    });

    assert!(passed.await.is_err(), "a byte came through a cut");
    change(&network, |conditions| conditions.is_cut = false);
    assert_eq!((&read(&mut server).await, &read(&mut client).await), (b"ping", b"pong"));
}

#[tokio::test]
async fn a_slow_connection_delays_bytes_and_keeps_their_order() {
    let (network, mut client, mut server) = connected().await;
    change(&network, |conditions| conditions.delay = SOON);
    let start = Instant::now();

    client.write_all(b"ping").await.unwrap();
    client.write_all(b"pong").await.unwrap();

    assert_eq!((&read(&mut server).await, &read(&mut server).await), (b"ping", b"pong"));
    assert!(start.elapsed() >= SOON, "it took {:?}", start.elapsed());
}

#[tokio::test]
async fn the_end_of_a_node_is_seen_at_the_other_end() {
    let (_network, mut client, server) = connected().await;

    drop(server);

    assert_eq!(client.read(&mut [0; 4]).await.unwrap(), 0);
}

#[tokio::test]
async fn a_connection_to_a_dead_node_is_closed() {
    let dead = "127.0.0.1:1".parse().unwrap();
    let (_network, known) = watch::channel(NetworkConditions::default());
    let relay = relay(PAIR, dead, known).await.unwrap();

    let mut client = TcpStream::connect(relay).await.unwrap();

    assert_eq!(client.read(&mut [0; 4]).await.unwrap(), 0);
}
