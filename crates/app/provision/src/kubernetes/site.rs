//! The lifecycle of one datacenter's objects.
//!
//! The objects are created in two steps. First comes the Job with its Secrets and Services. It runs
//! the control pod, which has the manager and, in the first datacenter, also the gate. Once that
//! pod is scheduled, the ReplicaSet of workers follows.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::task::JoinHandle;

use super::deadline::{self, JobStart};
use super::forward::Forward;
use super::kubectl::{BackgroundKubectl, Kubectl, error_message};
use super::labels::{BALANCER, COMPONENT, CONTROL, INSTANCE, WORKER};
use super::objects::{LINK_PORT, Objects};
use super::reasons::{Reason, Snapshot, list, name_of, text};
use super::removal::Removal;
use super::uploads::{UploadPool, Uploads};
use super::{Settings, base_image, install, mesh, nodes, permissions};
use crate::transcript::Reader;
use crate::{Binaries, Cause, Error, Keys, NodeKind, System, Wait};

/// A datacenter: a namespace of a context.
pub(super) struct Site {
    kubectl: Kubectl,
    context: Option<String>,
    namespace: Option<String>,
    datacenter: String,
    objects: Objects,
    /// The executables to choose from, if the pods run a base image.
    binaries: Option<Binaries>,
    /// The system that a dry run shows for a base image, because it cannot ask the cluster.
    default_system: Option<System>,
    uploads: Option<Uploads>,
    /// Set before the first object is created, because even a failed command may have created it.
    may_have_objects: bool,
    job: Option<CreatedJob>,
    /// The control pod, once it has run.
    control: Option<ControlPod>,
    has_replica_set: bool,
    /// Whether the proxy of a service mesh was found beside a worker, and reported.
    has_warned_of_proxy: bool,
    /// The address of the manager's load balancer.
    balancer: Option<String>,
    /// The workers that were running in the last snapshot.
    workers: BTreeSet<WorkerContainer>,
    /// Receives the workers' output, if the caller wants it.
    reader: Option<Arc<Reader>>,
    /// The `kubectl logs --follow` that feeds `reader`.
    logs: Option<BackgroundKubectl>,
}

struct CreatedJob {
    uid: String,
    /// The task that keeps extending the Job's deadline.
    keep_alive: JoinHandle<()>,
}

struct ControlPod {
    name: String,
    /// The pod's IP address, with the port for other nodes.
    address: String,
}

/// Identifies the container of a worker. A restart creates a new container in the same pod.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct WorkerContainer {
    pod: String,
    restart_count: Option<u64>,
}

impl WorkerContainer {
    fn in_pod(pod: &Value) -> Self {
        let status =
            list(&pod["status"]["containerStatuses"]).find(|status| status["name"] == WORKER);
        Self {
            pod: name_of(pod).to_owned(),
            restart_count: status.and_then(|status| status["restartCount"].as_u64()),
        }
    }
}

impl Site {
    pub(super) async fn new(
        settings: &Settings,
        keys: &Keys,
        index: usize,
        reader: Option<Arc<Reader>>,
    ) -> Result<Self, Error> {
        let context = &settings.contexts[index];
        let objects = Objects::new(settings, keys, index).await?;
        let default_system = match &settings.binaries {
            Some(binaries) => {
                Some(nodes::default_binary(binaries, objects.worker_spec())?.system().clone())
            }
            None => None,
        };

        Ok(Self {
            kubectl: Kubectl::new(context.name.as_deref(), settings.namespace.as_deref()),
            context: context.name.clone(),
            namespace: settings.namespace.clone(),
            datacenter: context.datacenter.clone(),
            objects,
            binaries: settings.binaries.clone(),
            default_system,
            uploads: None,
            may_have_objects: false,
            job: None,
            control: None,
            has_replica_set: false,
            has_warned_of_proxy: false,
            balancer: None,
            workers: BTreeSet::new(),
            reader,
            logs: None,
        })
    }

    pub(super) fn datacenter(&self) -> &str {
        &self.datacenter
    }

    /// The objects for display, with placeholders for keys and for values that Kubernetes assigns.
    pub(super) fn dry_run_objects(&self, managers: &[String]) -> Vec<Value> {
        let job_uid = "UID-OF-THE-JOB";
        let mut objects = vec![self.objects.job(managers)];
        objects.extend(self.objects.dependents(job_uid));
        objects.push(self.objects.replica_set(job_uid, &with_port("IP-OF-THE-SERVICE")));

        for object in &mut objects {
            if let Some(Value::Object(secrets)) = object.get_mut("stringData") {
                for secret in secrets.values_mut() {
                    *secret = json!("MADE-FOR-EACH-RUN");
                }
            }
            if let Some(system) = &self.default_system
                && let Some(template) = object.pointer_mut("/spec/template")
            {
                base_image::select_nodes(template, system);
            }
            if let Some(namespace) = &self.namespace {
                object["metadata"]["namespace"] = json!(namespace);
            }
        }
        objects
    }

    /// Reports all missing permissions at once, before anything is created.
    pub(super) async fn check_permissions(&self) -> Result<(), Error> {
        let context = self.describe_context();
        let copies_binary = self.binaries.is_some();
        permissions::check(&self.kubectl, self.namespace.as_deref(), &context, copies_binary).await
    }

    /// Chooses the binary for a base image, and fits the pods to the cluster. It creates nothing.
    pub(super) async fn prepare_uploads(&mut self, pool: &mut UploadPool) -> Result<(), Error> {
        let Some(binaries) = &self.binaries else { return Ok(()) };
        let context = self.describe_context();
        let pod = self.objects.worker_spec();
        let binary = nodes::choose_binary(&self.kubectl, binaries, pod, &context).await?;
        let assigns_users = nodes::assigns_users(&self.kubectl).await?;

        for template in self.objects.templates_mut() {
            base_image::select_nodes(template, binary.system());
            if assigns_users {
                base_image::remove_default_user(template);
            }
        }
        self.uploads = Some(pool.uploads_for(self.kubectl.clone(), binary));
        Ok(())
    }

    fn describe_context(&self) -> String {
        match &self.context {
            Some(name) => format!("the context {name}"),
            None => "the current context".to_owned(),
        }
    }

    /// Creates the objects that are due, and returns why nodes are not running. `managers` are the
    /// addresses in the other datacenters that a gate connects to.
    pub(super) async fn advance(&mut self, managers: &[String]) -> Result<Vec<Wait>, Error> {
        let job_uid = match &self.job {
            Some(job) => job.uid.clone(),
            None => self.create_job(managers).await?,
        };
        let mut snapshot = self.snapshot().await?;
        if let Some(uploads) = &mut self.uploads {
            snapshot.without_binary = uploads.update(&snapshot);
        }
        let mut waits = Vec::new();

        // The ReplicaSet is created only after the control pod was scheduled. From then on, a
        // missing control pod is reported as removed, and not as still starting.
        let was_control_pod_scheduled = self.has_replica_set;
        if let Some(reason) = snapshot.control_reason(was_control_pod_scheduled) {
            waits.push(self.wait_from(self.objects.kind, reason));
        }
        self.update_control_pod(&snapshot);

        self.create_workers_if_due(&snapshot, &job_uid).await?;
        if self.has_replica_set {
            for reason in snapshot.worker_reasons(self.objects.workers) {
                waits.push(self.wait_from(NodeKind::Worker, reason));
            }
            self.follow_logs(&snapshot)?;
            self.warn_of_proxy(&snapshot);
        }

        if let Some(reason) = self.update_balancer(&snapshot) {
            waits.push(self.wait_from(self.objects.kind, reason));
        }
        Ok(waits)
    }

    fn wait_from(&self, kind: NodeKind, Reason { count, cause, detail }: Reason) -> Wait {
        let mut wait = Wait { datacenter: self.datacenter.clone(), kind, count, cause, detail };
        if let Some(uploads) = &self.uploads {
            base_image::explain_wait(&mut wait, uploads.system());
        }
        wait
    }

    fn update_control_pod(&mut self, snapshot: &Snapshot) {
        let pod = snapshot.running(CONTROL).find(|pod| pod["status"]["podIP"].is_string());
        if let Some(pod) = pod {
            self.control = Some(ControlPod {
                name: name_of(pod).to_owned(),
                address: with_port(text(&pod["status"]["podIP"])),
            });
        }
    }

    /// Creates the ReplicaSet once the control pod is scheduled. Workers that start earlier could
    /// use up the quota or the machines that the manager needs.
    async fn create_workers_if_due(
        &mut self,
        snapshot: &Snapshot,
        job_uid: &str,
    ) -> Result<(), Error> {
        let is_scheduled =
            snapshot.all("Pod", CONTROL).any(|pod| pod["spec"]["nodeName"].is_string());
        if self.has_replica_set || !is_scheduled {
            return Ok(());
        }
        let Some(service) = snapshot.all("Service", CONTROL).next() else { return Ok(()) };

        let manager = with_port(text(&service["spec"]["clusterIP"]));
        self.create("the workers", &[self.objects.replica_set(job_uid, &manager)]).await?;
        self.has_replica_set = true;
        Ok(())
    }

    /// Records the address of the load balancer, or returns why it has none yet.
    fn update_balancer(&mut self, snapshot: &Snapshot) -> Option<Reason> {
        let service = snapshot.all("Service", BALANCER).next()?;
        let ingress = &service["status"]["loadBalancer"]["ingress"][0];
        self.balancer = ingress["ip"].as_str().or(ingress["hostname"].as_str()).map(with_port);
        if self.balancer.is_some() {
            return None;
        }

        let detail = snapshot.warning(service).unwrap_or("its load balancer has no address yet");
        Some(Reason::for_one_pod(Cause::Unreachable, detail))
    }

    fn warn_of_proxy(&mut self, snapshot: &Snapshot) {
        if !self.has_warned_of_proxy
            && let Some(proxy) = snapshot.all("Pod", WORKER).find_map(mesh::proxy_of)
        {
            self.has_warned_of_proxy = true;
            tracing::warn!(
                proxy,
                datacenter = self.datacenter,
                "workers send through a service mesh, whose retries can hide failures and whose \
                 delay is in all latencies; see docs/clusters/kubernetes.md"
            );
        }
    }

    /// Creates the Job with its Secrets and Services, and returns its UID.
    async fn create_job(&mut self, managers: &[String]) -> Result<String, Error> {
        self.may_have_objects = true;
        let start = JobStart::now();
        let created = self.create("the Job", &[self.objects.job(managers)]).await?;
        let uid = created.first().map_or("", |job| text(&job["metadata"]["uid"])).to_owned();

        let keep_alive = tokio::spawn(deadline::keep_extending(
            self.kubectl.clone(),
            self.objects.name.clone(),
            start,
            Duration::from_secs(self.objects.deadline_seconds),
        ));
        self.job = Some(CreatedJob { uid: uid.clone(), keep_alive });

        self.create("the Secrets and Services", &self.objects.dependents(&uid)).await?;
        Ok(uid)
    }

    async fn create(&self, description: &str, objects: &[Value]) -> Result<Vec<Value>, Error> {
        let action = format!("create {description} in {}", self.describe_context());
        self.kubectl.objects(&action, &["create", "--filename=-"], objects).await
    }

    /// The flag that selects this datacenter's objects, or only those of one component.
    fn selector(&self, component: Option<&str>) -> String {
        let selector = format!("--selector={INSTANCE}={}", self.objects.name);
        match component {
            Some(component) => format!("{selector},{COMPONENT}={component}"),
            None => selector,
        }
    }

    async fn snapshot(&self) -> Result<Snapshot, Error> {
        let arguments = ["get", "jobs.batch,replicasets.apps,pods,services", &self.selector(None)];
        let objects = self.kubectl.objects("list the pods", &arguments, &[]).await?;
        let mut snapshot = Snapshot { objects, ..Snapshot::default() };

        let expected = 1 + self.objects.workers as usize; // The control pod and the workers.
        let running = snapshot.running(CONTROL).count() + snapshot.running(WORKER).count();
        let has_address = !self.objects.has_balancer || self.balancer.is_some();
        // A busy namespace has many events, so they are read only if they can explain something.
        if running < expected || !has_address {
            let arguments = ["get", "events", "--field-selector=type=Warning"];
            snapshot.warnings = self.kubectl.objects("list the events", &arguments, &[]).await?;
        }
        Ok(snapshot)
    }

    /// The address at which the gate reaches this manager, once it is known.
    pub(super) fn manager_address(&self) -> Option<String> {
        let pod = self.control.as_ref()?;
        if self.objects.has_balancer { self.balancer.clone() } else { Some(pod.address.clone()) }
    }

    /// Starts a port forward to the gate, if its pod has started.
    pub(super) fn forward(&self, token: &str) -> Option<Forward> {
        let pod = &self.control.as_ref()?.name;
        Some(Forward::start(self.kubectl.clone(), format!("pod/{pod}"), token))
    }

    /// Records the running workers, and passes their output to the reader. Kubectl follows only the
    /// containers that run when it starts, so it is restarted when a new one appears.
    fn follow_logs(&mut self, snapshot: &Snapshot) -> Result<(), Error> {
        let workers: BTreeSet<_> = snapshot.running(WORKER).map(WorkerContainer::in_pod).collect();
        let has_new_worker = !workers.is_subset(&self.workers);
        self.workers = workers;

        let Some(reader) = self.reader.clone() else { return Ok(()) };
        let is_following = self.logs.as_ref().is_some_and(|logs| logs.ended.is_empty());
        if (has_new_worker || !is_following) && !self.workers.is_empty() {
            let selector = self.selector(Some(WORKER));
            // Pods that are being replaced also count against this limit.
            let limit = format!("--max-log-requests={}", 2 * self.objects.workers + 100);
            let arguments = [&log_arguments(&selector)[..], &["--follow", &limit]].concat();
            self.logs = Some(self.kubectl.start(&arguments, move |line| reader.read(line))?);
        }
        Ok(())
    }

    /// Runs a `hyperscale` command in a worker's container, and returns its exit code and output.
    pub(super) async fn execute(
        &self,
        command: &str,
        input: Vec<u8>,
    ) -> Result<(i32, String), Error> {
        let WorkerContainer { pod, .. } = self
            .workers
            .first()
            .ok_or_else(|| Error::Platform("no worker is running".to_owned()))?;
        let program = if self.binaries.is_some() { install::PROGRAM } else { "hyperscale" };
        let arguments = ["exec", "--stdin", pod, "--container", WORKER, "--", program, command];
        let output = self.kubectl.output(&arguments, input).await?;
        match output.code {
            // Kubectl itself has failed (1), or was killed (-1).
            1 | -1 => Err(Error::Platform(error_message(&output.stderr))),
            code => Ok((code, output.stdout)),
        }
    }

    /// Reads the remaining output of the workers, and deletes them even if that fails.
    pub(super) async fn remove_workers(&mut self) -> Result<(), Error> {
        self.logs = None;
        self.uploads = None;
        let read_result = self.read_recent_logs().await;
        if let Some(removal) = self.removal() {
            removal.delete_workers().await?;
        }
        read_result
    }

    async fn read_recent_logs(&self) -> Result<(), Error> {
        let Some(reader) = &self.reader else { return Ok(()) };
        let selector = self.selector(Some(WORKER));
        let arguments = log_arguments(&selector);
        let logs = self.kubectl.run("read the logs of the workers", &arguments, Vec::new()).await?;
        for line in logs.lines() {
            reader.read(line);
        }
        Ok(())
    }

    /// Deletes all objects, without waiting for the pods to terminate.
    pub(super) async fn remove(&mut self) -> Result<(), Error> {
        self.logs = None;
        self.uploads = None;
        if let Some(job) = self.job.take() {
            job.keep_alive.abort();
        }

        match self.removal() {
            Some(removal) => removal.delete_all().await,
            None => Ok(()),
        }
    }

    /// Waits until no object is left.
    pub(super) async fn until_gone(&self) -> Result<(), Error> {
        match self.removal() {
            Some(removal) => removal.until_gone().await,
            None => Ok(()),
        }
    }

    fn removal(&self) -> Option<Removal<'_>> {
        self.may_have_objects.then(|| Removal {
            kubectl: &self.kubectl,
            name: &self.objects.name,
            has_balancer: self.objects.has_balancer,
        })
    }
}

/// The arguments for `kubectl logs`. It reads the last minute again, to cover the time in which no
/// kubectl followed the logs. The [`Reader`] drops the duplicates.
fn log_arguments(selector: &str) -> [&str; 7] {
    ["logs", selector, "--container", WORKER, "--since=60s", "--tail=-1", "--ignore-errors"]
}

fn with_port(host: &str) -> String {
    if host.contains(':') { format!("[{host}]:{LINK_PORT}") } else { format!("{host}:{LINK_PORT}") }
}
