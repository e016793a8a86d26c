//! Every state of an attempt against every input.

use crate::attempt::Stopping;
use hyperscale_replication::blobs::TransferError;
use hyperscale_wire::{BlobTransfer, ManagerToWorker, Message, WorkerToManager};

use super::*;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    /// Never offered, or refused.
    Unknown,
    Fetching,
    Preparing,
    Prepared,
    Running,
    Stopping,
    StoppingNow,
    Ended,
    /// Ended and removed.
    Done,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Trigger {
    Offered,
    PlanArrives,
    EnginePrepared,
    EngineUnprepared,
    Started,
    Stopped,
    StoppedNow,
    Window,
    EngineEnded,
    EndAcknowledged,
    DeltasAcknowledged,
    Forgotten,
}

const STATES: [State; 9] = [
    State::Unknown,
    State::Fetching,
    State::Preparing,
    State::Prepared,
    State::Running,
    State::Stopping,
    State::StoppingNow,
    State::Ended,
    State::Done,
];

const EVENTS: [Trigger; 12] = [
    Trigger::Offered,
    Trigger::PlanArrives,
    Trigger::EnginePrepared,
    Trigger::EngineUnprepared,
    Trigger::Started,
    Trigger::Stopped,
    Trigger::StoppedNow,
    Trigger::Window,
    Trigger::EngineEnded,
    Trigger::EndAcknowledged,
    Trigger::DeltasAcknowledged,
    Trigger::Forgotten,
];

/// The transition table. All other combinations leave the state unchanged.
fn next(state: State, trigger: Trigger) -> State {
    use State as S;
    use Trigger as T;
    match (state, trigger) {
        (S::Unknown, T::Offered) => S::Fetching,
        (S::Fetching, T::PlanArrives) => S::Preparing,
        (S::Preparing, T::EnginePrepared) => S::Prepared,
        (S::Preparing, T::EngineUnprepared) => S::Unknown,
        (S::Prepared, T::Started) => S::Running,
        (S::Running, T::Stopped) => S::Stopping,
        (S::Running | S::Stopping, T::StoppedNow) => S::StoppingNow,
        (S::Fetching | S::Preparing | S::Prepared, T::Stopped | T::StoppedNow) => S::Ended,
        (S::Preparing | S::Prepared | S::Running, T::EngineEnded)
        | (S::Stopping | S::StoppingNow, T::EngineEnded) => S::Ended,
        (S::Ended, T::EndAcknowledged) => S::Done,
        (S::Unknown | S::Done, T::Forgotten) => state,
        (_, T::Forgotten) => S::Done,
        _ => state,
    }
}

impl Bench {
    fn state(&self) -> State {
        let id = attempt(1);
        let Some(known) = self.worker.attempts.get(&id) else {
            let is_over = self.worker.finished.contains(&id);
            return if is_over { State::Done } else { State::Unknown };
        };
        match &known.phase {
            Phase::Fetching => State::Fetching,
            Phase::Preparing => State::Preparing,
            Phase::Prepared => State::Prepared,
            Phase::Running { stopping: None } => State::Running,
            Phase::Running { stopping: Some(Stopping { mode: StopMode::Graceful, .. }) } => {
                State::Stopping
            }
            Phase::Running {
                stopping: Some(Stopping { mode: StopMode::Now | StopMode::Kill, .. }),
            } => State::StoppingNow,
            Phase::Ended { .. } => State::Ended,
        }
    }

    fn apply(&mut self, trigger: Trigger) -> Vec<Output> {
        let attempt = attempt(1);
        let stop = |mode| {
            Message::ManagerToWorker(ManagerToWorker::StopAttempt { attempt, fence: FENCE, mode })
        };
        match trigger {
            Trigger::Offered => self.receive(Message::ManagerToWorker(
                ManagerToWorker::OfferAttempt(Box::new(assignment(1, 2))),
            )),
            Trigger::PlanArrives => {
                let hash = assignment(1, 2).plan;
                let bytes = plan().to_bytes();
                self.receive(Message::BlobTransfer(BlobTransfer::BlobChunk {
                    hash,
                    offset: 0,
                    total: bytes.len() as u64,
                    bytes,
                }))
            }
            Trigger::EnginePrepared => self.engine(EngineEvent::Prepared { attempt }),
            Trigger::EngineUnprepared => {
                self.engine(EngineEvent::PreparationFailed { attempt, message: "no".to_owned() })
            }
            Trigger::Started => {
                self.receive(Message::ManagerToWorker(ManagerToWorker::StartAttempt {
                    attempt,
                    fence: FENCE,
                    start_in: Duration::ZERO,
                    job_elapsed: Duration::ZERO,
                    load_elapsed: Duration::ZERO,
                    late: Duration::ZERO,
                }))
            }
            Trigger::Stopped => self.receive(stop(StopMode::Graceful)),
            Trigger::StoppedNow => self.receive(stop(StopMode::Now)),
            Trigger::Window => self.window(attempt, 0),
            Trigger::EngineEnded => {
                let (end, published) = (AttemptEnd::Finished, BTreeMap::new());
                self.engine(EngineEvent::Ended { attempt, end, published, draws_made: Some(0) })
            }
            Trigger::EndAcknowledged => {
                self.receive(Message::ManagerToWorker(ManagerToWorker::AttemptEndedAck { attempt }))
            }
            Trigger::DeltasAcknowledged => {
                self.acknowledge(attempt, 0, Pressure::None);
                Vec::new()
            }
            Trigger::Forgotten => {
                self.receive(Message::ManagerToWorker(ManagerToWorker::LeaseGranted {
                    hand_over: Vec::new(),
                    sent_at: self.now,
                    fence: FENCE,
                    lease: LEASE,
                    stop: Vec::new(),
                    forget: vec![attempt],
                    steer: Vec::new(),
                    orders: Default::default(),
                }))
            }
        }
    }

    fn engine(&mut self, event: EngineEvent) -> Vec<Output> {
        self.input(Input::Engine(event))
    }

    /// A worker whose attempt has reached `state` by the shortest path.
    fn in_state(state: State) -> Self {
        use Trigger as T;
        let ways: &[Trigger] = match state {
            State::Unknown => &[],
            State::Fetching => &[T::Offered],
            State::Preparing => &[T::Offered, T::PlanArrives],
            State::Prepared => &[T::Offered, T::PlanArrives, T::EnginePrepared],
            State::Running => &[T::Offered, T::PlanArrives, T::EnginePrepared, T::Started],
            State::Stopping => {
                &[T::Offered, T::PlanArrives, T::EnginePrepared, T::Started, T::Stopped]
            }
            State::StoppingNow => {
                &[T::Offered, T::PlanArrives, T::EnginePrepared, T::Started, T::StoppedNow]
            }
            State::Ended => {
                &[T::Offered, T::PlanArrives, T::EnginePrepared, T::Started, T::EngineEnded]
            }
            State::Done => &[T::Offered, T::Stopped, T::EndAcknowledged],
        };
        let mut bench = Self::new();
        for &trigger in ways {
            bench.apply(trigger);
        }
        assert_eq!(bench.state(), state);
        bench
    }
}

const fn holds_cores(state: State) -> bool {
    match state {
        State::Unknown | State::Ended | State::Done => false,
        State::Fetching
        | State::Preparing
        | State::Prepared
        | State::Running
        | State::Stopping
        | State::StoppingNow => true,
    }
}

#[test]
fn wrk_04_wrk_02_every_state_and_event_lead_where_the_table_says_and_cores_follow() {
    for state in STATES {
        for trigger in EVENTS {
            let mut bench = Bench::in_state(state);

            bench.apply(trigger);

            let expected = next(state, trigger);
            assert_eq!(bench.state(), expected, "{state:?}, {trigger:?}");
            let free = if holds_cores(expected) { 0 } else { 2 };
            assert_eq!(bench.worker.free_cores(), free, "{state:?}, {trigger:?}: cores");
        }
    }
}

#[test]
fn wrk_04_the_end_of_an_attempt_never_changes() {
    for trigger in EVENTS {
        let mut bench = Bench::in_state(State::Ended);
        let end_of = |outputs: &[Output]| {
            outputs.iter().find_map(|output| match output {
                Output::Send {
                    message: Message::WorkerToManager(WorkerToManager::AttemptEnded { end, .. }),
                    ..
                } => Some(end.clone()),
                _ => None,
            })
        };
        let reported = end_of(&bench.at(2_000)).unwrap();

        bench.apply(trigger);
        let (end, published) = (AttemptEnd::Stopped, BTreeMap::new());
        bench.engine(EngineEvent::Ended {
            attempt: attempt(1),
            end,
            published,
            draws_made: Some(0),
        });
        let again = end_of(&bench.at(4_000));

        let is_done = matches!(trigger, Trigger::EndAcknowledged | Trigger::Forgotten);
        assert_eq!(again, (!is_done).then_some(reported), "{trigger:?}");
    }
}

#[test]
fn wrk_04_unexpected_engine_events_are_reported() {
    use Trigger as T;
    let out_of_turn = [
        (State::Fetching, T::EnginePrepared),
        (State::Running, T::EngineUnprepared),
        (State::Prepared, T::Window),
        (State::Ended, T::Window),
        (State::Ended, T::EngineEnded),
        (State::Done, T::EngineEnded),
    ];
    for (state, trigger) in out_of_turn {
        let outputs = Bench::in_state(state).apply(trigger);

        let is_reported =
            |output: &&Output| matches!(output, Output::Event(Event::UnexpectedEngineEvent { .. }));
        assert_eq!(outputs.iter().filter(is_reported).count(), 1, "{state:?}, {trigger:?}");
    }
}

#[test]
fn obs_01_an_attempt_is_received_started_ended_and_settled_once_whatever_is_repeated() {
    use Trigger as T;
    let runs = [T::Offered, T::PlanArrives, T::EnginePrepared, T::Started, T::EngineEnded];
    let never_starts = [T::Offered, T::PlanArrives, T::Stopped];
    for (way, starts) in [(&runs[..], 1), (&never_starts[..], 0)] {
        let mut bench = Bench::new();
        let mut reported = Vec::new();

        for &trigger in way.iter().chain(&[T::EndAcknowledged, T::Offered]) {
            for _ in 0..2 {
                reported.extend(bench.apply(trigger));
            }
        }

        let count = |is: fn(&Event) -> bool| {
            reported.iter().filter(|o| matches!(o, Output::Event(event) if is(event))).count()
        };
        assert_eq!(count(|event| matches!(event, Event::AttemptReceived { .. })), 1, "{way:?}");
        assert_eq!(count(|event| matches!(event, Event::AttemptStarted { .. })), starts);
        assert_eq!(count(|event| matches!(event, Event::AttemptEnded { .. })), 1, "{way:?}");
        assert_eq!(count(|event| matches!(event, Event::AttemptEndAcknowledged { .. })), 1);
    }
}

#[test]
fn an_attempt_whose_plan_stays_damaged_is_refused_with_the_reason() {
    let (mut bench, assignment) = (Bench::new(), assignment(1, 1));
    let (attempt, hash) = (assignment.attempt, assignment.plan);
    bench.receive(Message::ManagerToWorker(ManagerToWorker::OfferAttempt(Box::new(assignment))));
    let chunk = BlobTransfer::BlobChunk { hash, offset: 0, total: 1, bytes: vec![0] };

    let outputs = [(); 3].map(|()| bench.receive(Message::BlobTransfer(chunk.clone())));

    let why = bad_plan(TransferError::Damaged);
    let message = WorkerToManager::AttemptRefused { attempt, fence: FENCE, why }.into();
    let refusal = Output::Send { to: LEADER, message };
    assert_eq!(outputs.map(|outputs| outputs.contains(&refusal)), [false, false, true]);
}
