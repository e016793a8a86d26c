use std::io::{self, Read as _, Write as _};
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use hyperscale_mock_server::MockServer;
use serde_json::json;

use super::{TestVu, until};
use crate::mqtt::Mqtt;

#[derive(Default)]
struct Packets {
    connects: AtomicU32,
    disconnects: AtomicU32,
}

fn serve(mut stream: TcpStream, packets: &Packets) -> io::Result<()> {
    const CONNECT: u8 = 0x10;
    const DISCONNECT: u8 = 0xe0;
    loop {
        let mut header = [0; 2];
        stream.read_exact(&mut header)?;
        let [kind, length] = header;
        stream.read_exact(&mut vec![0; usize::from(length)])?;

        if kind == CONNECT {
            packets.connects.fetch_add(1, Ordering::SeqCst);
            stream.write_all(b"\x20\x02\0\0")?;
        } else if kind == DISCONNECT {
            packets.disconnects.fetch_add(1, Ordering::SeqCst);
        }
    }
}

fn broker(packets: &Arc<Packets>) -> MockServer {
    let packets = Arc::clone(packets);
    MockServer::raw(move |stream| serve(stream, &packets))
}

#[tokio::test(flavor = "local")]
async fn a_vu_keeps_the_connections_of_its_eight_latest_users() {
    let packets = Arc::<Packets>::default();
    let broker = broker(&packets);
    let url = format!("mqtt://{}", broker.address());
    let mut vu = TestVu::<Mqtt>::new();

    for number in 0..20 {
        for user in ["regular".to_owned(), format!("guest{number}")] {
            vu.run(&json!({ "url": url, "version": 3, "user": user })).await.unwrap();
        }
    }

    assert_eq!(packets.connects.load(Ordering::SeqCst), 21);
    until(|| packets.disconnects.load(Ordering::SeqCst) == 21 - 8).await;
}

#[tokio::test(flavor = "local")]
async fn users_with_one_client_id_take_turns() {
    let packets = Arc::<Packets>::default();
    let broker = broker(&packets);
    let url = format!("mqtt://{}", broker.address());
    let mut vu = TestVu::<Mqtt>::new();

    for user in ["ann", "bob", "ann"] {
        vu.run(&json!({ "url": url, "version": 3, "user": user, "client_id": "a" })).await.unwrap();
    }

    assert_eq!(packets.connects.load(Ordering::SeqCst), 3);
    until(|| packets.disconnects.load(Ordering::SeqCst) == 2).await;
}
