//! Runs a test on nodes that exist for it alone, and shows its result.

use hyperscale_history::History;
use hyperscale_k6::{RemoteControl, Script};
use hyperscale_locust::Locustfile;
use hyperscale_plan::Transcript;
use hyperscale_provision::ClusterSpec;
use hyperscale_yaml::Compiled;

use crate::compiled_test::Test;
use crate::ending::{EndedJob, Ending, RunOptions, RunOutcome};
use crate::exit::{Exit, Failure};
use crate::frontend::{LINE_EVERY, ProgressStyle, TestConsole, ViewOptions, frontend, report, say};
use crate::k6_api::{self, ControlledEnd};
use crate::local::LocalCluster;
use crate::locust::{Attendant, LocustCommand, progress_style};
use crate::outputs::baseline::Baseline;
use crate::outputs::files::Out;
use crate::outputs::history::{self, HistoryLocation};
use crate::platform::{AnyPlatform, PlatformSettings, prepare_cluster};
use crate::remote::TemporaryCluster;
use crate::test_log::TestLog;
use crate::{cores, gate, signals};

/// Where the nodes of a test are.
pub enum RunLocation {
    /// Within this process, on all cores unless their number is given.
    Local {
        /// The number of cores.
        cores: Option<u32>,
    },
    /// On the platform of `--on`.
    Platform {
        /// How the platform is reached.
        settings: PlatformSettings,
        /// The nodes to start.
        wanted: ClusterSpec,
        /// Whether to start even if the target does not respond.
        is_forced: bool,
    },
}

/// Starts nodes, runs a test on them, and removes them. With `opens_browser`, the web UI opens, and
/// stays until Ctrl-C. `outcome` receives the result, even if showing it fails.
pub async fn run(
    location: RunLocation,
    test: Test,
    RunOptions { baseline, viewing, outs, command }: RunOptions<'_>,
    opens_browser: bool,
    outcome: &mut RunOutcome,
) -> Result<Exit, Failure> {
    let Test { compiled, mut script, locustfile } = test;
    let display = progress_style(viewing.display, locustfile.as_ref());
    let viewing = ViewOptions { display, ..viewing };
    let is_single_process = locustfile.as_ref().is_some_and(Locustfile::runs_users);
    // An attendant supervises the Python process that has imported the locustfile. That process
    // either runs all users itself, or coordinates the workers like Locust's master.
    let attendant = locustfile.map(Attendant::begin).transpose()?;

    let is_quiet = viewing.display == ProgressStyle::Quiet;
    for warning in &compiled.warnings {
        say(&format!("{warning}\n"));
    }
    if !is_quiet {
        frontend().announce_test(&compiled.plan);
    }

    // The history is this machine's database of results. If it cannot be opened, the test still
    // runs.
    let history = history::open_or_create();
    let results_command = history.is_some().then_some("hyperscale results");

    // --quiet hides the `log` steps of a YAML test. As in k6, it does not hide what code logs.
    let log = if !is_quiet || script.is_some() || attendant.is_some() {
        Some(TestLog::start(&compiled.plan, open_console(script.as_ref(), &location)?))
    } else {
        None
    };

    let script = script.as_mut();
    let run = Run {
        script,
        attendant,
        log,
        baseline,
        viewing,
        outs,
        opens_browser,
        results_command,
        command,
        outcome,
    };
    match location {
        RunLocation::Local { cores } => {
            // One Python process can use only one core.
            let cores = if is_single_process { Some(1) } else { cores };
            run.in_this_process(compiled, cores, history).await
        }
        RunLocation::Platform { settings, wanted, is_forced } => {
            // The gate applies this check too, but only after the whole cluster has started.
            gate::check_protocols(&compiled.plan)?;
            let mut remote =
                Box::pin(prepare_cluster(settings, wanted, is_forced, run.transcript())).await?;

            // A failure is printed at once, because removing the nodes takes a while.
            let exit = Box::pin(run.on_cluster(&mut remote, compiled, history.as_ref())).await;
            let exit = exit.unwrap_or_else(|failure| report(&failure));
            remote.remove().await;
            Ok(exit)
        }
    }
}

fn open_console(
    script: Option<&Script>,
    location: &RunLocation,
) -> Result<Box<dyn TestConsole>, Failure> {
    let console = frontend().test_console(script)?;
    if console.shows_exchanges() && matches!(location, RunLocation::Platform { .. }) {
        say("warning: `httpDebug` has no effect with --on");
    }
    Ok(console)
}

/// The parts of a run that stay on this machine, wherever its nodes are.
struct Run<'a> {
    script: Option<&'a mut Script>,
    /// Supervises the Python process of a locustfile.
    attendant: Option<Attendant>,
    log: Option<TestLog>,
    baseline: Option<Baseline>,
    viewing: ViewOptions,
    outs: &'a [Out],
    /// Whether to open the web UI, and to serve it after the test until Ctrl-C.
    opens_browser: bool,
    /// The command that shows the result again, if the history stores it.
    results_command: Option<&'a str>,
    command: LocustCommand,
    outcome: &'a mut RunOutcome,
}

impl Run<'_> {
    /// Returns the channel to which workers send the test's log.
    fn transcript(&self) -> Option<Transcript> {
        self.log.as_ref().map(TestLog::transcript)
    }

    async fn in_this_process(
        self,
        test: Compiled,
        cores: Option<u32>,
        history: Option<History>,
    ) -> Result<Exit, Failure> {
        let display = self.viewing.display;
        if display != ProgressStyle::Quiet {
            frontend().announce_local_load();
        }

        let control = self.script.as_deref().and_then(Script::remote_control);
        let shows_live_view = self.opens_browser
            || control.is_some()
            || matches!(display, ProgressStyle::Screen { .. });
        let progress_period = (!shows_live_view).then_some(LINE_EVERY);
        let local =
            LocalCluster::start(cores::of(cores), history, self.transcript(), progress_period)
                .await?;

        let exit = if let Some(control) = control {
            Box::pin(self.under_remote_control(&control, &local, test)).await?
        } else {
            let relay = self.attendant.as_ref().map(Attendant::relay);
            let ended = local.run(test, relay, display, self.outs, self.opens_browser).await?;
            self.finish(ended).await?
        };
        local.stop()?;
        Ok(exit)
    }

    /// Runs a script while k6's REST API is served.
    async fn under_remote_control(
        self,
        control: &RemoteControl,
        local: &LocalCluster,
        test: Compiled,
    ) -> Result<Exit, Failure> {
        let (Some(script), Some(log)) = (self.script.as_deref(), &self.log) else {
            return Err(Failure::new(Exit::Internal, "the REST API has no script"));
        };
        let session = k6_api::Session::new(control, script, local, &test, log.setup_data());
        let ControlledEnd { ended, is_stopped_by_api } =
            Box::pin(session.run(test, self.viewing.display, self.outs)).await?;

        let exit = match ended {
            Some(ended) => self.finish(ended).await?,
            None if is_stopped_by_api => Exit::StoppedByApi,
            None => {
                return Err(Failure::new(Exit::Interrupted, "interrupted before the test started"));
            }
        };
        // As in k6, this reason takes precedence over any other.
        if is_stopped_by_api {
            return Ok(report(&Failure::new(Exit::StoppedByApi, "test run stopped from REST API")));
        }
        Ok(exit)
    }

    async fn on_cluster(
        self,
        remote: &mut TemporaryCluster<AnyPlatform>,
        test: Compiled,
        history: Option<&History>,
    ) -> Result<Exit, Failure> {
        let relay = self.attendant.as_ref().map(Attendant::relay);
        let running = remote.run(test, relay, self.viewing.display, self.outs, self.opens_browser);
        let ended = Box::pin(running).await?;

        // A local gate writes to this machine's history itself, but the cluster's gate cannot.
        if let Some(history) = history {
            history::store(history, &ended.result);
        }
        self.finish(ended).await
    }

    /// Ends the code on this machine, and concludes the run.
    async fn finish(mut self, ended: EndedJob) -> Result<Exit, Failure> {
        let EndedJob { result, has_lost_metrics } = ended;
        let master = match self.attendant {
            Some(attendant) => Some((attendant.finish().await?, self.command)),
            None => None,
        };

        // The log ends first, so that none of its lines appears within the summary. This also gives
        // the script the value of its `setup()`, which `handleSummary()` needs.
        if let Some(log) = self.log {
            log.finish(self.script.as_deref_mut(), &result)?;
        }

        // The run is in this machine's history even if it took place on a cluster.
        let ending = Ending {
            script: self.script.as_deref(),
            master,
            baseline: self.baseline,
            has_lost_metrics,
            ..Ending::new(self.outs, self.viewing, HistoryLocation::Local, self.results_command)
        };
        let exit = Box::pin(ending.conclude(result, self.outcome)).await?;

        // This wait comes last, so that the files exist however the user ends it.
        if self.opens_browser {
            signals::until_stopped().await?;
        }
        Ok(exit)
    }
}
