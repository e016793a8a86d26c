//! Runs `redis` steps against scripted servers that fail and recover.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use hyperscale_mock_server::{MockServer, discard_input};
use hyperscale_net::VuNetwork;
use hyperscale_plan::Secrets;
use hyperscale_protocol::{Keep, KeptResponse, Trace};
use tokio::task::LocalSet;

use super::*;

#[test]
fn commands_with_and_without_a_key_survive_the_death_of_the_named_node() {
    for command in ["INCR orders", "PUBLISH news hello", "MULTI"] {
        run(async {
            let [mut primary, replica] = cluster();
            let mut vu = TestVu::new(&primary);
            vu.send("SET orders 0").await.unwrap();

            primary.kill();
            replica.announce(&[&replica]);
            let interrupted = vu.send(command).await;
            let recovered = vu.send(command).await;

            assert_eq!(interrupted.unwrap_err().outcome, Outcome::Reset);
            assert_eq!(recovered.unwrap(), Outcome::Ok);
            assert_eq!(replica.commands(), [command]);
        });
    }
}

#[test]
fn a_later_workflow_of_the_same_job_finds_the_cluster_without_the_named_node() {
    run(async {
        let [mut primary, replica] = cluster();
        TestVu::new(&primary).send("SET orders 0").await.unwrap();
        primary.kill();
        replica.announce(&[&replica]);
        let other_job = Shared { run: 1, ..Shared::standalone("test", None) };
        let session = Redis::session(&Rc::new(Redis::core(&other_job)));
        let mut stranger = TestVu { session, ..TestVu::new(&primary) };

        let in_same_job = TestVu::new(&primary).send("INCR orders").await;
        let in_other_job = stranger.send("INCR other").await;

        assert_eq!(in_same_job.unwrap(), Outcome::Ok);
        assert_eq!(in_other_job.unwrap_err().outcome, Outcome::Connect);
        assert_eq!(replica.commands(), ["INCR orders"]);
    });
}

#[test]
fn a_frozen_node_is_replaced_while_a_call_still_waits_for_it() {
    run(async {
        let [primary, replica] = cluster();
        let mut vu = TestVu::new(&primary);
        vu.send("SET orders 0").await.unwrap();
        let port = primary.server.address().port();
        let slots =
            vu.session.core.slots_of(&Origin { is_tls: false, host: "127.0.0.1".into(), port });

        primary.state.lock().unwrap().health = Health::Frozen;
        replica.announce(&[&replica]);
        let is_replaced = || slots.borrow().owner(0).is_some_and(|owner| owner.port != port);
        tokio::select! {
            result = vu.send("INCR lost") => panic!("the node was not frozen: {result:?}"),
            () = until(is_replaced) => {}
        }
        vu.send("INCR orders").await.unwrap();

        assert_eq!(replica.commands(), ["INCR orders"]);
    });
}

#[test]
fn every_named_node_is_tried_but_none_is_shut_down_in_place_of_another() {
    run(async {
        let [mut first, second] = cluster();
        first.kill();
        second.announce(&[&second]);
        let mut vu = TestVu::new(&first);
        vu.keys["other_nodes"] = json!([second.server.address().to_string()]);

        vu.send("GET a").await.unwrap();
        let shutdown = vu.send("SHUTDOWN NOSAVE").await;

        assert_eq!(shutdown.unwrap_err().outcome, Outcome::Connect);
        assert_eq!(second.commands(), ["GET a"]);
    });
}

#[test]
fn a_node_behind_a_forwarded_port_is_not_bypassed() {
    run(async {
        let [forwarded, announced] = cluster();
        forwarded.announce(&[&announced]);
        let mut vu = TestVu::new(&forwarded);

        vu.send("GET a").await.unwrap();

        assert_eq!(forwarded.commands(), ["GET a"]);
    });
}

#[test]
fn only_reads_between_readonly_and_readwrite_go_to_the_replica() {
    run(async {
        let [primary, replica] = cluster();
        let mut vu = TestVu::new(&replica);

        for command in ["READONLY", "SET a 1", "GET a", "READWRITE", "GET b"] {
            vu.send(command).await.unwrap();
        }

        assert_eq!(replica.commands(), ["READONLY", "GET a", "READWRITE"]);
        assert_eq!(primary.commands(), ["READONLY", "SET a 1", "READWRITE", "GET b"]);
    });
}

#[test]
fn a_replica_that_the_map_omits_still_gets_its_reads() {
    run(async {
        let [primary, replica] = cluster();
        primary.announce(&[&primary]);
        replica.announce(&[&primary]);
        let moved = format!("MOVED 15495 {}", primary.server.address());
        replica.state.lock().unwrap().errors.push(moved.leak());
        let mut vu = TestVu::new(&replica);

        for command in ["READONLY", "INCR a", "GET a"] {
            vu.send(command).await.unwrap();
        }

        assert_eq!(primary.commands(), ["READONLY", "INCR a"]);
        assert_eq!(replica.commands(), ["READONLY", "INCR a", "GET a"]);
    });
}

#[test]
fn temporary_errors_are_retried_and_recorded() {
    for (error, connections) in
        [("TRYAGAIN", 1), ("CLUSTERDOWN", 1), ("LOADING", 1), ("READONLY", 3), ("NOAUTH", 3)]
    {
        run(async {
            let node = MockNode::refusing(vec![error; 2]);
            let mut vu = TestVu::new(&node);
            vu.keys["password"] = json!("secret");

            let outcome = vu.send("INCR a").await.unwrap();

            assert_eq!(outcome, Outcome::Ok, "{error}");
            let resent = vu.trace.take_resent_failures();
            let resent: Vec<_> =
                resent.iter().map(|result| (result.outcome, result.status)).collect();
            assert_eq!(resent, [(Outcome::Rejected, None); 2]);
            assert_eq!(node.server.connection_count(), connections, "{error}");
        });
    }
}

#[test]
fn an_error_that_lasts_rejects_the_request() {
    for (error, retries) in [("LOADING", 4), ("WRONGTYPE", 0)] {
        run(async {
            let node = MockNode::refusing(vec![error; 9]);
            let mut vu = TestVu::new(&node);

            let outcome = vu.send("INCR a").await.unwrap();

            assert_eq!((outcome, vu.trace.resent.get()), (Outcome::Rejected, retries));
            assert!(vu.trace.has_error_code(error));
        });
    }
}

#[test]
fn a_retry_neither_repeats_nor_reorders_the_commands_of_a_pipeline() {
    for (pipeline, received) in
        [("SET a 1;INCR a", "SET a 1;INCR a;INCR a"), ("INCR a;SET a 1", "INCR a;SET a 1")]
    {
        run(async {
            let node = MockNode::refusing(vec!["TRYAGAIN"]);
            let mut vu = TestVu::new(&node);

            vu.send(pipeline).await.unwrap();

            assert_eq!(node.commands().join(";"), received);
        });
    }
}

#[test]
fn a_step_after_reset_still_runs_as_its_user() {
    run(async {
        let node = MockNode::start();
        let mut vu = TestVu::new(&node);
        vu.keys["password"] = json!("secret");

        vu.send("RESET").await.unwrap();
        vu.send("GET a").await.unwrap();

        assert_eq!(node.commands(), ["AUTH secret", "RESET", "AUTH secret", "GET a"]);
    });
}

#[test]
fn many_logins_close_the_oldest_connections_but_keep_their_settings() {
    run(async {
        let node = MockNode::start();
        let mut vu = TestVu::new(&node);
        vu.send("SELECT 3").await.unwrap();

        for password in 0..40 {
            vu.keys["password"] = json!(password);
            vu.send("GET a").await.unwrap();
        }
        vu.keys["password"] = Value::Null;
        vu.send("GET b").await.unwrap();

        assert!(node.commands().join(";").ends_with("AUTH 39;GET a;SELECT 3;GET b"));
        until(|| node.open_count.load(Ordering::SeqCst) == 16).await;
    });
}

fn run(test: impl Future<Output = ()>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let test = Box::pin(test);
    let limited = async { tokio::time::timeout(Duration::from_secs(30), test).await };
    LocalSet::new().block_on(&runtime, limited).unwrap();
}

async fn until(condition: impl Fn() -> bool) {
    while !condition() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

struct TestVu {
    keys: Value,
    session: Session,
    trace: Trace,
}

impl TestVu {
    fn new(node: &MockNode) -> Self {
        let core = Rc::new(Redis::core(&Shared::standalone("test", None)));
        let keys = json!({ "to": node.server.address().to_string() });
        Self { keys, session: Redis::session(&core), trace: Trace::default() }
    }

    /// Sends commands, which are separated by semicolons.
    async fn send(&mut self, commands: &str) -> Result<Outcome, Failure> {
        let pipeline: Vec<Vec<&str>> =
            commands.split(';').map(|command| command.split(' ').collect()).collect();
        self.keys["pipeline"] = json!(pipeline);
        let call = Redis::prepare(&self.keys, &Files::new()).unwrap();

        let context = VuContext {
            network: &VuNetwork::default(),
            secrets: &Secrets::default(),
            http_client: &(),
            http_connections: &(),
            cookies: None,
            token: None,
        };
        self.trace = Trace::default();
        let mut response = KeptResponse::default();
        let mut answer = Answer::new(&self.trace, Keep::All(1 << 10), &mut response, None);
        Redis::call(&mut self.session, &call, context, &mut answer).await
    }
}

/// Starts a primary that owns all slots, and its replica.
fn cluster() -> [MockNode; 2] {
    let primary = MockNode::start();
    let replica = MockNode::start();
    primary.announce(&[&primary, &replica]);
    replica.announce(&[&primary, &replica]);
    [primary, replica]
}

struct MockNode {
    server: MockServer,
    state: Arc<Mutex<NodeState>>,
    open_count: Arc<AtomicUsize>,
}

#[derive(Default)]
struct NodeState {
    health: Health,
    slot_map: Option<String>,
    /// The error codes for the next `INCR` commands.
    errors: Vec<&'static str>,
    /// The commands so far, except for the client's own probes.
    commands: Vec<String>,
}

#[derive(Default, Clone, Copy)]
enum Health {
    #[default]
    Up,
    Frozen,
    Dead,
}

impl MockNode {
    fn start() -> Self {
        Self::refusing(Vec::new())
    }

    fn refusing(errors: Vec<&'static str>) -> Self {
        let state = Arc::new(Mutex::new(NodeState { errors, ..NodeState::default() }));
        let open_count = Arc::new(AtomicUsize::new(0));

        let served = Arc::clone(&state);
        let counter = Arc::clone(&open_count);
        let server = MockServer::raw(move |stream| {
            counter.fetch_add(1, Ordering::SeqCst);
            let result = serve(&stream, &served);
            counter.fetch_sub(1, Ordering::SeqCst);
            result
        });
        Self { server, state, open_count }
    }

    /// Gives all slots to the first of these nodes, with the others as its replicas.
    fn announce(&self, nodes: &[&Self]) {
        let mut map = format!("*1\r\n*{}\r\n:0\r\n:16383\r\n", 2 + nodes.len());
        for node in nodes {
            map += &format!("*2\r\n+127.0.0.1\r\n:{}\r\n", node.server.address().port());
        }
        self.state.lock().unwrap().slot_map = Some(map);
    }

    fn kill(&mut self) {
        self.server.stop_accepting();
        self.state.lock().unwrap().health = Health::Dead;
    }

    fn commands(&self) -> Vec<String> {
        self.state.lock().unwrap().commands.clone()
    }
}

impl NodeState {
    fn reply_to(&mut self, command: String) -> String {
        if command == "CLUSTER SLOTS" {
            return self.slot_map.as_deref().unwrap_or("-ERR no cluster\r\n").to_owned();
        }

        let error = if command.starts_with("INCR") { self.errors.pop() } else { None };
        if command != "PING" {
            self.commands.push(command);
        }
        error.map_or_else(|| "+OK\r\n".to_owned(), |code| format!("-{code} not now\r\n"))
    }
}

fn serve(mut stream: &std::net::TcpStream, state: &Mutex<NodeState>) -> io::Result<()> {
    let mut lines = BufReader::new(stream).lines().map_while(Result::ok);
    while let Some(header) = lines.next() {
        // Each word follows a line with its length.
        let count: usize = header[1..].parse().unwrap();
        let words: Vec<String> = (0..count).filter_map(|_| lines.nth(1)).collect();

        let health = state.lock().unwrap().health;
        let reply = match health {
            Health::Up => state.lock().unwrap().reply_to(words.join(" ")),
            Health::Frozen => return discard_input(stream),
            Health::Dead => break,
        };
        stream.write_all(reply.as_bytes())?;
    }
    Ok(())
}
