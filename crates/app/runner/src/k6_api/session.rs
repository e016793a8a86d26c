//! The state of a test that the REST API controls, and the changes that requests make to it.

use std::cell::{OnceCell, RefCell};
use std::convert::Infallible;
use std::time::Duration;

use hyper::StatusCode;
use hyperscale_api::{Cancellation, JobView, Steering};
use hyperscale_client::{Follower, Progress};
use hyperscale_k6::{Executor, LifecycleCall, ObservedMetrics, RemoteControl, Script};
use hyperscale_metrics::Aggregate;
use hyperscale_model::{Abort, JobId};
use hyperscale_plan::Plan;
use hyperscale_results::{JobResult, LiveView, RunStatus, ThresholdView};
use hyperscale_yaml::Compiled;
use tokio::sync::watch;

use super::active_vus::ActiveVus;
use super::documents::Refusal;
use super::lifecycle;
use super::status::{Stage, Status};
use super::status_change::StatusChange;
use crate::ending::EndedJob;
use crate::exit::Failure;
use crate::frontend::{ProgressStyle, say};
use crate::gate::api_failure;
use crate::local::LocalCluster;
use crate::outputs::files::Out;
use crate::signals::Signals;
use crate::test_log::SetupData;

const PAUSE_ERROR: &str = "Pause error";
const UPDATE_ERROR: &str = "Config update error";

/// A local test of a script, from its pause before the start to its lingering after the end.
pub(crate) struct Session<'a> {
    pub(super) control: &'a RemoteControl,
    script: &'a Script,
    local: &'a LocalCluster,
    plan: Plan,
    executors: Vec<Executor>,
    /// A copy of the test, if the script has a `setup()` or `teardown()` for the API to call.
    test_for_calls: Option<Compiled>,
    /// What the test's own call of `setup()` has returned.
    returned_data: SetupData,
    /// The wishes of clients, which the running test waits for.
    wishes: watch::Sender<Wishes>,
    state: RefCell<State>,
    ended: OnceCell<EndedJob>,
}

#[derive(Debug, Clone, Copy)]
struct Wishes {
    is_paused: bool,
    is_stopped: bool,
}

struct State {
    stage: Stage,
    /// Whether a signal has stopped the job.
    is_interrupted: bool,
    job: Option<JobId>,
    view: Option<Box<LiveView>>,
    vus: ActiveVus,
    /// The highest number of VUs that were initialized or active.
    vus_max: u32,
    /// The VUs of the externally controlled scenario, once a client has set them.
    chosen_vus: Option<u32>,
    /// The JSON of the latest request that has set the data, which replaces `returned_data`.
    given_data: Option<GivenData>,
}

/// The setup data that a request has set. `None` is `undefined`.
#[derive(Clone)]
struct GivenData(Option<String>);

impl<'a> Session<'a> {
    pub(crate) fn new(
        control: &'a RemoteControl,
        script: &'a Script,
        local: &'a LocalCluster,
        test: &Compiled,
        returned_data: SetupData,
    ) -> Self {
        let has_calls =
            script.exports(LifecycleCall::Setup) || script.exports(LifecycleCall::Teardown);
        let state = State {
            stage: if control.is_paused { Stage::PausedBeforeRun } else { Stage::Started },
            is_interrupted: false,
            job: None,
            view: None,
            vus: ActiveVus::default(),
            vus_max: script.initial_vus(),
            chosen_vus: None,
            given_data: None,
        };
        Self {
            control,
            script,
            local,
            plan: test.plan.clone(),
            executors: script.executors(),
            test_for_calls: has_calls.then(|| test.clone()),
            returned_data,
            wishes: watch::Sender::new(Wishes { is_paused: control.is_paused, is_stopped: false }),
            state: RefCell::new(state),
            ended: OnceCell::new(),
        }
    }

    /// Waits while the test is paused, runs it, and lingers.
    pub(super) async fn run_test(
        &self,
        test: Compiled,
        display: ProgressStyle,
        outs: &[Out],
    ) -> Result<(), Failure> {
        let mut signals = Signals::new()?;
        let is_quiet = display == ProgressStyle::Quiet;
        if self.control.is_paused && !is_quiet {
            say("the test is paused until a request to the REST API starts it");
        }
        tokio::select! {
            () = self.until(|wishes| !wishes.is_paused || wishes.is_stopped) => {}
            () = signals.next() => return Ok(()),
        }

        if self.is_stopped_by_api() {
            self.state.borrow_mut().stage = Stage::Interrupted;
        } else {
            let ended = self.run_job(test, display, outs, &mut signals).await?;
            self.state.borrow_mut().stage = final_stage(&self.ended.get_or_init(|| ended).result);
        }

        let is_interrupted = self.state.borrow().is_interrupted || signals.has_arrived();
        if self.control.lingers && !is_interrupted {
            if !is_quiet {
                say("the test is done, but --linger keeps the REST API open until Ctrl-C");
            }
            signals.next().await;
        }
        Ok(())
    }

    async fn run_job(
        &self,
        test: Compiled,
        display: ProgressStyle,
        outs: &[Out],
        signals: &mut Signals,
    ) -> Result<EndedJob, Failure> {
        let test = self.script.test_with_setup_data(test, self.setup_data());
        let test = test.map_err(Failure::invalid)?;
        if self.script.test_calls(LifecycleCall::Setup) {
            self.state.borrow_mut().given_data = None;
        }

        tokio::select! {
            result = Box::pin(self.local.run(test, None, display, outs, false)) => result,
            Err(failure) = self.attend_job(signals) => Err(failure),
        }
    }

    /// Keeps the view of the job up to date, and cancels the job if a client stops the test.
    /// The run handles signals too, but would miss one that has arrived during the submission.
    async fn attend_job(&self, signals: &mut Signals) -> Result<Infallible, Failure> {
        let Some(job) = self.local.submitted_job().await else {
            return std::future::pending().await;
        };
        self.state.borrow_mut().job = Some(job);

        let api = self.local.api();
        let cancelling = async {
            // A client may have set the VUs while the test was paused.
            let chosen_vus = self.state.borrow().chosen_vus;
            if let Some((executor, vus)) = self.controlled_executor().zip(chosen_vus) {
                self.steer(scaling(executor, vus)).await?;
            }

            tokio::select! {
                () = self.until(|wishes| wishes.is_stopped) => {}
                () = signals.next() => self.state.borrow_mut().is_interrupted = true,
            }
            let cancellation = Cancellation { workflow: None, now: false };
            let path = format!("/jobs/{job}/cancel");
            api.post::<JobView>(&path, &cancellation).await.map_err(|error| api_failure(&error))
        };
        let watching = async {
            let mut follower = Follower::start(api.clone(), job, Duration::ZERO);
            loop {
                match follower.next().await {
                    Progress::View(view) => self.note_view(view),
                    Progress::Event(_) | Progress::Reconnecting(_) | Progress::Waiting(_) => {}
                    // The run follows the job too, and reports these.
                    Progress::End | Progress::Lost(_) | Progress::Refused(_) => return Ok(()),
                }
            }
        };

        tokio::try_join!(cancelling, watching)?;
        std::future::pending().await
    }

    fn note_view(&self, view: Box<LiveView>) {
        let mut state = self.state.borrow_mut();
        state.stage = state.stage.max(Stage::of(&view, &self.executors));
        if state.stage == Stage::Running {
            state.vus_max = state.vus_max.max(view.vus);
        }
        state.vus.note_measurement(view.vus, view.elapsed_ms);
        state.view = Some(view);
    }

    async fn until(&self, condition: impl Fn(&Wishes) -> bool) {
        // The session has the sender, so the channel stays open.
        drop(self.wishes.subscribe().wait_for(condition).await);
    }

    pub(super) fn is_stopped_by_api(&self) -> bool {
        self.wishes.borrow().is_stopped
    }

    pub(super) fn into_ended_job(self) -> Option<EndedJob> {
        self.ended.into_inner()
    }

    pub(super) fn status(&self) -> Status {
        let state = self.state.borrow();
        let wishes = *self.wishes.borrow();
        let sends_load = state.stage == Stage::Running && !wishes.is_paused;
        let has_started = state.job.is_some() || state.stage == Stage::Started;

        Status {
            stage: state.stage,
            paused: wishes.is_paused,
            vus: if sends_load { state.vus.count() } else { 0 },
            vus_max: state.vus_max,
            stopped: wishes.is_stopped || state.stage == Stage::Interrupted,
            running: has_started && state.stage != Stage::Ended,
            tainted: self.thresholds().iter().any(ThresholdView::has_failed),
        }
    }

    /// The latest outcomes of the script's thresholds that have samples.
    fn thresholds(&self) -> Vec<ThresholdView> {
        let state = self.state.borrow();
        let latest = match self.ended.get().map(|ended| &ended.result) {
            Some(result) => Some(&result.summary.thresholds),
            None => state.view.as_ref().map(|view| &view.thresholds),
        };
        latest.into_iter().flatten().filter(|view| self.has_samples(view)).cloned().collect()
    }

    /// A count is 0 without samples, while other statistics then have no value.
    fn has_samples(&self, view: &ThresholdView) -> bool {
        let mut planned = self.plan.thresholds.iter();
        let Some(threshold) = planned.find(|it| it.expression == view.expression) else {
            return false;
        };
        let is_count = matches!(threshold.aggregate, Aggregate::Count | Aggregate::Rate);
        view.value.is_some_and(|value| !is_count || value != 0.0)
    }

    pub(super) async fn metrics(&self) -> Result<ObservedMetrics, Refusal> {
        let job = self.state.borrow().job;
        let mut observed = match (self.ended.get().map(|ended| &ended.result), job) {
            (Some(result), _) => ObservedMetrics::of(result, &self.thresholds(), self.script),
            (None, Some(job)) => {
                let interim = self.local.api().results_so_far(job).await;
                let interim =
                    interim.map_err(|error| Refusal::internal("Encoding error", error))?;
                ObservedMetrics::of(&interim, &self.thresholds(), self.script)
            }
            (None, None) => ObservedMetrics::before_start(&self.plan, self.script),
        };

        let Status { vus, vus_max, .. } = self.status();
        observed.set_vus(vus, vus_max);
        Ok(observed)
    }

    pub(super) async fn change_status(&self, change: StatusChange) -> Result<(), Refusal> {
        // The operator's stopper also sends `paused: false`, which must not start the test.
        if change.stops {
            self.wishes.send_modify(|wishes| wishes.is_stopped = true);
            return Ok(());
        }

        if let Some(pauses) = change.paused {
            self.set_paused(pauses).await?;
        }
        if change.vus.is_some() || change.vus_max.is_some() {
            self.set_vus(change).await?;
        }
        Ok(())
    }

    async fn set_paused(&self, pauses: bool) -> Result<(), Refusal> {
        let refuse = |detail: &str| Err(Refusal::internal(PAUSE_ERROR, detail));
        let was_paused = self.wishes.borrow().is_paused;
        let has_started = self.state.borrow().job.is_some();

        if was_paused && !has_started {
            if pauses {
                return refuse("execution is already paused");
            }
            if !self.is_stopped_by_api() {
                self.state.borrow_mut().stage = Stage::Started;
            }
        } else if let Some(Executor { name, kind, .. }) =
            self.executors.iter().find(|executor| executor.controlled_vus.is_none())
        {
            return refuse(&format!(
                "{kind} executor '{name}' doesn't support pause and resume operations after its start"
            ));
        } else if !has_started {
            return refuse("cannot pause the externally controlled executor before it has started");
        } else if pauses == was_paused {
            return refuse(if pauses {
                "test execution was already paused"
            } else {
                "test execution wasn't paused"
            });
        } else {
            let steering = Steering { pause: Some(pauses), ..Steering::default() };
            self.steer(steering).await.map_err(|error| Refusal::internal(PAUSE_ERROR, error))?;
        }

        self.wishes.send_modify(|wishes| wishes.is_paused = pauses);
        Ok(())
    }

    async fn set_vus(&self, change: StatusChange) -> Result<(), Refusal> {
        let executor = self.controlled_executor();
        let Some((executor, planned)) =
            executor.and_then(|it| Some((it, it.controlled_vus.clone()?)))
        else {
            let detail = "an externally-controlled executor needs to be configured for live \
                          configuration updates";
            return Err(Refusal::internal("Execution config error", detail));
        };

        let current = self.state.borrow().chosen_vus.unwrap_or(*planned.start());
        let vus = change
            .checked_vus(current, *planned.end())
            .map_err(|error| Refusal::new(StatusCode::BAD_REQUEST, UPDATE_ERROR, error))?;
        self.steer(scaling(executor, vus))
            .await
            .map_err(|error| Refusal::new(StatusCode::BAD_REQUEST, UPDATE_ERROR, error))?;

        let mut state = self.state.borrow_mut();
        state.chosen_vus = Some(vus);
        if state.stage == Stage::Running {
            state.vus.note_change(current, vus);
        }
        Ok(())
    }

    /// As in k6, the API scales only the first scenario that is externally controlled.
    fn controlled_executor(&self) -> Option<&Executor> {
        self.executors.iter().find(|executor| executor.controlled_vus.is_some())
    }

    /// Pauses, resumes, or scales the job, if there is one yet.
    async fn steer(&self, steering: Steering) -> Result<(), Failure> {
        let Some(job) = self.state.borrow().job else { return Ok(()) };
        let path = format!("/jobs/{job}/steer");
        let steered = self.local.api().post::<JobView>(&path, &steering).await;
        steered.map(drop).map_err(|error| api_failure(&error))
    }

    pub(super) fn setup_data(&self) -> Option<String> {
        match self.state.borrow().given_data.clone() {
            Some(GivenData(json)) => json,
            None => self.returned_data.get().cloned(),
        }
    }

    pub(super) fn set_setup_data(&self, json: Option<String>) {
        self.state.borrow_mut().given_data = Some(GivenData(json));
    }

    /// Runs `setup()` or `teardown()`, if the script has it.
    pub(super) async fn call(&self, call: LifecycleCall) -> Result<(), Refusal> {
        let Some(test) = self.test_for_calls.as_ref().filter(|_| self.script.exports(call)) else {
            return Ok(());
        };

        match (
            Box::pin(lifecycle::call(self.script, test.clone(), call, self.setup_data())).await,
            call,
        ) {
            (Ok(returned), LifecycleCall::Setup) => self.set_setup_data(returned),
            (Ok(_), LifecycleCall::Teardown) => {}
            (Err(failure), _) => {
                say(&format!("error: {failure}"));
                let title = match call {
                    LifecycleCall::Setup => "Error executing setup",
                    LifecycleCall::Teardown => "Error executing teardown",
                };
                return Err(Refusal::internal(title, failure));
            }
        }
        Ok(())
    }
}

/// In k6, a failed `setup()` or `teardown()` ends a test normally, while any other abort interrupts it.
fn final_stage(JobResult { summary, .. }: &JobResult) -> Stage {
    let is_lifecycle_failure = matches!(
        summary.abort,
        Some(
            Abort::SetupFailed
                | Abort::SetupTimedOut
                | Abort::TeardownFailed
                | Abort::TeardownTimedOut
        )
    );
    if summary.status == RunStatus::Completed || is_lifecycle_failure {
        return Stage::Ended;
    }
    Stage::Interrupted
}

fn scaling(executor: &Executor, vus: u32) -> Steering {
    Steering { scale: [(executor.name.clone(), vus.to_string())].into(), ..Steering::default() }
}
