//! Fetches a consumer's partitions into its inbox, where the messages wait for the VU's steps.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Context, Poll};

use hyperscale_net::{Failure, Origin};
use hyperscale_protocol::Trace;
use hyperscale_protocol::wire::{protocol_violation, refused};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{BrokerId, FetchRequest, ListOffsetsRequest};
use kafka_protocol::records::Record;

use crate::broker::delivery::{Delivery, PERMANENT_ASSIGNMENT};
use crate::broker::state::SharedState;
use crate::kafka::api::topic_name;
use crate::kafka::batches;
use crate::kafka::cluster::Cluster;
use crate::kafka::group::Offsets;
use crate::kafka::retry::check_read_error;

/// The times of `ListOffsets` that stand for the end and the start of a partition.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
/// The replica ID of a client that is not a broker.
const CONSUMER_REPLICA_ID: BrokerId = BrokerId(-1);
/// How long a broker holds a fetch while it has no messages.
const FETCH_WAIT_MS: i32 = 250;
const FETCH_BYTES: i32 = 1 << 20;

pub(super) struct Fetcher {
    pub(super) topic: String,
    /// Whether a partition without an offset starts at its earliest message, or at its end.
    is_from_start: bool,
    pub(super) state: SharedState,
    /// The index of the inbox in `state`.
    pub(super) inbox: usize,
    pub(super) next_offsets: RefCell<Offsets>,
    /// Changes whenever a group assigns partitions. Other members may have read a partition between
    /// two assignments, so a gap between their messages does not count as a loss.
    assignment: Cell<u64>,
    /// Counts the bytes of the consumer's requests, which belong to no step.
    pub(super) trace: Trace,
}

impl Fetcher {
    pub(super) fn new(topic: &str, is_from_start: bool, state: &SharedState, inbox: usize) -> Self {
        Self {
            topic: topic.to_owned(),
            is_from_start,
            state: Rc::clone(state),
            inbox,
            next_offsets: RefCell::default(),
            assignment: Cell::new(PERMANENT_ASSIGNMENT),
            trace: Trace::default(),
        }
    }

    /// Continues at these offsets, after a group has assigned partitions.
    pub(super) fn start_assignment(&self, offsets: Offsets) {
        self.next_offsets.replace(offsets);
        self.assignment.set(fastrand::u64(..));
    }

    /// Fails the next step that waits for messages.
    pub(super) fn report_failure(&self, failure: Failure) {
        let state = &mut *self.state.borrow_mut();
        state.pending_failure = Some(failure);
        state.wake_step();
    }

    /// Sets the next offset of a partition to its start or its end. With `since_ms`, the first
    /// message since that time replaces the end.
    pub(super) async fn reset_offset(
        &self,
        cluster: &mut Cluster,
        leader: &Origin,
        partition: i32,
        since_ms: Option<i64>,
    ) -> Result<(), Failure> {
        // The end is looked up before `since_ms`, so that a message that is published between the
        // two requests is not skipped.
        let time = if self.is_from_start { EARLIEST } else { LATEST };
        let mut offset = self.offset_at(cluster, leader, partition, time).await?;

        // The consumer passes the time of its subscription for a partition that it finds later, so
        // that it gets the messages that were published in between.
        if let Some(since_ms) = since_ms
            && !self.is_from_start
        {
            match self.offset_at(cluster, leader, partition, since_ms).await? {
                // There is no message since that time.
                ..0 => {}
                first => offset = offset.min(first),
            }
        }

        self.next_offsets.borrow_mut().insert(partition, offset);
        Ok(())
    }

    /// Looks up the offset for a time in milliseconds, [`EARLIEST`], or [`LATEST`]. The offset is
    /// negative if there is no message at or after that time.
    async fn offset_at(
        &self,
        cluster: &mut Cluster,
        leader: &Origin,
        partition: i32,
        time: i64,
    ) -> Result<i64, Failure> {
        let partition =
            ListOffsetsPartition::default().with_partition_index(partition).with_timestamp(time);
        let topic = ListOffsetsTopic::default()
            .with_name(topic_name(&self.topic))
            .with_partitions(vec![partition]);
        let request = ListOffsetsRequest::default()
            .with_replica_id(CONSUMER_REPLICA_ID)
            .with_topics(vec![topic]);
        let response = cluster.request(leader, &request, &self.trace).await?;

        let result = response
            .topics
            .iter()
            .find_map(|topic| topic.partitions.first())
            .ok_or_else(|| protocol_violation("the broker names no offset"))?;
        check_read_error(result.error_code)?;
        Ok(result.offset)
    }

    /// Keeps fetching from one broker until an error occurs, such as a change of leader.
    /// `partitions` must not be empty.
    pub(super) async fn fetch(
        &self,
        mut cluster: Cluster,
        leader: &Origin,
        partitions: &[i32],
    ) -> Result<(), Failure> {
        let mut partitions = partitions.to_vec();
        loop {
            poll_fn(|cx| self.poll_room(cx)).await;

            // The first partitions can fill a response, so the order rotates.
            partitions.rotate_left(1);
            let request = self.fetch_request(&partitions);
            let response = cluster.request(leader, &request, &self.trace).await?;
            check_read_error(response.error_code)?;

            for data in response.responses.into_iter().flat_map(|topic| topic.partitions) {
                if data.error_code == ResponseError::OffsetOutOfRange.code() {
                    // One step fails, and the partition continues at its end, or at its start with
                    // `from: earliest`.
                    self.report_failure(refused(
                        "OffsetOutOfRange: the broker no longer has the next message",
                    ));
                    self.reset_offset(&mut cluster, leader, data.partition_index, None).await?;
                } else {
                    check_read_error(data.error_code)?;
                    self.deliver_records(data)?;
                }
            }
        }
    }

    /// Hands the retries so far to the next step.
    pub(super) fn report_retries(&self) {
        self.state.borrow_mut().traffic.retries += self.trace.resent.take();
        // The outcomes belong to no step, and must not pile up.
        self.trace.take_resent_failures();
    }

    /// Hands the traffic so far to the next step, and is pending while the inboxes are full.
    fn poll_room(&self, cx: &Context<'_>) -> Poll<()> {
        let state = &mut *self.state.borrow_mut();
        state.traffic.bytes_sent += usize::try_from(self.trace.bytes_out.take()).unwrap_or(0);
        state.traffic.bytes_received += usize::try_from(self.trace.bytes_in.take()).unwrap_or(0);

        state.register_reader(cx);
        if state.is_full() { Poll::Pending } else { Poll::Ready(()) }
    }

    fn fetch_request(&self, partitions: &[i32]) -> FetchRequest {
        let next_offsets = self.next_offsets.borrow();
        let partitions = partitions.iter().map(|partition| {
            FetchPartition::default()
                .with_partition(*partition)
                .with_fetch_offset(next_offsets.get(partition).copied().unwrap_or(0))
                .with_partition_max_bytes(FETCH_BYTES)
        });
        let topic = FetchTopic::default()
            .with_topic(topic_name(&self.topic))
            .with_partitions(partitions.collect());

        FetchRequest::default()
            .with_max_wait_ms(FETCH_WAIT_MS)
            .with_min_bytes(1)
            .with_max_bytes(FETCH_BYTES)
            .with_topics(vec![topic])
    }

    /// Queues the fetched messages of a partition, and advances its next offset.
    fn deliver_records(&self, data: PartitionData) -> Result<(), Failure> {
        let state = &mut *self.state.borrow_mut();
        let mut next_offsets = self.next_offsets.borrow_mut();
        let next_offset = next_offsets
            .get_mut(&data.partition_index)
            .ok_or_else(|| protocol_violation("the broker sent another partition"))?;
        // The step is on the same thread, so it runs only after the messages are queued.
        state.wake_step();

        // `decode_next` ignores a last batch that the broker has cut off at the size limit.
        let mut encoded = data.records.unwrap_or_default();
        while let Some(batch) = batches::decode_next(&mut encoded)? {
            // Batches that do not fit are fetched again.
            if state.is_full() {
                break;
            }

            // Control records are transaction markers. Messages of uncommitted transactions are
            // delivered like any others. The broker sends whole batches, so the first one can begin
            // before the requested offset.
            for record in batch.records {
                if !record.control && record.offset >= *next_offset {
                    let delivery =
                        self.to_delivery(record, data.partition_index, data.high_watermark);
                    state.deliver(self.inbox, delivery)?;
                }
            }
            *next_offset = batch.next_offset.max(*next_offset);
        }
        Ok(())
    }

    fn to_delivery(&self, record: Record, partition: i32, high_watermark: i64) -> Delivery {
        Delivery {
            topic: self.topic.clone(),
            payload: record.value.unwrap_or_default(),
            headers: record
                .headers
                .into_iter()
                .map(|(name, value)| (name.to_string(), value.unwrap_or_default()))
                .collect(),
            assignment: Some(self.assignment.get()),
            // The time is set when the message is queued.
            arrived_at: 0,
            offset: record.offset,
            ack_subject: None,
            key: record.key,
            partition: Some(partition),
            // Scripts read this as `highWaterMark`.
            end_offset: high_watermark,
            time_ms: record.timestamp,
        }
    }
}
