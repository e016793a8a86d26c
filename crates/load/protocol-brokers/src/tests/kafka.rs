use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::{MockBroker, TestVu, until};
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
    errors: RefCell<Vec<(ApiKey, ResponseError)>>,
    requests: RefCell<Vec<ApiKey>>,
}

impl MockCluster {
    async fn start(errors: &[(ApiKey, ResponseError)]) -> (MockBroker, Rc<Self>) {
        let cluster =
            Rc::new(Self { errors: RefCell::new(errors.to_vec()), requests: RefCell::default() });
        let served = Rc::clone(&cluster);
        (MockBroker::start(move |stream| Rc::clone(&served).serve(stream)).await, cluster)
    }

    async fn serve(self: Rc<Self>, mut stream: TcpStream) -> std::io::Result<()> {
        let port = stream.local_addr()?.port();
        loop {
            let mut request = vec![0_u8; stream.read_u32().await? as usize];
            stream.read_exact(&mut request).await?;
            let api = ApiKey::try_from(i16::from(request[1])).unwrap();
            self.requests.borrow_mut().push(api);

            // A real broker also holds these requests for a while.
            if matches!(api, ApiKey::Fetch | ApiKey::Produce) {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            let body = response(api, &self.take_error(api).to_be_bytes(), port);
            stream.write_all(&with_length(&[&request[4..8], &body[..]].concat())).await?;
        }
    }

    fn take_error(&self, api: ApiKey) -> i16 {
        let mut errors = self.errors.borrow_mut();
        let index = errors.iter().position(|(failing, _)| *failing == api);
        index.map_or(0, |index| errors.remove(index).1.code())
    }

    fn count(&self, api: ApiKey) -> usize {
        self.requests.borrow().iter().filter(|request| **request == api).count()
    }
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

fn publishing_step(broker: &MockBroker) -> Value {
    json!({ "url": format!("kafka://{}", broker.address), "publish": "t", "send": "a" })
}

#[tokio::test(flavor = "local")]
async fn a_consumer_survives_retriable_errors_without_a_rebalance() {
    let (broker, cluster) = MockCluster::start(&[
        (ApiKey::FindCoordinator, ResponseError::RequestTimedOut),
        (ApiKey::ListOffsets, ResponseError::UnknownTopicOrPartition),
        (ApiKey::Fetch, ResponseError::UnknownTopicOrPartition),
        (ApiKey::OffsetCommit, ResponseError::RequestTimedOut),
        (ApiKey::Heartbeat, ResponseError::NotCoordinator),
    ])
    .await;
    let url = format!("kafka://{}", broker.address);
    let step = json!({ "url": url, "subscribe": "t", "group": "g", "wait": "10ms" });
    let mut vu = TestVu::<Kafka>::new();

    let retries = vu.run(&step).await.unwrap();
    until(|| cluster.errors.borrow().is_empty() && cluster.count(ApiKey::Fetch) > 3).await;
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
        let (broker, cluster) = MockCluster::start(&[(ApiKey::Produce, error)].repeat(times)).await;

        let result = TestVu::<Kafka>::new().run(&publishing_step(&broker)).await;

        assert_eq!(result.ok(), retries, "{error:?}");
        assert_eq!(cluster.count(ApiKey::Produce), requests, "{error:?}");
    }
}

#[tokio::test(flavor = "local")]
async fn a_topic_operation_follows_the_controller() {
    let (broker, _) =
        MockCluster::start(&[(ApiKey::DeleteTopics, ResponseError::NotController)]).await;
    let step = json!({ "url": format!("kafka://{}", broker.address), "admin": { "delete": "t" } });

    let retries = TestVu::<Kafka>::new().run(&step).await.unwrap();

    assert_eq!(retries, 1);
}

#[tokio::test(flavor = "local")]
async fn an_expired_login_is_renewed_on_the_same_connection() {
    let (broker, cluster) = MockCluster::start(&[]).await;
    let url = format!("kafka://ann:secret@{}", broker.address);
    let step = json!({ "url": url, "publish": "t", "send": "a" });
    let mut vu = TestVu::<Kafka>::new();
    vu.run(&step).await.unwrap();
    cluster.requests.borrow_mut().clear();

    vu.run(&step).await.unwrap();

    let expected = [ApiKey::SaslHandshake, ApiKey::SaslAuthenticate, ApiKey::Produce];
    assert_eq!(cluster.requests.take(), expected);
}

#[tokio::test(flavor = "local")]
async fn a_silent_bootstrap_broker_is_skipped() {
    let silent = MockBroker::silent().await;
    let (broker, cluster) = MockCluster::start(&[]).await;
    let mut step = publishing_step(&silent);
    step["brokers"] = json!([broker.address]);

    TestVu::<Kafka>::new().run(&step).await.unwrap();

    assert_eq!(cluster.count(ApiKey::Produce), 1);
}
