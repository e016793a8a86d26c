use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use hyperscale_mock_server::MockServer;
use serde_json::json;

use super::TestVu;
use crate::nats::Nats;

#[derive(Default)]
struct Node {
    advertised: Vec<SocketAddr>,
    messages: AtomicU32,
    pulls: AtomicU32,
}

impl Node {
    fn start(advertised: Vec<SocketAddr>) -> (MockServer, Arc<Self>) {
        let node = Arc::new(Self { advertised, ..Self::default() });
        let served = Arc::clone(&node);
        (MockServer::raw(move |stream| served.serve(&stream)), node)
    }

    fn serve(&self, mut stream: &TcpStream) -> io::Result<()> {
        let greeting = format!("INFO {}\r\n", json!({ "connect_urls": self.advertised }));
        stream.write_all(greeting.as_bytes())?;

        for line in BufReader::new(stream).lines() {
            stream.write_all(self.response(&line?).as_bytes())?;
        }
        Ok(())
    }

    fn response(&self, line: &str) -> String {
        let words: Vec<&str> = line.split_whitespace().collect();
        match words[..] {
            ["PING"] => "PONG\r\n".to_owned(),
            ["HPUB", "retire", ..] => "INFO {\"ldm\":true}\r\n".to_owned(),
            ["HPUB", "orders", ..] => {
                self.messages.fetch_add(1, Ordering::SeqCst);
                String::new()
            }
            [_, "$JS.API.CONSUMER.INFO.s.g", reply, ..] => {
                let info = json!({ "cluster": { "name": "east" } }).to_string();
                format!("MSG {reply} 0 {}\r\n{info}\r\n", info.len())
            }
            // The first pull is lost with its leader, and the second arrives during the election.
            [_, "$JS.API.CONSUMER.MSG.NEXT.s.g", reply, ..] => {
                match self.pulls.fetch_add(1, Ordering::SeqCst) {
                    0 => String::new(),
                    1 => format!("HMSG {reply} 1 16 16\r\nNATS/1.0 503\r\n\r\n\r\n"),
                    _ => "MSG orders 1 1\r\na\r\n".to_owned(),
                }
            }
            _ => String::new(),
        }
    }
}

#[tokio::test(flavor = "local")]
async fn a_silent_server_is_skipped_for_the_next_given_one() {
    let silent = MockServer::silent();
    let (spare, _) = Node::start(Vec::new());
    let step =
        json!({ "url": format!("nats://{}", silent.address()), "servers": [spare.address()] });

    let retries = TestVu::<Nats>::new().run(&step).await.unwrap();

    assert_eq!(retries, 1);
}

#[tokio::test(flavor = "local")]
async fn advertised_servers_are_remembered_after_a_connection_is_closed() {
    let (spare, spare_node) = Node::start(Vec::new());
    let (first, _) = Node::start(vec![spare.address()]);
    let url = format!("nats://{}", first.address());
    let step = json!({ "url": url, "publish": "orders", "send": "a", "close": true });
    let mut vu = TestVu::<Nats>::new();
    vu.run(&step).await.unwrap();

    drop(first);
    vu.run(&step).await.unwrap();

    assert_eq!(spare_node.messages.load(Ordering::SeqCst), 1);
}

#[tokio::test(flavor = "local")]
async fn a_vu_leaves_a_server_in_lame_duck_mode_without_a_failure() {
    let (spare, spare_node) = Node::start(Vec::new());
    let (first, _) = Node::start(vec![spare.address()]);
    let url = format!("nats://{}", first.address());
    let mut vu = TestVu::<Nats>::new();

    for subject in ["retire", "orders"] {
        vu.run(&json!({ "url": url, "publish": subject, "send": "a" })).await.unwrap();
    }

    assert_eq!(spare_node.messages.load(Ordering::SeqCst), 1);
}

#[tokio::test(flavor = "local")]
async fn a_consumer_pulls_again_after_its_leader_is_lost() {
    let (server, node) = Node::start(Vec::new());
    let url = format!("nats://{}", server.address());
    let step = json!({ "url": url, "subscribe": "orders", "stream": "s", "group": "g" });

    TestVu::<Nats>::new().run(&step).await.unwrap();

    assert!(node.pulls.load(Ordering::SeqCst) >= 3);
}
