//! The traits between the engine and a test language.

use std::fmt::Debug;
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;

use hyperscale_metrics::{SampledTest, SeriesKey};
use hyperscale_plan::{RuntimeName, Workflow};

use crate::error::RuntimeError;
use crate::policy::{Lifecycle, MoveEffects, Policy};
use crate::record::sampler::Sampler;
use crate::run::Run;
use crate::vu::Vu;
use crate::vu::behavior::SavedVu;
use crate::vu::lifecycle::Spawner;

/// The test languages of a build.
pub type Runtimes = &'static [&'static dyn Runtime];

/// A test language.
pub trait Runtime: Debug + Sync {
    /// The name by which workflows ask for this runtime.
    fn name(&self) -> RuntimeName;

    /// The engine options for one of its workflows.
    fn policy(&self, _workflow: &Workflow) -> Policy {
        Policy::default()
    }

    /// Prepares the workflow of a run, once on each core.
    ///
    /// # Errors
    ///
    /// If the workflow cannot run on this worker. The submitter sees the message.
    fn load(&self, run: &Run) -> Result<Rc<dyn Program>, RuntimeError>;
}

/// A workflow that is loaded on one core. Only [`Self::spawn`] is required.
pub trait Program {
    /// Wraps a new VU in a [`Behavior`](crate::Behavior), and passes that to the spawner.
    fn spawn(self: Rc<Self>, vu: Vu, saved: Option<SavedVu>, spawner: Spawner<'_>);

    /// The optional phases that its VUs have.
    fn lifecycle(&self) -> Lifecycle {
        Lifecycle::default()
    }

    /// The process in which its VUs live, unless that is this one.
    fn external_process(&self) -> Option<&dyn ExternalProcess> {
        None
    }

    /// The number of VUs of this core for which [`Self::prepare_vu`] runs.
    fn vus_to_prepare(&self, _run: &Run) -> u64 {
        0
    }

    /// The number of VUs of this core that take turns under an arrival rate. With `None`, the load
    /// uses as few VUs as it can, and its iterations take turns on connections instead.
    fn vus_in_turn(&self, _run: &Run) -> Option<u64> {
        None
    }

    /// Does the expensive part of creating a VU before the clock starts. `None` ends the
    /// preparation.
    fn prepare_vu(&self, _vu: Vu) -> Pin<Box<dyn Future<Output = Option<SavedVu>> + '_>> {
        Box::pin(std::future::ready(None))
    }

    /// Called before the load starts, if its VUs have run in an earlier attempt.
    fn move_effects(&self, _run: &Run) -> MoveEffects {
        MoveEffects::default()
    }

    /// Called for iterations that never start. The engine counts them as missing load.
    fn on_dropped(&self, _run: &Run, _iterations: u64) {}

    /// The counters that [`Self::on_dropped`] raises.
    fn dropped_counters(&self, _run: &Run) -> Vec<SeriesKey> {
        Vec::new()
    }

    /// Adds the test-wide settings that sample outputs need, such as tags and thresholds.
    fn describe(&self, _run: &Run, _test: &mut SampledTest) {}

    /// The values of the samples `vus` and `vus_max`.
    fn sampled_vus(&self, run: &Run) -> (u64, u64) {
        let all = run.plan().workflows.iter().map(|workflow| u64::from(workflow.load.vus_max()));
        (run.vus.active(), all.sum())
    }

    /// Adds any buffered samples, before the last window is sent.
    fn flush_samples(&self, _run: &Run, _sampler: &Sampler) {}
}

/// A process outside of the engine that runs the code of a program's VUs.
pub trait ExternalProcess {
    /// Starts the process before the load. After an error, another worker may run the load.
    fn open<'a>(
        &'a self,
        run: &'a Rc<Run>,
    ) -> Pin<Box<dyn Future<Output = Result<(), RuntimeError>> + 'a>>;

    /// Ends the process after the last VU, before the last window is sent.
    fn close(&self) -> Pin<Box<dyn Future<Output = ()> + '_>>;

    /// The part of the time since the last call in which the process was busy, in thousandths.
    fn take_busy(&self) -> u16;

    /// The time for which a new iteration would wait for the process.
    fn backlog(&self) -> Duration;

    /// Passes on a message from the coordinator of the test.
    fn deliver(&self, message: &[u8]);
}

/// Returns the runtime that a workflow names.
pub(crate) fn runtime_for(all: Runtimes, workflow: &Workflow) -> Option<&'static dyn Runtime> {
    all.iter().find(|runtime| runtime.name() == workflow.runtime()).copied()
}
