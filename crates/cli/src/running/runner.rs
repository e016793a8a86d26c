//! Runs a test on nodes that exist for it alone, and shows its result.

mod test_log;

use hyperscale_history::History;
use hyperscale_k6::Script;
use hyperscale_loader::Test;
use hyperscale_locust::Locustfile;
use hyperscale_plan::Transcript;
use hyperscale_provision::kubernetes::Kubernetes;
use hyperscale_provision::{ClusterSpec, Keys};
use hyperscale_results::JobResult;
use hyperscale_yaml::Compiled;

use self::test_log::TestLog;
use crate::console::print::{ProgressStyle, note_unoptimized_build, print_json, say};
use crate::exit::{Exit, Failure};
use crate::flags::platform::{PlatformArgs, PlatformSettings};
use crate::input::source;
use crate::k6::Console;
use crate::locust::{Attendant, progress_style};
use crate::outputs::baseline::{Baseline, HistoryLocation};
use crate::outputs::ending::ViewOptions;
use crate::outputs::files::Out;
use crate::outputs::{baseline, ending, history};
use crate::running::cores;
use crate::running::exit_rules::{LocustCommand, conclude_locustfile, conclude_script};
use crate::running::follow::LINE_EVERY;
use crate::running::local::LocalCluster;
use crate::running::platform::{AnyPlatform, prepare_cluster};
use crate::running::remote::TemporaryCluster;
use crate::system::signals;

/// Where the nodes of a test are.
pub(crate) enum RunLocation {
    /// Within this process, on all cores unless their number is given.
    Local { cores: Option<u32> },
    /// On the platform of `--on`.
    Platform {
        settings: PlatformSettings,
        wanted: ClusterSpec,
        /// Whether to start even if the target does not respond.
        is_forced: bool,
    },
}

impl RunLocation {
    /// The location that the flags select; `None` after `--dry-run` has printed its objects.
    pub(crate) async fn of(
        args: &PlatformArgs,
        cores: Option<u32>,
        is_forced: bool,
        test: &mut Compiled,
    ) -> Result<Option<Self>, Failure> {
        if args.on.is_none() {
            return Ok(Some(Self::Local { cores }));
        }

        let (settings, wanted) = args.settings(test)?;
        if cores.is_some() {
            say(
                "warning: --cores has no effect with --on; --worker-cpu sets the cores of each worker",
            );
        }

        if args.dry_run
            && let PlatformSettings::Kubernetes(settings) = &settings
        {
            let platform =
                Kubernetes::new(settings, &Keys::new(&wanted.datacenter_names())?, None).await?;
            return print_json(&platform.objects()).map(|()| None);
        }
        Ok(Some(Self::Platform { settings, wanted, is_forced }))
    }
}

/// Starts nodes, runs a test on them, and removes them. `ended` receives the result, even if showing
/// it fails.
pub(crate) async fn run(
    location: RunLocation,
    baseline: Option<Baseline>,
    test: Test,
    viewing: ViewOptions,
    outs: &[Out],
    opens_browser: bool,
    ended: &mut Option<JobResult>,
) -> Result<Exit, Failure> {
    let mut end = RunOutcome::default();
    let exit =
        Box::pin(run_job(location, baseline, test, viewing, outs, opens_browser, &mut end)).await;
    let exit = exit.map(|exit| end.exit(exit));
    *ended = end.result;
    exit
}

/// What a run has produced. It is filled in along the way, so that it is available after an error.
pub(crate) struct RunOutcome {
    pub(crate) result: Option<JobResult>,
    /// The exit code of a locustfile's process, or `None` if its verdict is unknown. It is 0 for
    /// other tests.
    pub(crate) locust_code: Option<u8>,
    /// Whether the job was stopped during a Locust shape that has no end.
    pub(crate) has_endless_shape: bool,
    /// The caller sets this, to choose the rules for the exit code.
    pub(crate) command: LocustCommand,
}

impl Default for RunOutcome {
    fn default() -> Self {
        Self {
            result: None,
            locust_code: Some(0),
            has_endless_shape: false,
            command: LocustCommand::Own,
        }
    }
}

impl RunOutcome {
    /// Combines the exit code of the job with that of the locustfile's process.
    pub(crate) fn exit(&self, of_job: Exit) -> Exit {
        Attendant::exit(of_job, self.locust_code)
    }
}

/// Like [`run`], but returns the job's own exit code, and leaves that of a locustfile in `ended`.
pub(crate) async fn run_job(
    location: RunLocation,
    baseline: Option<Baseline>,
    test: Test,
    viewing: ViewOptions,
    outs: &[Out],
    opens_browser: bool,
    ended: &mut RunOutcome,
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
        // The note points out workflows whose iterations are multiplied by their VUs.
        crate::console::iteration_note::announce(&compiled.plan);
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
        ended,
    };
    match location {
        RunLocation::Local { cores } => {
            // One Python process can use only one core.
            let cores = if is_single_process { Some(1) } else { cores };
            run.in_this_process(compiled, cores, history).await
        }
        RunLocation::Platform { settings, wanted, is_forced } => {
            // The gate applies this check too, but only after the whole cluster has started.
            source::check_protocols(&compiled.plan)?;
            let mut remote =
                Box::pin(prepare_cluster(settings, wanted, is_forced, run.transcript())).await?;

            // A failure is printed at once, because removing the nodes takes a while.
            let exit = Box::pin(run.on_cluster(&mut remote, compiled, history.as_ref())).await;
            let exit = exit.unwrap_or_else(|failure| failure.report());
            remote.remove().await;
            Ok(exit)
        }
    }
}

fn open_console(script: Option<&Script>, location: &RunLocation) -> Result<Console, Failure> {
    let Some(script) = script else { return Ok(Console::default()) };
    let console = Console::of(script)?;
    if console.http_debug.is_some() && matches!(location, RunLocation::Platform { .. }) {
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
    ended: &'a mut RunOutcome,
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
            note_unoptimized_build();
        }

        let shows_live_view = self.opens_browser || matches!(display, ProgressStyle::Screen { .. });
        let progress_period = (!shows_live_view).then_some(LINE_EVERY);
        let local =
            LocalCluster::start(cores::of(cores), history, self.transcript(), progress_period)
                .await?;
        let relay = self.attendant.as_ref().map(Attendant::relay);
        let result = local.run(test, relay, display, self.outs, self.opens_browser).await?;

        let exit = self.finish(result).await?;
        local.stop()?;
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
        let result = Box::pin(running).await?;

        // A local gate writes to this machine's history itself, but the cluster's gate cannot.
        if let Some(history) = history {
            history::store(history, &result);
        }
        self.finish(result).await
    }

    /// Decides the final verdict, shows the result, and writes its files.
    async fn finish(mut self, mut result: JobResult) -> Result<Exit, Failure> {
        // The locustfile, the script, and the baseline can each lower the job's verdict. The stored
        // run is then updated. It is in this machine's history even after a run on a cluster.
        let history = HistoryLocation::Local;
        if let Some(attendant) = self.attendant {
            let master = attendant.finish().await?;
            self.ended.has_endless_shape = master.shape.is_endless;
            self.ended.locust_code =
                conclude_locustfile(&mut result, master, self.ended.command, history).await;
        }
        if let Some(script) = &self.script {
            conclude_script(&mut result, script, history).await;
        }
        let comparison = baseline::evaluate_and_store(self.baseline, &mut result, history).await?;
        let result = &*self.ended.result.insert(result);

        // The log ends first, so that none of its lines appears within the summary. This also gives
        // the script the value of its `setup()`, which `handleSummary()` needs.
        if let Some(log) = self.log {
            log.finish(self.script.as_deref_mut(), result)?;
        }
        let exit = ending::show(
            self.script.as_deref(),
            result,
            self.outs,
            self.viewing,
            self.results_command,
        )?;
        comparison.show()?;

        // This wait comes last, so that the files exist however the user ends it.
        if self.opens_browser {
            signals::until_stopped().await?;
        }
        Ok(exit)
    }
}
