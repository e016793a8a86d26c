//! The driver of a simulated worker, which connects the role to its modeled engine and the world.

use hyperscale_model::{AttemptId, Time};
use hyperscale_plan::Plan;
use hyperscale_wire::ProcessIdentity;
use hyperscale_worker::{EngineCommand, Input, Output, Preparation, Worker, WorkerConfig};

use super::{Effect, Host, Node, PumpResult, Stimulus};
use crate::engine::Engine;
use crate::mutation::Mutation;

impl Host {
    pub(super) fn start_worker(&self, engine: Engine) -> Node {
        // Workers share two machine names, so that one can confirm the exit of another.
        let host = (self.id.0 % 2).to_string();
        let process = Some(ProcessIdentity { host, token: self.token(), container: None });
        let capabilities = self.profile.capabilities.clone();
        let worker =
            Worker::new(WorkerConfig { process, capabilities, ..WorkerConfig::new(self.cores) });
        Node::Worker { worker: Box::new(worker), engine: Box::new(engine) }
    }

    /// Whether this is a worker that takes new load at the world's time `now`.
    pub(crate) fn is_available(&self, now: Time) -> bool {
        let Some(worker) = self.worker() else { return false };
        !self.is_frozen && !worker.is_draining() && worker.is_registered(self.clock.local(now))
    }

    pub(crate) fn is_available_for(&self, now: Time, plan: &Plan) -> bool {
        self.is_available(now) && self.profile.can_run(plan)
    }

    pub(crate) fn free_cores(&self) -> u32 {
        self.worker().map_or(0, Worker::free_cores)
    }

    pub(crate) fn busy_cores(&self) -> u32 {
        self.cores - self.free_cores()
    }

    /// The attempts that the engine prepares or runs.
    pub(crate) fn engine_attempts(&self) -> impl Iterator<Item = AttemptId> {
        let preparations = self.engine().into_iter().flat_map(Engine::prepared);
        preparations.map(|preparation| preparation.assignment.attempt)
    }

    /// Lets a worker notice the world's time `now`, even if none of its timers is due.
    pub(crate) fn advance_worker(&mut self, now: Time) {
        if let Some(Node::Worker { worker, .. }) = &mut self.node {
            worker.handle(self.clock.local(now), Input::Tick);
        }
    }

    /// Translates a stimulus into inputs of the worker and its engine. `now` is on their clock.
    pub(super) fn stimulate_worker(
        &mut self,
        now: Time,
        stimulus: Stimulus,
        effects: &mut Vec<Effect>,
    ) {
        let Some(Node::Worker { worker, engine }) = &mut self.node else { return };

        match stimulus {
            Stimulus::Opened { peer, .. } => {
                worker.handle(now, Input::Connected { manager: peer });
            }
            Stimulus::Closed { peer } => {
                worker.handle(now, Input::Disconnected { manager: peer });
            }
            Stimulus::Message { from, message } => {
                worker.handle(now, Input::Message { from, message });
            }
            // A worker has no input for deaths that gossip reports. The others are for gates.
            Stimulus::Request { .. }
            | Stimulus::Abandoned { .. }
            | Stimulus::HistoryFetched { .. }
            | Stimulus::Gone { .. } => {}
            // A draining worker finishes or hands over its attempts, and then leaves.
            Stimulus::Drain => worker.handle(now, Input::Drain),
            // The timer fires at the earlier of the two deadlines, so each is checked separately.
            Stimulus::Tick => {
                if worker.next_deadline().is_some_and(|at| at <= now) {
                    worker.handle(now, Input::Tick);
                }
                // The engine gets the worker's commands before it sends more load.
                forward_outputs(worker, engine, now, effects);
                if engine.next_deadline().is_some_and(|at| at <= now) {
                    engine.tick(now);
                }
            }
        }
    }

    /// Handles the pending outputs of the worker, and then those of the engine.
    pub(super) fn pump_worker(
        &mut self,
        now: Time,
        worker: &mut Worker,
        engine: &mut Engine,
        effects: &mut Vec<Effect>,
    ) -> PumpResult {
        let has_outputs = forward_outputs(worker, engine, now, effects);
        if has_outputs && self.crashes_at_output() {
            return PumpResult::Stopped;
        }

        effects.extend(engine.take_activity().into_iter().map(Effect::Activity));
        effects.extend(engine.take_resumed().into_iter().map(Effect::Resumed));
        let (sent, events) = engine.drain();
        effects.extend(sent.into_iter().map(Effect::SentLoad));
        let has_events = !events.is_empty();
        for event in events {
            worker.handle(now, Input::Engine(event));
        }
        if has_outputs || has_events { PumpResult::Progressed } else { PumpResult::Idle }
    }
}

/// Passes the worker's outputs to the world and the engine. Returns true if there were any.
fn forward_outputs(
    worker: &mut Worker,
    engine: &mut Engine,
    now: Time,
    effects: &mut Vec<Effect>,
) -> bool {
    let mut outputs: Vec<Output> = worker.drain().collect();
    let has_outputs = !outputs.is_empty();
    if engine.has(Mutation::ResumeBeforeStop) {
        outputs
            .sort_by_key(|output| !matches!(output, Output::Engine(EngineCommand::Lease { .. })));
    }

    for output in outputs {
        match output {
            Output::Send { to, message } => effects.push(Effect::Send { to, message }),
            Output::ConfirmExit { process, asked_by } => {
                effects.push(Effect::ConfirmExit { token: process.token, asked_by });
            }
            Output::Engine(command) => {
                effects.push(effect_of(&command, engine));
                engine.command(now, command);
            }
            Output::Event(_) => {}
            Output::Drained => effects.push(Effect::Drained),
        }
    }
    has_outputs
}

/// The effect by which the checks learn of a command to the engine.
fn effect_of(command: &EngineCommand, engine: &Engine) -> Effect {
    match command {
        EngineCommand::Prepare(preparation) => {
            Effect::Prepared { preparation: preparation.clone() }
        }
        EngineCommand::Promote(assignment) => {
            let standby =
                engine.prepared().find(|standby| standby.assignment.attempt == assignment.attempt);
            standby.map_or(Effect::Commanded, |standby| {
                let promoted =
                    Preparation { assignment: (**assignment).clone(), ..standby.clone() };
                Effect::Prepared { preparation: Box::new(promoted) }
            })
        }
        _ => Effect::Commanded,
    }
}
