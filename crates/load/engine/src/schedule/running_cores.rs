//! Lets a core learn when the load of its attempt has ended on all cores.

use std::sync::Arc;

use tokio::sync::watch;

/// The number of cores on which the load of an attempt is running.
#[derive(Debug, Clone, Default)]
pub(crate) struct RunningCores(Arc<watch::Sender<usize>>);

/// Counts a core as running until it is dropped.
pub(crate) struct RunningCore(RunningCores);

impl RunningCores {
    pub(crate) fn enter(&self) -> RunningCore {
        self.0.send_modify(|count| *count += 1);
        RunningCore(self.clone())
    }
}

impl RunningCore {
    /// Ends the load on this core, and keeps a value until it has ended on the others too.
    pub(crate) fn leave_and_keep(self, value: impl Sized + 'static) {
        let RunningCores(count) = self.0.clone();
        tokio::task::spawn_local(async move {
            // This fails only without a sender, and `count` is one.
            let _ended = count.subscribe().wait_for(|count| *count == 0).await.is_ok();
            drop(value);
        });
    }
}

impl Drop for RunningCore {
    fn drop(&mut self) {
        let RunningCores(count) = &self.0;
        count.send_modify(|count| *count -= 1);
    }
}
