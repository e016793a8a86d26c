//! The cluster of one case, with a process for each node, so that any node can fail and restart.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use hyperscale_testkit::{Process, WITHIN, World, free_addresses, try_http, until};
use serde_json::Value;

use super::run_to_success;
use super::senders::Senders;
use crate::case::{Cluster, Node, Python, Role, Signal};
use crate::error::LabError;

const TOKEN: &str = "token-of-the-lab";

pub(super) struct Nodes<'a> {
    world: &'a World,
    program: &'a Path,
    layout: &'a Cluster,
    senders: Senders,
    members: BTreeMap<String, Member>,
}

struct Member {
    node: Node,
    /// The addresses for other nodes and for clients, if its role has them.
    listen: String,
    api: String,
    process: Option<Process>,
    is_draining: bool,
}

impl<'a> Nodes<'a> {
    /// Returns when the cluster is ready. Dropping it kills all nodes.
    pub(super) fn start(
        world: &'a World,
        program: &'a Path,
        layout: &'a Cluster,
        senders: Senders,
    ) -> Result<Self, LabError> {
        run_to_success(world.of(program).args(["cert", "init", "--out=ca"]))?;
        for datacenter in layout.datacenters() {
            let mut command = world.of(program);
            command.args(["cert", "node", "--ca=ca", "--roles=gate,manager,worker"]);
            command
                .args([format!("--datacenter={datacenter}"), format!("--out=certs-{datacenter}")]);
            run_to_success(&mut command)?;
        }

        let mut members = BTreeMap::new();
        let addresses = free_addresses(2 * layout.nodes().len());
        for (node, [listen, api]) in
            layout.nodes().into_iter().zip(addresses.as_chunks().0.to_vec())
        {
            members.insert(
                node.name.clone(),
                Member { node, listen, api, process: None, is_draining: false },
            );
        }

        let mut nodes = Self { world, program, layout, senders, members };
        for node in layout.nodes() {
            nodes.restart(&node.name)?;
        }
        until("the cluster is ready", WITHIN, || nodes.is_ready().then_some(()));
        Ok(nodes)
    }

    pub(super) fn restart(&mut self, name: &str) -> Result<(), LabError> {
        self.finish_drain(name)?;
        let process = Process::start(&mut self.command_of(&self.members[name])?);
        if self.members[name].node.role == Role::Worker {
            self.senders.register(name, process.id());
        }
        self.member(name)?.process = Some(process);
        Ok(())
    }

    pub(super) fn hit(&mut self, name: &str, signal: Signal) -> Result<(), LabError> {
        self.check_exits()?;
        let member = self.member(name)?;
        if let Some(process) = &mut member.process {
            match signal {
                Signal::Kill => process.kill(),
                Signal::Drain => process.signal(rustix::process::Signal::TERM),
            }
        }

        member.is_draining = signal == Signal::Drain;
        member.process.take_if(|_| signal == Signal::Kill);
        Ok(())
    }

    /// Checks that a drained node has exited with 0, and that no other node has exited by itself.
    pub(super) fn check_exits(&mut self) -> Result<(), LabError> {
        for node in self.layout.nodes() {
            self.finish_drain(&node.name)?;
            if let Some(process) = self.member(&node.name)?.process.take_if(|it| !it.is_running()) {
                return Err(LabError::Node {
                    node: node.name,
                    what: process.end(WITHIN).to_string(),
                });
            }
        }
        Ok(())
    }

    /// Makes a client use the gates.
    pub(super) fn add_gates(&self, client: &mut Command) {
        client.env("HYPERSCALE_TOKEN", TOKEN);
        client.args(self.with_role(Role::Gate).map(|gate| format!("--gate={}", gate.api)));
    }

    /// The ID of the job, once it is accepted.
    pub(super) fn job(&self) -> Option<String> {
        Some(self.get("jobs")?[0]["job"].as_str()?.to_owned())
    }

    /// Waits for the gate that owns the job, or the manager that leads the first datacenter.
    pub(super) fn in_charge(&self, role: Role) -> String {
        let has_job = |owner: &&Value| owner["live"] != 0 || owner["ended"] != 0;
        let is_first = |row: &&Value| row["datacenter"] == self.layout.workers[0].datacenter;

        until("a node is in charge", WITHIN, || {
            let cluster = self.get("cluster")?;
            let id = match role {
                Role::Gate => &cluster["owners"].as_array()?.iter().find(has_job)?["gate"],
                _ => &cluster["datacenters"].as_array()?.iter().find(is_first)?["leader"],
            };
            Some(cluster["names"][id.as_str()?].as_str()?.to_owned())
        })
    }

    fn finish_drain(&mut self, name: &str) -> Result<(), LabError> {
        let member = self.member(name)?;
        let was_draining = std::mem::take(&mut member.is_draining);
        match member.process.take_if(|_| was_draining).map(|process| process.end(WITHIN)) {
            Some(ended) if !ended.status.success() => {
                Err(LabError::Node { node: name.to_owned(), what: ended.to_string() })
            }
            _ => Ok(()),
        }
    }

    fn command_of(&self, member: &Member) -> Result<Command, LabError> {
        let Node { name, role, datacenter } = &member.node;
        let mut command = self.world.of(self.program);
        command.arg(format!("{role:?}").to_lowercase());
        command.args([format!("--name={name}"), format!("--datacenter={datacenter}")]);
        command.args([format!("--certs=certs-{datacenter}"), format!("--data-dir=data-{name}")]);

        // A node can prove the death of a worker only if they share their temporary directory.
        let temporary = self.world.path(if self.layout.needs_lease { name } else { "temporary" });
        std::fs::create_dir_all(&temporary)?;
        command.env("TMPDIR", temporary);
        if self.layout.needs_lease {
            command.arg(format!("--execution-lease={}s", Cluster::SHORT_LEASE));
            command.args(["--renewal=500ms", "--leader-lease=1s"]);
        }

        let managers = self.with_role(Role::Manager);
        let managers =
            managers.filter(|it| *role == Role::Gate || it.node.datacenter == *datacenter);
        let flag = if *role == Role::Manager { "peers" } else { "join" };
        command.args(managers.map(|manager| format!("--{flag}={}", manager.listen)));

        match role {
            Role::Gate => {
                command.args(
                    self.with_role(Role::Gate).map(|gate| format!("--gates={}", gate.listen)),
                );
                command
                    .args([format!("--listen={}", member.listen), format!("--api={}", member.api)]);
                command
                    .arg("--api-rate=1000")
                    .env("HYPERSCALE_TOKENS", format!("local:admin:{TOKEN}"));
            }
            Role::Manager => {
                command.arg(format!("--listen={}", member.listen));
            }
            Role::Worker => self.add_worker_flags(name, &mut command),
        }
        Ok(command)
    }

    fn add_worker_flags(&self, name: &str, command: &mut Command) {
        for worker in self.layout.workers.iter().filter(|worker| worker.name == name) {
            command.arg(format!("--cores={}", worker.cores));
            if worker.python != Python::Forbidden {
                command.arg("--allow-python");
            }
            if worker.python == Python::Missing {
                command.env("PATH", "/nonexistent").env_remove("VIRTUAL_ENV");
            }
        }
    }

    /// Whether each gate knows all nodes.
    fn is_ready(&self) -> bool {
        let known_nodes = |gate: &Member| {
            let cluster = get_from(gate, "cluster")?;
            let gates =
                cluster["gates"].as_array()?.iter().filter(|gate| gate["has_session"] == true);
            let mut count = gates.count();
            for datacenter in cluster["datacenters"].as_array()? {
                if datacenter["is_fresh"] == true && datacenter["health"] == "healthy" {
                    count += datacenter["workers"].as_u64()? as usize
                        + datacenter["reached"].as_array()?.len();
                }
            }
            Some(count)
        };
        self.with_role(Role::Gate).all(|gate| known_nodes(gate) == Some(self.members.len()))
    }

    /// Reads from the API of any gate that responds.
    fn get(&self, route: &str) -> Option<Value> {
        self.with_role(Role::Gate).find_map(|gate| get_from(gate, route))
    }

    fn with_role(&self, role: Role) -> impl Iterator<Item = &Member> {
        self.members.values().filter(move |member| member.node.role == role)
    }

    fn member(&mut self, name: &str) -> Result<&mut Member, LabError> {
        self.members.get_mut(name).ok_or(LabError::Unsupported("the case has no such node"))
    }
}

/// Returns `None` while the gate is down or not ready.
fn get_from(gate: &Member, route: &str) -> Option<Value> {
    gate.process.as_ref()?;
    let authorization = format!("Bearer {TOKEN}");
    let path = format!("/api/v1/{route}");
    let (status, body) =
        try_http(&gate.api, "GET", &path, &[("authorization", &authorization)], "").ok()?;
    serde_json::from_str(&body).ok().filter(|_| status == 200)
}
