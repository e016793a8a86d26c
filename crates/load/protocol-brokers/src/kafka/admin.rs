//! Creates, deletes, and lists topics.

use hyperscale_net::{Failure, Origin};
use hyperscale_protocol::Trace;
use hyperscale_protocol::wire::protocol_violation;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::{CreateTopicsRequest, DeleteTopicsRequest, MetadataResponse};
use kafka_protocol::protocol::StrBytes;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::kafka::api::{BROKER_TIMEOUT_MS, check_error, kafka_string, topic_name};
use crate::kafka::cluster::{Cluster, MissingTopic};
use crate::kafka::retry::{Backoff, into_temporary, is_temporary};

/// A topic operation of a script.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Admin {
    Create { topic: String, partitions: i32, replicas: i16, configs: Vec<(String, String)> },
    Delete(String),
    List,
}

impl Admin {
    /// Performs the operation. Only `List` returns a value for the script.
    pub(super) async fn run(
        &self,
        cluster: &mut Cluster,
        trace: &Trace,
    ) -> Result<Option<Value>, Failure> {
        let mut backoff = Backoff::default();
        loop {
            match self.attempt(cluster, trace).await {
                Err(failure) if is_temporary(&failure) => backoff.wait(failure, trace).await?,
                result => return result,
            }
        }
    }

    async fn attempt(
        &self,
        cluster: &mut Cluster,
        trace: &Trace,
    ) -> Result<Option<Value>, Failure> {
        // `None` asks for all topics. The other operations only need to find the controller.
        let topics: Option<&[&str]> = if matches!(self, Self::List) { None } else { Some(&[]) };
        // `Report` keeps the broker from creating topics automatically.
        let metadata = cluster.metadata(topics, MissingTopic::Report, trace).await?;
        let controller = find_controller(cluster, &metadata)?;

        match self {
            Self::List => return Ok(Some(list_topics(&metadata))),
            Self::Create { topic, partitions, replicas, configs } => {
                let configs = configs.iter().map(|(name, value)| {
                    CreatableTopicConfig::default()
                        .with_name(kafka_string(name))
                        .with_value(Some(kafka_string(value)))
                });
                let topic = CreatableTopic::default()
                    .with_name(topic_name(topic))
                    .with_num_partitions(*partitions)
                    .with_replication_factor(*replicas)
                    .with_configs(configs.collect());
                create_topic(cluster, &controller, topic, trace).await?;
            }
            Self::Delete(topic) => delete_topic(cluster, &controller, topic, trace).await?,
        }
        Ok(None)
    }
}

/// Returns the broker that manages topics, or the first broker if the metadata names none.
pub(super) fn find_controller(
    cluster: &Cluster,
    metadata: &MetadataResponse,
) -> Result<Origin, Failure> {
    let controller = metadata
        .brokers
        .iter()
        .find(|broker| broker.node_id == metadata.controller_id)
        .or(metadata.brokers.first())
        .ok_or_else(|| protocol_violation("the cluster has no broker"))?;
    cluster.origin(&controller.host, controller.port)
}

/// Creates a topic unless it exists.
pub(super) async fn create_topic(
    cluster: &mut Cluster,
    controller: &Origin,
    topic: CreatableTopic,
    trace: &Trace,
) -> Result<(), Failure> {
    let request = CreateTopicsRequest::default().with_topics(vec![topic]);
    let response = cluster.request(controller, &request, trace).await?;

    for result in &response.topics {
        if result.error_code != ResponseError::TopicAlreadyExists.code() {
            check_admin_error(result.error_code, result.error_message.as_ref())?;
        }
    }
    Ok(())
}

async fn delete_topic(
    cluster: &mut Cluster,
    controller: &Origin,
    topic: &str,
    trace: &Trace,
) -> Result<(), Failure> {
    let request = DeleteTopicsRequest::default()
        .with_topic_names(vec![topic_name(topic)])
        .with_timeout_ms(BROKER_TIMEOUT_MS);
    let response = cluster.request(controller, &request, trace).await?;
    response.responses.iter().try_for_each(|result| check_admin_error(result.error_code, None))
}

/// Marks the errors after which the operation has not begun, and can be repeated.
fn check_admin_error(code: i16, details: Option<&StrBytes>) -> Result<(), Failure> {
    let result = check_error(code, details);
    match ResponseError::try_from_code(code) {
        Some(ResponseError::NotController | ResponseError::ThrottlingQuotaExceeded) => {
            result.map_err(into_temporary)
        }
        _ => result,
    }
}

/// Returns a list with the name and the number of partitions of each topic.
fn list_topics(metadata: &MetadataResponse) -> Value {
    let topics = metadata.topics.iter().map(|topic| {
        let name = topic.name.as_ref().map(|name| name.as_str());
        json!([name, topic.partitions.len()])
    });
    topics.collect()
}
