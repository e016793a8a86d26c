use std::cell::Cell;
use std::rc::Rc;

use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::{MockBroker, TestVu, until};
use crate::mqtt::Mqtt;

#[derive(Default)]
struct Packets {
    connects: Cell<u32>,
    disconnects: Cell<u32>,
}

async fn serve(mut stream: TcpStream, packets: Rc<Packets>) -> std::io::Result<()> {
    const CONNECT: u8 = 0x10;
    const DISCONNECT: u8 = 0xe0;
    loop {
        let kind = stream.read_u8().await?;
        let mut body = vec![0; usize::from(stream.read_u8().await?)];
        stream.read_exact(&mut body).await?;

        if kind == CONNECT {
            packets.connects.update(|count| count + 1);
            stream.write_all(b"\x20\x02\0\0").await?;
        } else if kind == DISCONNECT {
            packets.disconnects.update(|count| count + 1);
        }
    }
}

async fn broker(packets: &Rc<Packets>) -> MockBroker {
    let packets = Rc::clone(packets);
    MockBroker::start(move |stream| serve(stream, Rc::clone(&packets))).await
}

#[tokio::test(flavor = "local")]
async fn a_vu_keeps_the_connections_of_its_eight_latest_users() {
    let packets = Rc::<Packets>::default();
    let broker = broker(&packets).await;
    let url = format!("mqtt://{}", broker.address);
    let mut vu = TestVu::<Mqtt>::new();

    for number in 0..20 {
        for user in ["regular".to_owned(), format!("guest{number}")] {
            vu.run(&json!({ "url": url, "version": 3, "user": user })).await.unwrap();
        }
    }

    assert_eq!(packets.connects.get(), 21);
    until(|| packets.disconnects.get() == 21 - 8).await;
}

#[tokio::test(flavor = "local")]
async fn users_with_one_client_id_take_turns() {
    let packets = Rc::<Packets>::default();
    let broker = broker(&packets).await;
    let url = format!("mqtt://{}", broker.address);
    let mut vu = TestVu::<Mqtt>::new();

    for user in ["ann", "bob", "ann"] {
        vu.run(&json!({ "url": url, "version": 3, "user": user, "client_id": "a" })).await.unwrap();
    }

    assert_eq!(packets.connects.get(), 3);
    until(|| packets.disconnects.get() == 2).await;
}
