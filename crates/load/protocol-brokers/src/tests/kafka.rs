use std::io::{self, Read as _, Write as _};
use std::net::TcpStream;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use hyperscale_mock_server::MockServer;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;
use serde_json::{Value, json};

use super::{TestVu, until};
use crate::kafka::client::Kafka;

const ZERO: &[u8] = &[0; 4];
const ONE: &[u8] = &[0, 0, 0, 1];
const NULL: &[u8] = &[0xff; 2];
/// A list with the topic `t` and its partition 0, whose fields follow.
const PARTITION: &[u8] = b"\0\0\0\x01\0\x01t\0\0\0\x01\0\0\0\0";
const SESSION_LIFETIME_MS: i64 = 1;

/// A cluster of one broker, with one empty partition.
struct MockCluster {
    /// Each error is returned once.
    errors: Mutex<Vec<(ApiKey, ResponseError)>>,
    requests: Mutex<Vec<ApiKey>>,
}

impl MockCluster {
    fn start(errors: &[(ApiKey, ResponseError)]) -> (MockServer, Arc<Self>) {
        let cluster =
            Arc::new(Self { errors: Mutex::new(errors.to_vec()), requests: Mutex::default() });
        let served = Arc::clone(&cluster);
        (MockServer::raw(move |stream| served.serve(stream)), cluster)
    }

    #[expect(clippy::disallowed_methods, reason = "the broker runs in real time")]
    fn serve(&self, mut stream: TcpStream) -> io::Result<()> {
        let port = stream.local_addr()?.port();
        loop {
            let request = read_request(&mut stream)?;
            let api = ApiKey::try_from(i16::from(request[1])).unwrap();
            self.requests.lock().unwrap().push(api);

            // A real broker also holds these requests for a while.
            if matches!(api, ApiKey::Fetch | ApiKey::Produce) {
                std::thread::sleep(Duration::from_millis(10));
            }
            let body = response(api, &self.take_error(api).to_be_bytes(), port);
            stream.write_all(&with_length(&[&request[4..8], &body[..]].concat()))?;
        }
    }

    fn take_error(&self, api: ApiKey) -> i16 {
        let mut errors = self.errors.lock().unwrap();
        let index = errors.iter().position(|(failing, _)| *failing == api);
        index.map_or(0, |index| errors.remove(index).1.code())
    }

    fn count(&self, api: ApiKey) -> usize {
        self.requests.lock().unwrap().iter().filter(|request| **request == api).count()
    }
}

fn read_request(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let mut request = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut request)?;
    Ok(request)
}

fn with_length(bytes: &[u8]) -> Vec<u8> {
    [&u32::try_from(bytes.len()).unwrap().to_be_bytes()[..], bytes].concat()
}

fn response(api: ApiKey, error: &[u8], port: u16) -> Vec<u8> {
    let broker = [ZERO, b"\0\x09127.0.0.1\0\0", &port.to_be_bytes()].concat();
    match api {
        ApiKey::ApiVersions => {
            let versions: Vec<u8> = (0..40).flat_map(|key| [0, key, 0, 0, 0, 11]).collect();
            [error, &[0, 0, 0, 40], &versions].concat()
        }
        ApiKey::Metadata => {
            [ZERO, ONE, &broker, NULL, NULL, ZERO, ONE, error, b"\0\x01t\0", ONE, &[0; 26]].concat()
        }
        ApiKey::SaslHandshake => [error, ZERO].concat(),
        ApiKey::SaslAuthenticate => {
            [error, NULL, ZERO, &SESSION_LIFETIME_MS.to_be_bytes()].concat()
        }
        ApiKey::Produce => [PARTITION, error, &[0; 28]].concat(),
        ApiKey::ListOffsets => [ZERO, PARTITION, error, &[0; 16]].concat(),
        ApiKey::Fetch => [ZERO, &[0; 6], PARTITION, error, &[0; 36]].concat(),
        ApiKey::FindCoordinator => [ZERO, error, NULL, &broker].concat(),
        ApiKey::JoinGroup => [ZERO, error, ONE, b"\0\x05range\0\x01l\0\x01m", ZERO].concat(),
        ApiKey::SyncGroup => {
            let assignment = [&ZERO[..2], PARTITION, ZERO].concat();
            [ZERO, error, &with_length(&assignment)].concat()
        }
        ApiKey::OffsetFetch => [ZERO, ZERO, error].concat(),
        ApiKey::OffsetCommit => [ZERO, PARTITION, error].concat(),
        ApiKey::DeleteTopics => [ZERO, ONE, b"\0\x01t", error].concat(),
        _ => [ZERO, error].concat(),
    }
}

fn publishing_step(broker: &MockServer) -> Value {
    json!({ "url": format!("kafka://{}", broker.address()), "publish": "t", "send": "a" })
}

#[tokio::test(flavor = "local")]
async fn a_consumer_survives_retriable_errors_without_a_rebalance() {
    let (broker, cluster) = MockCluster::start(&[
        (ApiKey::FindCoordinator, ResponseError::RequestTimedOut),
        (ApiKey::ListOffsets, ResponseError::UnknownTopicOrPartition),
        (ApiKey::Fetch, ResponseError::UnknownTopicOrPartition),
        (ApiKey::OffsetCommit, ResponseError::RequestTimedOut),
        (ApiKey::Heartbeat, ResponseError::NotCoordinator),
    ]);
    let url = format!("kafka://{}", broker.address());
    let step = json!({ "url": url, "subscribe": "t", "group": "g", "wait": "10ms" });
    let mut vu = TestVu::<Kafka>::new();

    let retries = vu.run(&step).await.unwrap();
    until(|| cluster.errors.lock().unwrap().is_empty() && cluster.count(ApiKey::Fetch) > 3).await;
    vu.run(&step).await.unwrap();

    assert!(retries >= 3);
    assert_eq!(cluster.count(ApiKey::JoinGroup), 1);
}

#[tokio::test(flavor = "local")]
async fn a_producer_follows_the_leader_but_does_not_resend_an_appended_batch() {
    for (error, times, retries, requests) in [
        (ResponseError::NotLeaderOrFollower, 2, Some(2), 3),
        (ResponseError::NotEnoughReplicas, 10, None, 6),
        (ResponseError::NotEnoughReplicasAfterAppend, 1, None, 1),
        (ResponseError::TopicAuthorizationFailed, 1, None, 1),
    ] {
        let (broker, cluster) = MockCluster::start(&[(ApiKey::Produce, error)].repeat(times));

        let result = TestVu::<Kafka>::new().run(&publishing_step(&broker)).await;

        assert_eq!(result.ok(), retries, "{error:?}");
        assert_eq!(cluster.count(ApiKey::Produce), requests, "{error:?}");
    }
}

#[tokio::test(flavor = "local")]
async fn a_topic_operation_follows_the_controller() {
    let (broker, _) = MockCluster::start(&[(ApiKey::DeleteTopics, ResponseError::NotController)]);
    let step =
        json!({ "url": format!("kafka://{}", broker.address()), "admin": { "delete": "t" } });

    let retries = TestVu::<Kafka>::new().run(&step).await.unwrap();

    assert_eq!(retries, 1);
}

#[tokio::test(flavor = "local")]
async fn an_expired_login_is_renewed_on_the_same_connection() {
    let (broker, cluster) = MockCluster::start(&[]);
    let url = format!("kafka://ann:secret@{}", broker.address());
    let step = json!({ "url": url, "publish": "t", "send": "a" });
    let mut vu = TestVu::<Kafka>::new();
    vu.run(&step).await.unwrap();
    cluster.requests.lock().unwrap().clear();

    vu.run(&step).await.unwrap();

    let expected = [ApiKey::SaslHandshake, ApiKey::SaslAuthenticate, ApiKey::Produce];
    assert_eq!(*cluster.requests.lock().unwrap(), expected);
}

#[tokio::test(flavor = "local")]
async fn a_silent_bootstrap_broker_is_skipped() {
    let silent = MockServer::silent();
    let (broker, cluster) = MockCluster::start(&[]);
    let mut step = publishing_step(&silent);
    step["brokers"] = json!([broker.address()]);

    TestVu::<Kafka>::new().run(&step).await.unwrap();

    assert_eq!(cluster.count(ApiKey::Produce), 1);
}
