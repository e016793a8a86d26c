//! The labels and container names that identify the objects of a run.

/// The container name and the [`COMPONENT`] of the pod that runs a manager. In the first
/// datacenter, this pod also runs the gate.
pub(super) const CONTROL: &str = "control";

/// The container name and the [`COMPONENT`] of a worker's pod.
pub(super) const WORKER: &str = "worker";

/// The component of the Service through which a gate in another cluster reaches the manager.
pub(super) const BALANCER: &str = "balancer";

/// The container name and the [`COMPONENT`] of a pod that reads the files of a test.
pub(super) const READER: &str = "reader";

/// The label that all objects of a datacenter share. Its value is the name of their Job.
pub(super) const INSTANCE: &str = "app.kubernetes.io/instance";

/// The label that says which part of the datacenter an object belongs to.
pub(super) const COMPONENT: &str = "app.kubernetes.io/component";

/// The label with the operating system of a Kubernetes node.
pub(super) const OS: &str = "kubernetes.io/os";

/// The label with the architecture of a Kubernetes node.
pub(super) const ARCHITECTURE: &str = "kubernetes.io/arch";
