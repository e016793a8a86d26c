//! The labels and container names that identify the objects of a run.

/// The names of the containers, and the values of [`COMPONENT`].
pub(super) const CONTROL: &str = "control";

pub(super) const WORKER: &str = "worker";

/// The component of the Service through which a gate in another cluster reaches the manager.
pub(super) const BALANCER: &str = "balancer";

pub(super) const INSTANCE: &str = "app.kubernetes.io/instance";

pub(super) const COMPONENT: &str = "app.kubernetes.io/component";
