//! Gives inputs to nodes, carries out their effects, and reports these to the oracle.

use hyperscale_model::{NodeId, Role};
use hyperscale_wire::{ExitProbe, ManagerToWorker, Message, encode_message};
use hyperscale_worker::Preparation;

use super::World;
use super::links::LateCopies;
use crate::engine::SentLoad;
use crate::host::{Effect, Stimulus};
use crate::invariant::violation;
use crate::mutation::Mutation;
use crate::oracle::WorldView;

impl World {
    /// Gives an input to a node, and applies the effects.
    pub(crate) fn stimulate(&mut self, node: NodeId, stimulus: Stimulus) {
        let now = self.now;
        let Some(host) = self.hosts.get_mut(&node).filter(|host| host.is_up()) else { return };
        let effects = host.handle(now, stimulus);
        self.finish_input(node, effects);
    }

    /// Applies the effects of an input, and handles a crash that occurred during the input.
    pub(super) fn finish_input(&mut self, node: NodeId, effects: Vec<Effect>) {
        let has_stopped = self.hosts.get(&node).is_some_and(|host| !host.is_up());
        self.apply_effects(node, effects);
        if self.role(node) == Some(Role::Manager) {
            let checked = self.oracle.check_leaders(self.now, node, &self.hosts);
            self.record_check(checked);
        }

        if let Some(host) = self.hosts.get_mut(&node) {
            host.crashed_node = None;
        }
        if has_stopped {
            self.after_crash(node);
        }
    }

    /// Applies effects in order. If the node has committed entries, its state is checked once:
    /// before its first response to a client, or else at the end.
    pub(super) fn apply_effects(&mut self, node: NodeId, effects: Vec<Effect>) {
        self.schedule_tick(node);

        let mut has_unchecked_commits =
            effects.iter().any(|effect| matches!(effect, Effect::Decided));
        for effect in effects {
            if has_unchecked_commits && matches!(effect, Effect::Reply { .. }) {
                has_unchecked_commits = false;
                self.check_decided(node);
            }
            self.apply_effect(node, effect);
        }
        if has_unchecked_commits {
            self.check_decided(node);
        }
    }

    fn apply_effect(&mut self, node: NodeId, effect: Effect) {
        match effect {
            Effect::Send { to, message } => self.send_message(node, to, message),
            Effect::Reply { id, reply } => self.reply(node, id, reply),
            Effect::Logged { index, entry } => self.check_entry(node, index, entry),
            Effect::ConfirmExit { token, asked_by } => self.confirm_exit(node, token, asked_by),
            Effect::FetchHistory { from } => self.begin_fetch(node, from),
            Effect::Outdated => self.on_outdated(node),
            Effect::Stored(result) => {
                self.histories.stored.insert(result.summary.job);
                self.record_check(self.oracle.on_stored(&result));
            }
            Effect::Decided | Effect::Commanded => {}
            Effect::SentLoad(sent) => self.check_load(node, &sent),
            Effect::Prepared { preparation } => self.check_preparation(node, &preparation),
            Effect::Activity(step) => {
                let checked = self.oracle.on_activity(self.now, &self.hosts[&node], &step);
                self.record_check(checked);
            }
            Effect::Resumed(attempt) => self.record_check(self.oracle.on_resumed(attempt)),
            Effect::Drained => self.retire(node),
            Effect::Violation(error) => self.fail(error),
        }
    }

    fn send_message(&mut self, from: NodeId, to: NodeId, mut message: Message) {
        if let Some(host) = self.hosts.get(&from) {
            let checked = self.oracle.on_send(self.now, host, &message);
            self.record_check(checked);
        }
        if let Message::ManagerToWorker(
            ManagerToWorker::OfferAttempt(assignment) | ManagerToWorker::PrepareStandby(assignment),
        ) = &message
            && let Some(worker) = self.hosts.get(&to)
        {
            let checked = self.oracle.on_offer(self.now, &self.hosts, worker, assignment.attempt);
            self.record_check(checked);
        }

        if let Some(forged) = self.tampering.forge_response(self.hosts.get(&to), &message) {
            self.deliver(to, from, forged.response);
            if forged.drops_original {
                return;
            }
        }

        match encode_message(&message) {
            Ok(bytes) => self.send(from, to, bytes, LateCopies::of(&mut message)),
            Err(error) => {
                self.fail(violation!(Unnumbered, "{} is too large: {error}", message.name()))
            }
        }
    }

    /// Lets `witness` confirm to `asked_by` that the worker process with this token has ended, if
    /// it has. A third of the processes are visible to no witness.
    fn confirm_exit(&mut self, witness: NodeId, token: u64, asked_by: NodeId) {
        let is_alive = self.hosts.values().any(|host| host.is_up() && host.token() == token);
        let is_seen = self.scenario.has_witnesses && !token.is_multiple_of(3);
        if is_seen && (!is_alive || self.tampering.is(Mutation::TrustClosedLinks)) {
            let message = Message::from(ExitProbe::ProcessEnded { token });
            match encode_message(&message) {
                Ok(bytes) if witness != asked_by => {
                    self.send(witness, asked_by, bytes, LateCopies::RARE)
                }
                _ => self.stimulate(witness, Stimulus::Message { from: witness, message }),
            }
        }
    }

    fn check_decided(&mut self, node: NodeId) {
        let Some(host) = self.hosts.get(&node) else { return };
        let checked = self.oracle.on_decided(self.now, host, &self.hosts);
        self.record_check(checked);
    }

    fn check_entry(&mut self, node: NodeId, index: u64, entry: Vec<u8>) {
        let Some(host) = self.hosts.get(&node) else { return };
        let view = WorldView {
            now: self.now,
            excused_until: self.excused_until,
            hosts: &self.hosts,
            cuts: &self.network.cuts,
        };
        let checked = self.oracle.on_logged(view, host, index, entry);
        self.record_check(checked);
    }

    fn check_load(&mut self, node: NodeId, sent: &SentLoad) {
        let Some(host) = self.hosts.get(&node) else { return };
        let period = host.clock.world(sent.period.start)..host.clock.world(sent.period.end);
        let checked = self.oracle.on_load(self.excused_with_frame_loss().all, period, sent);
        self.record_check(checked);
    }

    fn check_preparation(&mut self, node: NodeId, preparation: &Preparation) {
        let Some(host) = self.hosts.get(&node) else { return };
        let checked = self.oracle.on_prepared(host, preparation);
        self.record_check(checked);
    }
}
