//! A VU's Kafka client. It publishes within a step, and starts a task for each subscription.

use std::collections::BTreeMap;
use std::rc::Rc;

use hyperscale_net::{Failure, Origin, clock};
use hyperscale_protocol::server_url::{Scheme, ServerUrl};
use hyperscale_protocol::spec::Spec;
use hyperscale_protocol::wire::protocol_violation;
use hyperscale_protocol::{BackgroundTask, Keys, PrepareError, Shared, Trace, VuContext};
use kafka_protocol::messages::produce_request::PartitionProduceData;
use kafka_protocol::records::Record;
use serde_json::Value;

use crate::broker::client::Broker;
use crate::broker::delivery::Delivery;
use crate::broker::stamp::{STAMP_HEADER, Stamper};
use crate::broker::state::SharedState;
use crate::broker::step::{Message, Server, Step};
use crate::kafka::api::kafka_string;
use crate::kafka::batches;
use crate::kafka::cluster::{Cluster, Leaders, MissingTopic};
use crate::kafka::connection::Login;
use crate::kafka::consumer::Consumer;
use crate::kafka::options::{Entry, Options, read_login};
use crate::kafka::partitioner::{PartitionRotation, hash_key};

pub(crate) struct Kafka {
    cluster: Cluster,
    state: SharedState,
    consumers: Vec<RunningConsumer>,
    rotation: PartitionRotation,
    /// The last publish failed or timed out, so its partition may have a new leader.
    has_failed: bool,
    /// The broker to which the last batch went.
    last_leader: Option<Origin>,
}

struct RunningConsumer {
    consumer: Rc<Consumer>,
    /// Dropping this stops the consumer's task.
    task: BackgroundTask,
}

impl Broker for Kafka {
    const SPEC: Spec = crate::kafka::spec::SPEC;
    const SCHEMES: &[Scheme] = &[("kafka", 9092, false), ("kafkas", 9093, true)];
    type Login = Login;
    type Options = Options;

    fn read_keys(
        keys: &Keys<'_>,
        url: &ServerUrl,
        step: &mut Step,
    ) -> Result<(Login, Options), PrepareError> {
        Ok((read_login(keys, url)?, Options::read(keys, step)?))
    }

    fn other_servers(login: &Login) -> &[Origin] {
        &login.brokers
    }

    fn is_shared(_topic: &str, options: &Options) -> bool {
        options.topic.group.is_some()
    }

    fn subscription_name(options: &Options) -> &str {
        &options.subscription_name
    }

    fn batch_size(options: &Options) -> u32 {
        options.entries.len().try_into().unwrap_or(u32::MAX)
    }

    async fn open(
        shared: &Shared,
        server: &Server<Login>,
        state: &SharedState,
        _vu: VuContext<'_>,
        trace: &Trace,
    ) -> Result<Self, Failure> {
        // A request without topics checks the login, and discovers the other brokers.
        let pool = Rc::clone(&state.borrow().servers);
        let mut cluster = Cluster::with_pool(shared, Rc::new(server.clone()), pool);
        cluster.metadata(Some(&[]), MissingTopic::Report, trace).await?;

        Ok(Self {
            cluster,
            state: Rc::clone(state),
            consumers: Vec::new(),
            rotation: PartitionRotation::new(),
            has_failed: false,
            last_leader: None,
        })
    }

    async fn subscribe(
        &mut self,
        topic: &str,
        inbox: usize,
        options: &Options,
    ) -> Result<(), Failure> {
        let consumer = Rc::new(Consumer::new(topic, options.topic.clone(), &self.state, inbox));
        let task =
            BackgroundTask::new(Rc::clone(&consumer).run(self.cluster.for_background_task()));
        consumer.wait_until_ready().await?;

        self.consumers.push(RunningConsumer { consumer, task });
        Ok(())
    }

    async fn publish(
        &mut self,
        message: &Message,
        options: &Options,
        stamper: &mut Stamper,
        trace: &Trace,
    ) -> Result<Option<Delivery>, Failure> {
        if self.has_failed {
            // The old leader may be down, so other brokers are asked for the new one first.
            self.cluster.forget_leaders();
            if let Some(leader) = self.last_leader.take() {
                self.cluster.demote(&leader);
            }
        }
        self.cluster.drop_closed_connections();
        if !trace.is_retry.get() {
            self.rotation.start_step();
        }

        // The flag is set in advance, because a timeout drops this future.
        self.has_failed = true;
        self.produce(message, options, stamper, trace).await?;
        self.has_failed = false;
        Ok(None)
    }

    fn has_admin_operation(options: &Options) -> bool {
        options.admin.is_some()
    }

    async fn run_admin_operation(
        &mut self,
        options: &Options,
        trace: &Trace,
    ) -> Result<Option<Value>, Failure> {
        let Some(admin) = &options.admin else { return Ok(None) };
        admin.run(&mut self.cluster, trace).await
    }

    fn acknowledge(&mut self, inbox: usize, delivery: &Delivery) -> Result<(), Failure> {
        for RunningConsumer { consumer, .. } in &self.consumers {
            if consumer.inbox() == inbox {
                consumer.mark_consumed(delivery);
            }
        }
        Ok(())
    }

    async fn close(&mut self) -> Result<(), Failure> {
        for RunningConsumer { consumer, task } in std::mem::take(&mut self.consumers) {
            // A running task would rejoin the group.
            drop(task);
            consumer.leave_group(&mut self.cluster).await?;
        }
        Ok(())
    }
}

impl Kafka {
    /// Sends a step's messages, with one batch per partition and one request per leader.
    async fn produce(
        &mut self,
        message: &Message,
        options: &Options,
        stamper: &mut Stamper,
        trace: &Trace,
    ) -> Result<(), Failure> {
        // The list has each partition's leading broker, or `None`. At least one partition has a
        // leader. `if_missing` says whether the broker may create the topic.
        let leaders = self.cluster.leaders(&message.topic, options.topic.if_missing, trace).await?;
        let records_by_partition =
            self.build_records(message, &options.entries, &leaders, stamper)?;

        let mut batches_by_leader = Vec::<(Origin, Vec<PartitionProduceData>)>::new();
        for (partition, records) in records_by_partition {
            let cached_leader =
                usize::try_from(partition).ok().and_then(|index| leaders.get(index)?.clone());
            let leader = match cached_leader {
                Some(leader) => leader,
                // This waits for an election, or reports that the partition does not exist.
                None => Box::pin(self.cluster.leader(&message.topic, partition, trace)).await?,
            };
            let batch = PartitionProduceData::default()
                .with_index(partition)
                .with_records(Some(batches::encode(&records, options.compression)?));
            match batches_by_leader.iter_mut().find(|(known, _)| *known == leader) {
                Some((_, batches)) => batches.push(batch),
                None => batches_by_leader.push((leader, vec![batch])),
            }
        }

        for (leader, batches) in batches_by_leader {
            // If this request fails or times out, the next `publish` asks other brokers for
            // metadata first. Batches that earlier leaders have stored are not undone.
            let leader = self.last_leader.insert(leader);
            self.cluster.produce(leader, &message.topic, batches, options.acks, trace).await?;
        }
        Ok(())
    }

    /// Turns the entries into records, grouped by partition. `message` supplies their topic, and
    /// says whether they get a stamp, from which consumers measure latency and losses.
    fn build_records(
        &mut self,
        message: &Message,
        entries: &[Entry],
        leaders: &Leaders,
        stamper: &mut Stamper,
    ) -> Result<BTreeMap<i32, Vec<Record>>, Failure> {
        let partition_count = u32::try_from(leaders.len()).map_err(protocol_violation)?;
        let now_ms = clock::wall_millis().cast_signed();
        // Messages without a key share one partition, which rotates among those with a leader. It
        // changes with each step, but not for a retry.
        let keyless_partition = self.rotation.partition(leaders);

        let mut records_by_partition = BTreeMap::<i32, Vec<Record>>::new();
        // The entries are a script's batch, or else one or more copies of the step's message.
        for Entry { key, value, headers, partition, time_ms } in entries.iter().cloned() {
            let partition = partition.unwrap_or_else(|| {
                // The hash is that of Kafka's Java client, so a key gets the same partition.
                let selector = key.as_deref().map_or(keyless_partition, hash_key);
                (selector % partition_count).cast_signed()
            });
            let stamp = stamper
                .next_stamp(message, partition.cast_unsigned().into())
                .map(|stamp| (STAMP_HEADER.to_owned(), stamp.into()));
            let headers = headers.into_iter().chain(stamp);

            let records = records_by_partition.entry(partition).or_default();
            let index = i32::try_from(records.len()).map_err(protocol_violation)?;
            records.push(Record {
                headers: headers.map(|(name, value)| (kafka_string(&name), Some(value))).collect(),
                ..batches::record(index, time_ms.unwrap_or(now_ms), key, value)
            });
        }
        Ok(records_by_partition)
    }
}
