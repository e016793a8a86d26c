//! Connects the crate `runner` to the terminal, and to the languages and protocols of this build.

use hyperscale_api_server::{Access, Limits, Token, Tokens};
use hyperscale_k6::{Dialect, Script};
use hyperscale_model::ClientId;
use hyperscale_node::GateHandle;
use hyperscale_plan::Plan;
use hyperscale_provision::UploadProgress;
use hyperscale_runner::exit::Failure;
use hyperscale_runner::frontend::{
    Frontend, Program, ProgressDisplay, ProgressStyle, Server, ShownRun, TestConsole, UploadDisplay,
};
use hyperscale_terminal::{Interrupt, RunContext};
use tokio::net::TcpListener;

use crate::console::k6_log::K6Log;
use crate::console::progress::Progress;
use crate::console::summary::print_summary;
use crate::console::upload::UploadBar;
use crate::console::{iteration_note, print};
use crate::input::drafts::COMPILER;
use crate::input::system_support::check_local_worker;
use crate::k6;
use crate::nodes::{RUNTIMES, local_capabilities};

pub(crate) fn install() {
    hyperscale_runner::frontend::install(Program {
        frontend: &Terminal,
        runtimes: RUNTIMES,
        protocols: hyperscale_protocols::ALL,
        capabilities: local_capabilities,
        check_worker: check_local_worker,
        serve_api,
        serve_live_page: |listener, api, job| {
            Box::pin(hyperscale_api_server::mirror(api, job, listener))
        },
    });
}

fn serve_api(listener: TcpListener, gate: GateHandle, client: ClientId, secret: String) -> Server {
    let tokens = Tokens(vec![Token { client, access: Access::Admin, secret }]);
    // No rate limit: only this process has the token.
    let limits = Limits { rate: None, ..Limits::DEFAULT };
    Box::pin(hyperscale_api_server::serve(listener, gate, COMPILER, tokens, limits))
}

struct Terminal;

impl Frontend for Terminal {
    fn say(&self, text: &str) {
        print::say(text);
    }

    fn log_line(&self, text: &str) {
        print::log_line(text);
    }

    fn say_failure(&self, failure: &Failure) {
        print::say_failure(failure);
    }

    fn print(&self, text: &str) -> Result<(), Failure> {
        print::print(text)
    }

    fn dialect(&self) -> Dialect {
        if K6Log::started().is_some() { Dialect::K6 } else { Dialect::Own }
    }

    fn announce_test(&self, plan: &Plan) {
        iteration_note::announce(plan);
    }

    fn announce_local_load(&self) {
        print::note_unoptimized_build();
    }

    fn upload_display(
        &self,
        progress: UploadProgress,
        style: ProgressStyle,
    ) -> Box<dyn UploadDisplay> {
        Box::new(UploadBar::new(progress, style))
    }

    fn progress_display(
        &self,
        style: ProgressStyle,
        interrupt: Interrupt,
        context: &RunContext,
    ) -> Box<dyn ProgressDisplay> {
        Box::new(Progress::open(style, interrupt, context))
    }

    fn test_console(&self, script: Option<&Script>) -> Result<Box<dyn TestConsole>, Failure> {
        Ok(Box::new(script.map(k6::Console::of).transpose()?.unwrap_or_default()))
    }

    fn show_summary(&self, run: &ShownRun<'_>) -> Result<(), Failure> {
        match run.script {
            Some(script) => k6::show_ending(script, run),
            None => print_summary(run, run.viewing.is_stdout_taken),
        }
    }
}
