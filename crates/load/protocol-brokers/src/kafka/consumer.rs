//! A subscription: a task that fetches the partitions of a topic into an inbox, even between the
//! steps of its VU.
//!
//! The task works in rounds. A round looks up the leaders, joins the consumer group if
//! necessary, and then fetches until leaders or group members change, or something fails. Functions
//! return `None` when such a change requires a new round. A temporary error also starts a new
//! round, and fails a step only if it persists.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;
use std::time::{Duration, Instant};

use futures_util::future::{select, select_all};
use hyperscale_net::{Failure, FailureKind, Origin, clock};
use hyperscale_protocol::Trace;

use crate::broker::delivery::Delivery;
use crate::broker::state::SharedState;
use crate::kafka::cluster::{Cluster, Leaders, MissingTopic, find_leader};
use crate::kafka::fetch::Fetcher;
use crate::kafka::group::{GroupState, Member, Membership, Offsets};
use crate::kafka::options::TopicOptions;
use crate::kafka::retry::{Backoff, into_final, is_temporary};

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
const PAUSE_AFTER_CHANGE: Duration = Duration::from_millis(50);
const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(1);
/// This is `retry.backoff.ms` of the Java client.
const PAUSE_BEFORE_RETRY: Duration = Duration::from_millis(100);
/// Temporary errors fail steps once the consumer has not worked for this long.
const RETRY_PERIOD: Duration = Duration::from_secs(30);

pub(super) struct Consumer {
    options: TopicOptions,
    /// Knows the next offsets to fetch, and fills the inbox.
    fetcher: Fetcher,
    /// The offsets after the messages that steps have taken from the inbox. These are committed.
    consumed: RefCell<Offsets>,
    /// The identity in the group, which is kept between rounds.
    member: RefCell<Option<Member>>,
    /// It is kept between rounds, because joining again would pause the whole group.
    assignment: RefCell<Option<Assignment>>,
    outage: RefCell<Option<Outage>>,
    /// Whether any round has determined its start offsets.
    is_ready: Cell<bool>,
    subscribed_at_ms: i64,
}

#[derive(Clone)]
struct Assignment {
    partitions: Vec<i32>,
    /// The number of partitions that the topic had. A change requires a rebalance.
    topic_size: usize,
}

/// A series of failed rounds.
struct Outage {
    since: Instant,
    /// The message of the latest failure that was left for a step.
    reported: Option<String>,
    has_failed_a_step: bool,
}

/// The partitions that are fetched from one broker.
struct FetchTarget<'a> {
    leader: &'a Origin,
    partitions: Vec<i32>,
}

impl Consumer {
    pub(super) fn new(
        topic: &str,
        options: TopicOptions,
        state: &SharedState,
        inbox: usize,
    ) -> Self {
        Self {
            fetcher: Fetcher::new(topic, options.is_from_start, state, inbox),
            options,
            consumed: RefCell::default(),
            member: RefCell::default(),
            assignment: RefCell::default(),
            outage: RefCell::default(),
            is_ready: Cell::new(false),
            subscribed_at_ms: clock::wall_millis().cast_signed(),
        }
    }

    /// Runs rounds until the task is dropped.
    pub(super) async fn run(self: Rc<Self>, mut cluster: Cluster) {
        loop {
            let pause = match Box::pin(self.run_round(&mut cluster)).await {
                Ok(()) => PAUSE_AFTER_CHANGE,
                Err(failure) => self.on_failure(failure),
            };
            self.fetcher.report_retries();
            clock::sleep_until(clock::now() + pause).await;
        }
    }

    /// Counts a retry or fails a step, and returns the pause before the next round.
    fn on_failure(&self, failure: Failure) -> Duration {
        let now = clock::now();
        let mut outage = self.outage.borrow_mut();
        let outage =
            outage.get_or_insert(Outage { since: now, reported: None, has_failed_a_step: false });
        if is_temporary(&failure) && now < outage.since + RETRY_PERIOD {
            self.trace().count_resend();
            return PAUSE_BEFORE_RETRY;
        }

        let is_pending = self.fetcher.state.borrow().pending_failure.is_some();
        outage.has_failed_a_step |= outage.reported.is_some() && !is_pending;
        outage.reported = Some(failure.message.clone());
        self.fetcher.report_failure(into_final(failure));
        PAUSE_AFTER_FAILURE
    }

    /// Keeps an outage that has already failed a step from failing another after the recovery.
    fn end_outage(&self) {
        if let Some(Outage { reported: Some(message), has_failed_a_step: true, .. }) =
            self.outage.take()
        {
            let state = &mut *self.fetcher.state.borrow_mut();
            state.pending_failure.take_if(|failure| failure.message == message);
        }
    }

    /// Returns once the start offsets are known, so that no later message is missed.
    pub(super) async fn wait_until_ready(&self) -> Result<(), Failure> {
        poll_fn(|cx| {
            if self.is_ready.get() {
                return Poll::Ready(Ok(()));
            }
            self.fetcher.state.borrow_mut().poll_failure(cx).map(Err)
        })
        .await
    }

    pub(super) const fn inbox(&self) -> usize {
        self.fetcher.inbox
    }

    /// Includes a message in the next commit.
    pub(super) fn mark_consumed(&self, delivery: &Delivery) {
        if let Some(partition) = delivery.partition {
            self.consumed.borrow_mut().insert(partition, delivery.offset.saturating_add(1));
        }
    }

    pub(super) async fn leave_group(&self, cluster: &mut Cluster) -> Result<(), Failure> {
        let mut backoff = Backoff::default();
        let mut result = self.commit_and_leave(cluster).await;
        while let Err(failure) = result {
            if !is_temporary(&failure) && failure.kind != FailureKind::Refused {
                return Err(failure);
            }
            backoff.wait(failure, self.trace()).await?;
            self.fetcher.report_retries();

            result = self.refresh_coordinator(cluster).await.map(drop);
            if result.is_ok() {
                result = self.commit_and_leave(cluster).await;
            }
        }
        Ok(())
    }

    async fn commit_and_leave(&self, cluster: &mut Cluster) -> Result<(), Failure> {
        let Some(member) = self.member.borrow().clone() else { return Ok(()) };
        self.commit(cluster).await?;
        member.leave(cluster, self.trace()).await
    }

    /// Returns the updated member, or `None` if the consumer has not joined a group.
    async fn refresh_coordinator(&self, cluster: &mut Cluster) -> Result<Option<Member>, Failure> {
        let Some(member) = self.member.borrow().clone() else { return Ok(None) };
        let member = member.with_current_coordinator(cluster, self.trace()).await?;
        self.member.replace(Some(member.clone()));
        Ok(Some(member))
    }

    /// Returns `Ok` when leaders or group members have changed.
    async fn run_round(&self, cluster: &mut Cluster) -> Result<(), Failure> {
        cluster.forget_leaders();
        let leaders = cluster.leaders(self.topic(), self.options.if_missing, self.trace()).await?;

        let mut member = None;
        let partitions = if let Some(group) = &self.options.group {
            let Some(membership) = self.ensure_membership(cluster, group, leaders.len()).await?
            else {
                return Ok(());
            };
            member = Some(membership.member);
            membership.partitions
        } else if let Some(partition) = self.options.partition {
            vec![partition]
        } else {
            (0..).take(leaders.len()).collect()
        };
        let targets = self.prepare_fetches(cluster, &leaders, partitions).await?;

        // The start offsets are committed too, so that a later owner of a partition skips nothing.
        for (partition, offset) in self.fetcher.next_offsets.borrow().iter() {
            self.consumed.borrow_mut().entry(*partition).or_insert(*offset);
        }
        self.is_ready.set(true);
        self.fetcher.state.borrow_mut().wake_step();

        self.fetch_until_change(cluster, &targets, &leaders, member.as_ref()).await
    }

    /// Keeps the previous assignment if the coordinator confirms it, and joins the group otherwise.
    async fn ensure_membership(
        &self,
        cluster: &mut Cluster,
        group: &str,
        topic_size: usize,
    ) -> Result<Option<Membership>, Failure> {
        let previous = self.assignment.borrow().clone();
        if let Some(member) = self.refresh_coordinator(cluster).await?
            && let Some(previous) = previous
            && previous.topic_size == topic_size
            && member.heartbeat(cluster, self.trace()).await? == GroupState::Stable
        {
            return Ok(Some(Membership { member, partitions: previous.partitions }));
        }

        self.assignment.replace(None);
        let joined = self.join_group(cluster, group).await?;
        if let Some(Membership { partitions, .. }) = &joined {
            self.assignment
                .replace(Some(Assignment { partitions: partitions.clone(), topic_size }));
        }
        Ok(joined)
    }

    /// Joins or rejoins the group, and continues its partitions at their committed offsets.
    async fn join_group(
        &self,
        cluster: &mut Cluster,
        group: &str,
    ) -> Result<Option<Membership>, Failure> {
        // Unconsumed messages go to the next owner of their partition.
        self.fetcher.state.borrow_mut().discard_messages(self.inbox());
        self.commit_or_postpone(cluster).await?;

        // `join` also updates `self.member`, even if another attempt is needed.
        let joined = Member::join(&self.member, cluster, group, self.topic(), self.trace()).await?;
        let Some(Membership { member, partitions }) = &joined else { return Ok(None) };
        // This omits partitions without a committed offset. Unless they have a local offset,
        // `prepare_fetches` decides where they start.
        let committed =
            member.committed_offsets(cluster, self.topic(), partitions, self.trace()).await?;
        let Some(mut offsets) = committed else { return Ok(None) };

        // A commit during a rebalance may have been refused, so the local offsets can be ahead.
        for (partition, consumed) in self.consumed.take() {
            if partitions.contains(&partition) {
                let offset = offsets.entry(partition).or_insert(consumed);
                *offset = consumed.max(*offset);
            }
        }

        // This also starts a new period for counting losses. Messages that other members consumed
        // in the meantime leave a gap, but are not lost.
        self.fetcher.start_assignment(offsets);
        Ok(joined)
    }

    /// Groups the partitions by leader, and gives a start offset to those that have none.
    async fn prepare_fetches<'a>(
        &self,
        cluster: &mut Cluster,
        leaders: &'a Leaders,
        partitions: Vec<i32>,
    ) -> Result<Vec<FetchTarget<'a>>, Failure> {
        // A partition that appears in a later round may have got messages since the subscription,
        // so it starts at that time. In a group, the committed offsets decide instead.
        let catches_up = self.is_ready.get() && self.options.group.is_none();
        let since_ms = catches_up.then_some(self.subscribed_at_ms);

        let mut targets = Vec::<FetchTarget<'_>>::new();
        for partition in partitions {
            // A new round begins once the partition has a leader. A partition that does not exist
            // is an error.
            let Some(leader) = find_leader(leaders, partition)? else { continue };

            // `reset_offset` asks the leader for the start offset: the earliest one with
            // `from: earliest`, or else the one at `since_ms` or the end.
            let has_offset = self.fetcher.next_offsets.borrow().contains_key(&partition);
            if !has_offset {
                self.fetcher.reset_offset(cluster, leader, partition, since_ms).await?;
            }

            match targets.iter_mut().find(|target| target.leader == leader) {
                Some(target) => target.partitions.push(partition),
                None => targets.push(FetchTarget { leader, partitions: vec![partition] }),
            }
        }
        Ok(targets)
    }

    /// Fetches from all leaders concurrently, while it watches the group and the leaders. The first
    /// of these activities to end cancels the others.
    async fn fetch_until_change(
        &self,
        cluster: &mut Cluster,
        targets: &[FetchTarget<'_>],
        leaders: &Leaders,
        member: Option<&Member>,
    ) -> Result<(), Failure> {
        let mut fetches = Vec::with_capacity(targets.len());
        for FetchTarget { leader, partitions } in targets {
            // Each fetch has its own connection, because a waiting fetch would delay other
            // requests.
            let connections = cluster.for_background_task();
            // `fetch` keeps filling the inbox until it fails, or the broker loses a partition.
            fetches.push(Box::pin(self.fetcher.fetch(connections, leader, partitions)));
        }

        let mut failed_leader = None;
        let fetching = async {
            // A group can have more members than partitions.
            if fetches.is_empty() {
                return std::future::pending().await;
            }
            let (result, index, _) = select_all(fetches).await;
            if result.is_err() {
                failed_leader = Some(targets[index].leader);
            }
            result
        };
        let watching = self.watch_for_change(cluster, leaders, member);
        let (result, _) = select(pin!(fetching), pin!(watching)).await.factor_first();

        // The next round asks the other brokers for metadata first.
        if let Some(leader) = failed_leader {
            cluster.demote(leader);
        }
        result
    }

    /// Commits and sends heartbeats, until the group rebalances or the leaders change.
    async fn watch_for_change(
        &self,
        cluster: &mut Cluster,
        leaders: &Leaders,
        member: Option<&Member>,
    ) -> Result<(), Failure> {
        loop {
            if let Some(member) = member
                && (self.commit_or_postpone(cluster).await? == GroupState::MustRejoin
                    || member.heartbeat(cluster, self.trace()).await? == GroupState::MustRejoin)
            {
                self.assignment.replace(None);
                return Ok(());
            }

            clock::sleep_until(clock::now() + HEARTBEAT_INTERVAL).await;
            // The fetches have run for a whole interval without an error.
            self.end_outage();
            self.fetcher.report_retries();

            if cluster.leaders(self.topic(), MissingTopic::Report, self.trace()).await? != *leaders
            {
                return Ok(());
            }
        }
    }

    /// Commits the consumed offsets, if the consumer is in a group.
    async fn commit(&self, cluster: &mut Cluster) -> Result<GroupState, Failure> {
        let Some(member) = self.member.borrow().clone() else { return Ok(GroupState::Stable) };
        let offsets = self.consumed.borrow().clone();
        member.commit(cluster, self.topic(), &offsets, self.trace()).await
    }

    /// After a temporary error, this leaves the offsets to the next periodic commit.
    async fn commit_or_postpone(&self, cluster: &mut Cluster) -> Result<GroupState, Failure> {
        match self.commit(cluster).await {
            Err(failure) if is_temporary(&failure) => {
                self.trace().count_resend();
                Ok(GroupState::Stable)
            }
            result => result,
        }
    }

    fn topic(&self) -> &str {
        &self.fetcher.topic
    }

    const fn trace(&self) -> &Trace {
        &self.fetcher.trace
    }
}
