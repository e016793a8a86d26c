use std::cell::Cell;
use std::rc::Rc;

use serde_json::json;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;

use super::{MockBroker, TestVu};
use crate::nats::Nats;

#[derive(Default)]
struct Node {
    advertised: Vec<String>,
    messages: Cell<u32>,
    pulls: Cell<u32>,
}

impl Node {
    async fn start(advertised: Vec<String>) -> (MockBroker, Rc<Self>) {
        let node = Rc::new(Self { advertised, ..Self::default() });
        let served = Rc::clone(&node);
        (MockBroker::start(move |stream| Rc::clone(&served).serve(stream)).await, node)
    }

    async fn serve(self: Rc<Self>, stream: TcpStream) -> std::io::Result<()> {
        let (input, mut output) = stream.into_split();
        let greeting = format!("INFO {}\r\n", json!({ "connect_urls": self.advertised }));
        output.write_all(greeting.as_bytes()).await?;

        let mut lines = BufReader::new(input).lines();
        while let Some(line) = lines.next_line().await? {
            output.write_all(self.response(&line).as_bytes()).await?;
        }
        Ok(())
    }

    fn response(&self, line: &str) -> String {
        let words: Vec<&str> = line.split_whitespace().collect();
        match words[..] {
            ["PING"] => "PONG\r\n".to_owned(),
            ["HPUB", "retire", ..] => "INFO {\"ldm\":true}\r\n".to_owned(),
            ["HPUB", "orders", ..] => {
                self.messages.update(|count| count + 1);
                String::new()
            }
            [_, "$JS.API.CONSUMER.INFO.s.g", reply, ..] => {
                let info = json!({ "cluster": { "name": "east" } }).to_string();
                format!("MSG {reply} 0 {}\r\n{info}\r\n", info.len())
            }
            // The first pull is lost with its leader, and the second arrives during the election.
            [_, "$JS.API.CONSUMER.MSG.NEXT.s.g", reply, ..] => {
                self.pulls.update(|count| count + 1);
                match self.pulls.get() {
                    1 => String::new(),
                    2 => format!("HMSG {reply} 1 16 16\r\nNATS/1.0 503\r\n\r\n\r\n"),
                    _ => "MSG orders 1 1\r\na\r\n".to_owned(),
                }
            }
            _ => String::new(),
        }
    }
}

#[tokio::test(flavor = "local")]
async fn a_silent_server_is_skipped_for_the_next_given_one() {
    let silent = MockBroker::silent().await;
    let (spare, _) = Node::start(Vec::new()).await;
    let step = json!({ "url": format!("nats://{}", silent.address), "servers": [spare.address] });

    let retries = TestVu::<Nats>::new().run(&step).await.unwrap();

    assert_eq!(retries, 1);
}

#[tokio::test(flavor = "local")]
async fn advertised_servers_are_remembered_after_a_connection_is_closed() {
    let (spare, spare_node) = Node::start(Vec::new()).await;
    let (first, _) = Node::start(vec![spare.address.clone()]).await;
    let url = format!("nats://{}", first.address);
    let step = json!({ "url": url, "publish": "orders", "send": "a", "close": true });
    let mut vu = TestVu::<Nats>::new();
    vu.run(&step).await.unwrap();

    drop(first);
    vu.run(&step).await.unwrap();

    assert_eq!(spare_node.messages.get(), 1);
}

#[tokio::test(flavor = "local")]
async fn a_vu_leaves_a_server_in_lame_duck_mode_without_a_failure() {
    let (spare, spare_node) = Node::start(Vec::new()).await;
    let (first, _) = Node::start(vec![spare.address.clone()]).await;
    let url = format!("nats://{}", first.address);
    let mut vu = TestVu::<Nats>::new();

    for subject in ["retire", "orders"] {
        vu.run(&json!({ "url": url, "publish": subject, "send": "a" })).await.unwrap();
    }

    assert_eq!(spare_node.messages.get(), 1);
}

#[tokio::test(flavor = "local")]
async fn a_consumer_pulls_again_after_its_leader_is_lost() {
    let (server, node) = Node::start(Vec::new()).await;
    let url = format!("nats://{}", server.address);
    let step = json!({ "url": url, "subscribe": "orders", "stream": "s", "group": "g" });

    TestVu::<Nats>::new().run(&step).await.unwrap();

    assert!(node.pulls.get() >= 3);
}
