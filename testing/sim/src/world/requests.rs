//! Carries requests and responses between the client and the gates. They use no simulated link, so
//! only a gate that is down or frozen loses or delays them.

use std::hash::Hash;
use std::time::Duration;

use hyperscale_gate::{Reply, Request, RequestId};
use hyperscale_model::NodeId;

use super::{CLIENT_STEP, World};
use crate::client::{ClientActions, GateRequest, Observation};
use crate::event::Event;
use crate::host::Stimulus;
use crate::invariant::violation;
use crate::oracle::WorldView;

/// Maximum number of queued events. A world with thousands of nodes has a limit for each node instead.
const EVENTS_MAX: usize = 20_000;
const EVENTS_PER_NODE_MAX: usize = 20;

impl World {
    /// Runs the periodic checks, and then lets the operator and the client act.
    pub(super) fn step_client(&mut self) {
        self.schedule(CLIENT_STEP, Event::ClientStep);

        let checked = self.oracle.on_time(WorldView {
            now: self.now,
            excused_until: self.excused_with_frame_loss(),
            hosts: &self.hosts,
            cuts: &self.network.cuts,
        });
        self.record_check(checked);
        if self.queue.len() > EVENTS_MAX.max(EVENTS_PER_NODE_MAX * self.hosts.len()) {
            self.fail(violation!(
                BoundedMessages,
                "the number of messages in flight keeps growing"
            ));
        }

        // The simulated operator asks to remove lost gates and managers until their replacements
        // vote. `operate` resizes ledgers and restores old disk copies.
        self.replace_lost();
        self.operate();

        let ClientActions { requests, abandoned } = self.client.tick(self.now);
        for GateRequest { gate, id, request } in requests {
            if let Request::Direct { job, directive } = &request {
                self.oracle.on_command_sent(self.now, *job, directive);
            }
            self.ask_gate(gate, Stimulus::Request { id, request });
        }
        // The client abandons a request when its response has timed out.
        for (gate, id) in abandoned {
            self.ask_gate(gate, Stimulus::Abandoned { id });
        }
    }

    /// Sends a stimulus to the gate with this index in the client's list, if that gate is up.
    pub(crate) fn ask_gate(&mut self, gate: usize, stimulus: Stimulus) {
        let delay = Duration::from_micros(200 + self.random.below(20_000));
        let Some(&gate) = self.gates.get(gate) else { return };
        if let Some(boot) = self.hosts.get(&gate).filter(|host| host.is_up()).map(|host| host.boot)
        {
            if let Stimulus::Request { request: Request::Submit { .. }, .. } = &stimulus {
                self.note(|| "the client submits".to_owned());
            }
            self.schedule(delay, Event::AtGate { gate, boot, stimulus: Box::new(stimulus) });
        }
    }

    /// Checks a gate's response, and sends it to the client.
    pub(super) fn reply(&mut self, gate: NodeId, id: RequestId, reply: Reply) {
        self.check_read(gate, id, &reply);
        let Some(host) = self.hosts.get(&gate) else { return };
        let checked = self.oracle.on_reply(host, &reply);
        self.record_check(checked);

        let delay = Duration::from_micros(200 + self.random.below(20_000));
        self.schedule(delay, Event::AtClient { id, reply: Box::new(reply) });
    }

    pub(super) fn reply_to_client(&mut self, id: RequestId, reply: &Reply) {
        let observation = self.client.on_reply(self.now, id, reply);
        if !matches!(observation, Observation::Nothing) {
            format!("{observation:?}").hash(&mut self.trace);
            self.note(|| format!("the client learns {observation:?}"));
        }

        let checked = self.oracle.on_observation(&observation);
        self.record_check(checked);
    }
}
