//! Kubernetes as a [`Platform`], through `kubectl`, which supports the authentication of every
//! cloud and adds no dependency.
//!
//! Each datacenter is a Job with one pod for the manager. The Job owns all other objects: two
//! Secrets, a Service, and a ReplicaSet of workers. This process keeps extending the Job's
//! deadline, so Kubernetes removes everything soon after the process ends. Workers join the IP
//! address of the Service, which is known before the pod starts and avoids negative DNS caching.
//!
//! The pods run either an image that contains Hyperscale, or a base image. With a base image,
//! `nodes` chooses the binary, `base_image` adapts the pods, and `uploads` copies the binary to
//! them. Until a pod has the binary, it does not count as running.

mod base_image;
mod deadline;
mod forward;
mod install;
mod kubectl;
mod labels;
mod mesh;
mod nodes;
mod objects;
mod patch;
mod permissions;
mod reading;
mod reasons;
mod removal;
mod settings;
mod site;
mod uploads;

use std::sync::Arc;

use hyperscale_client::Api;
use serde_json::{Value, json};

use self::forward::Forward;
pub use self::forward::forward_to_service;
pub use self::patch::{Patch, PodKind};
pub use self::reading::NamespaceReader;
pub use self::settings::{Context, Cpu, Memory, ParseSettingError, Settings};
use self::site::Site;
use self::uploads::UploadPool;
use crate::transcript::Reader;
use crate::{Cause, Error, Keys, NodeKind, Platform, UploadProgress, Wait};

/// The nodes of one run.
pub struct Kubernetes {
    /// One per datacenter; the gate is in the first.
    sites: Vec<Site>,
    /// Admin token for the gate's API.
    token: String,
    /// The port forward to the gate, once its pod has started.
    forward: Option<Forward>,
    /// Whether the user's permissions and the nodes were checked in all datacenters.
    is_prepared: bool,
    upload_progress: UploadProgress,
}

impl Kubernetes {
    /// Prepares the objects without contacting a cluster. `reader` receives the workers' output.
    pub async fn new(
        settings: &Settings,
        keys: &Keys,
        reader: Option<Reader>,
    ) -> Result<Self, Error> {
        let reader = reader.map(Arc::new);
        let mut sites = Vec::new();
        for index in 0..settings.contexts.len() {
            sites.push(Site::new(settings, keys, index, reader.clone()).await?);
        }
        Ok(Self {
            sites,
            token: keys.token.clone(),
            forward: None,
            is_prepared: false,
            upload_progress: UploadProgress::default(),
        })
    }

    /// The objects that would be created, as a `List`. Keys and addresses are placeholders.
    pub fn objects(&self) -> Value {
        let others = vec!["MANAGER-ADDRESS:7700".to_owned(); self.sites.len().saturating_sub(1)];
        let items: Vec<Value> =
            self.sites.iter().flat_map(|site| site.dry_run_objects(&others)).collect();
        json!({ "apiVersion": "v1", "kind": "List", "items": items })
    }
}

impl Platform for Kubernetes {
    /// Creates what can be created now, and returns why nodes are not running. It is polled during
    /// startup, and during the test to detect lost nodes.
    async fn advance(&mut self) -> Result<Vec<Wait>, Error> {
        if !self.is_prepared {
            let mut pool = UploadPool::new(self.upload_progress.clone());
            for site in &mut self.sites {
                site.check_permissions().await?;
                site.prepare_uploads(&mut pool).await?;
            }
            self.is_prepared = true;
        }

        // A site is one datacenter. Advancing it creates the objects that are due, and returns a
        // `Wait` for each group of nodes that is not running, with the cause.
        let Some((gate_site, others)) = self.sites.split_first_mut() else { return Ok(Vec::new()) };
        let mut waits = Vec::new();
        for site in others.iter_mut() {
            // These sites have no gate, so they need no addresses of other managers.
            waits.extend(site.advance(&[]).await?);
        }

        // The gate dials the other managers, so it starts once their addresses are known.
        let managers: Option<Vec<String>> = others.iter().map(Site::manager_address).collect();
        let Some(managers) = managers else { return Ok(waits) };
        waits.extend(gate_site.advance(&managers).await?);

        // The client reaches the gate through `kubectl port-forward`. This stays `None` until the
        // gate's pod runs.
        if self.forward.is_none() {
            self.forward = gate_site.forward(&self.token);
        }

        // If the gate's pod has a problem of its own, a failed port forward is only a symptom.
        let is_gate_pending = waits.iter().any(|wait| wait.kind == NodeKind::Gate);
        if !is_gate_pending
            && let Some(detail) = self.forward.as_ref().and_then(Forward::last_error)
        {
            waits.push(Wait {
                datacenter: gate_site.datacenter().to_owned(),
                kind: NodeKind::Gate,
                count: 1,
                cause: Cause::Unreachable,
                detail,
            });
        }
        Ok(waits)
    }

    fn gate(&self) -> Option<Api> {
        self.forward.as_ref()?.api()
    }

    fn upload_progress(&self) -> UploadProgress {
        self.upload_progress.clone()
    }

    async fn execute(
        &self,
        datacenter: &str,
        command: &str,
        input: Vec<u8>,
    ) -> Result<(i32, String), Error> {
        let site = self.sites.iter().find(|site| site.datacenter() == datacenter);
        let site = site.ok_or_else(|| Error::Invalid(format!("no datacenter {datacenter}")))?;
        site.execute(command, input).await
    }

    async fn remove_workers(&mut self) -> Result<(), Error> {
        let mut outcome = Ok(());
        for site in &mut self.sites {
            outcome = outcome.and(site.remove_workers().await);
        }
        outcome
    }

    async fn remove(&mut self) -> Result<(), Error> {
        self.forward = None;

        // A failure in one cluster must not prevent the cleanup of the others.
        let mut outcome = Ok(());
        for site in &mut self.sites {
            outcome = outcome.and(site.remove().await);
        }
        outcome?;
        for site in &self.sites {
            site.until_gone().await?;
        }
        Ok(())
    }
}
