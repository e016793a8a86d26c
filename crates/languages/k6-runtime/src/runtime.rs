//! Whole k6 scripts as a runtime of the engine. Each scenario is a workflow with one call, and so
//! are `setup()` and `teardown()`.

use std::ops::{Deref, DerefMut};
use std::pin::Pin;
use std::rc::Rc;

use hyperscale_engine::{
    Behavior, Flow, MoveEffects, Policy, Program, Run, Runtime, RuntimeError, Sampler, SavedVu,
    Spawner, Vu,
};
use hyperscale_expr::EvalError;
use hyperscale_metrics::{SampledTest, SeriesKey};
use hyperscale_plan::{RuntimeName, ScriptPart, Workflow};
use hyperscale_protocol::pin_in_place;
use hyperscale_runtime_support::K6Metric;
use tokio::task::coop::consume_budget;

use crate::call::call_script;
use crate::error::SourceError;
use crate::host::ScriptVu;
use crate::http::idle_limits;
use crate::init::prepare_script;
use crate::moves::move_effects;
use crate::op::ScriptOp;
use crate::samples::{self, whole_script};
use crate::source::Sources;

/// Scripts size the VU pool of an arrival rate tightly, for a single process, so the pool is not
/// divided into parts smaller than this.
const ARRIVAL_VUS_PER_CORE_MIN: u64 = 16;

/// The runtime for workflows that were compiled from a k6 script.
#[derive(Debug)]
pub struct K6Runtime;

impl Runtime for K6Runtime {
    fn name(&self) -> RuntimeName {
        RuntimeName::K6
    }

    fn policy(&self, workflow: &Workflow) -> Policy {
        let is_scenario =
            whole_script(workflow).is_some_and(|call| call.part == ScriptPart::Iteration);
        Policy {
            arrival_vus_per_core_min: is_scenario.then_some(ARRIVAL_VUS_PER_CORE_MIN),
            // Scripts index their data with `iterationInTest`.
            shares_iterations: is_scenario,
            keeps_removed_vus: is_scenario,
            has_external_vus: false,
            keeps_local_address: true,
            records_own_samples: true,
            assigns_vus_round_robin: false,
            prints_undeclared_credentials: true,
        }
    }

    fn load(&self, run: &Run) -> Result<Rc<dyn Program>, RuntimeError> {
        let workflow = run.workflow();
        let Workflow { steps, vu_setup, vu_teardown, finally, .. } = workflow;
        let is_one_call = matches!(&steps[..], [only] if only.when.is_none())
            && [vu_setup, vu_teardown, finally].iter().all(|steps| steps.is_empty());
        let step = match whole_script(workflow) {
            Some(step) if is_one_call => step,
            _ => return Err(SourceError::OtherSteps.into()),
        };

        let mut sources = Sources::new(run, run.shared().unwrap_or_default());
        let script = ScriptOp::new(step, run, &mut sources)?;
        run.protocols.limit_idle_connections(idle_limits(&script.source.settings));
        Ok(Rc::new(script))
    }
}

impl Program for ScriptOp {
    fn spawn(self: Rc<Self>, vu: Vu, saved: Option<SavedVu>, spawner: Spawner<'_>) {
        let state = saved.and_then(|saved| saved.downcast().ok());
        spawner.spawn(ScenarioVu { vu, op: self, state });
    }

    fn vus_to_prepare(&self, run: &Run) -> u64 {
        self.initial_vus_of_core(run)
    }

    fn vus_in_turn(&self, run: &Run) -> Option<u64> {
        let preallocated = self.preallocated_vus(run.workflow())?;
        (!run.plan().policies.reuses_idle_vus).then(|| run.slice.count(preallocated))
    }

    fn prepare_vu(&self, mut vu: Vu) -> Pin<Box<dyn Future<Output = Option<SavedVu>> + '_>> {
        Box::pin(async move { Some(prepare_script(&mut vu, self).await? as SavedVu) })
    }

    fn move_effects(&self, _run: &Run) -> MoveEffects {
        move_effects(self.source.bundle.modules.values().map(|module| &*module.code))
    }

    fn dropped_counters(&self, run: &Run) -> Vec<SeriesKey> {
        let meters = self.source.meters.borrow();
        let recorder = run.recorder.borrow();
        let series = meters.series_of(K6Metric::DroppedIterations as usize, is_scenario_tag(run));
        series.map(|series| recorder.key(series).0.clone()).collect()
    }

    fn on_dropped(&self, run: &Run, iterations: u64) {
        if self.step.part != ScriptPart::Iteration {
            return;
        }

        #[expect(clippy::cast_precision_loss, reason = "metrics are floating")]
        let value = (K6Metric::DroppedIterations as usize, iterations as f64);
        let meters = self.source.meters.borrow();
        let mut recorder = run.recorder.borrow_mut();
        meters.record(&mut recorder, value, || run.clock.now(), is_scenario_tag(run));
    }

    fn describe(&self, run: &Run, test: &mut SampledTest) {
        samples::describe(run, self, test);
    }

    fn sampled_vus(&self, run: &Run) -> (u64, u64) {
        // `setup()` and `teardown()` run in no VU.
        let vus = if self.step.part == ScriptPart::Iteration { run.vus.active() } else { 0 };
        (vus, self.source.meters.borrow().vus_max())
    }

    fn flush_samples(&self, run: &Run, sampler: &Sampler) {
        samples::flush(sampler, run, self);
    }
}

/// Matches the only tag that a dropped iteration has: the name of its scenario.
fn is_scenario_tag(run: &Run) -> impl Fn(&str, &str) -> bool {
    move |name, value| name == "scenario" && value == run.workflow().name
}

/// A VU that calls one function of a script in each iteration.
struct ScenarioVu {
    vu: Vu,
    op: Rc<ScriptOp>,
    /// Present between calls, once the init code has run.
    state: Option<Box<ScriptVu>>,
}

impl Behavior for ScenarioVu {
    async fn iterate(&mut self) -> Flow {
        // A function that never waits must not starve the core's other tasks.
        consume_budget().await;

        let Self { vu, op, state } = self;
        // The futures are boxed, so that idle VUs stay small.
        let called = match op.argument(|_| Err(EvalError("a scenario has no variables".to_owned())))
        {
            Ok(argument) => pin_in_place(|| call_script(vu, state, op, argument)).await,
            Err(error) => Err(error),
        };

        match called {
            Ok(flow) => flow,
            Err(error) => {
                Box::pin(vu.count_unsent(op.step.step, &[], error.0)).await;
                vu.on_failed(op.step.step, false)
            }
        }
    }

    fn save(&mut self) -> Option<SavedVu> {
        Some(self.state.take()?)
    }
}

impl Deref for ScenarioVu {
    type Target = Vu;

    fn deref(&self) -> &Vu {
        &self.vu
    }
}

impl DerefMut for ScenarioVu {
    fn deref_mut(&mut self) -> &mut Vu {
        &mut self.vu
    }
}
