//! `hyperscale demo`: an ordinary test file against the shop of the built-in target.

use hyperscale_demo_server::Target;
use hyperscale_runner::ending::{RunOptions, RunOutcome};
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_runner::outputs::row_paths;
use hyperscale_runner::own_nodes::RunLocation;
use hyperscale_runner::{Test, own_nodes};
use hyperscale_yaml::{CompileOptions, Compiled, compile};

use crate::console::print::{print, say};
use crate::flags::outputs::OutputArgs;
use crate::flags::values;

const TEST: &str = include_str!("../../../../examples/demo.yaml");

/// Flags of `demo`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  hyperscale demo
  hyperscale demo --duration 5s --out html=demo.html
  hyperscale demo --print > shop.yaml")]
pub(crate) struct DemoArgs {
    /// Duration of the test
    #[arg(long, short = 'd', value_name = "DURATION", default_value = "20s", value_parser = values::duration_text)]
    pub(crate) duration: String,
    /// Print the demo's test file instead of running it
    #[arg(long, conflicts_with_all = ["duration", "outs", "baseline", "baseline_runs", "tolerance"])]
    pub(crate) print: bool,
    #[command(flatten)]
    pub(crate) outputs: OutputArgs,
}

/// Starts the shop on a free port, and runs the demo against it, always with an HTML report.
pub(crate) async fn demo(mut args: DemoArgs) -> Result<Exit, Failure> {
    if args.print {
        return print(TEST.trim_end()).map(|()| Exit::Passed);
    }
    if !args.outputs.outs.iter().any(|out| out.starts_with("html=")) {
        args.outputs.outs.push("html=hyperscale-demo.html".to_owned());
    }

    let cannot_start =
        |error: std::io::Error| Failure::caused(Exit::Io, "cannot start the demo server", &error);
    let address = std::net::SocketAddr::from(([127, 0, 0, 1], 0));
    // `None` means no TLS.
    let target = Target::bind(address, None).await.map_err(cannot_start)?;
    let url = format!("http://{}", target.address().map_err(cannot_start)?);

    let mut test = Test::from(compile_demo(&url, args.duration)?);
    let outs = row_paths::outputs_for(&args.outputs.outs, &mut test.compiled, None, "")?;

    let server = target.handle();
    tokio::spawn(target.serve());
    say(&format!("target at {url}"));

    // The baseline is the earlier run to compare the result with, if the flags ask for one.
    let baseline = args.outputs.baseline(Some(&test.compiled.plan), &outs)?;
    let location = RunLocation::Local { cores: None };
    let options = RunOptions::new(&outs, args.outputs.view(), baseline);
    let opens_web_ui = false;
    let exit =
        Box::pin(own_nodes::run(location, test, options, opens_web_ui, &mut RunOutcome::default()))
            .await?;

    say(&format!("the target counted {} requests", server.stats().requests));
    say("to start a test of your own from this one: hyperscale demo --print > shop.yaml");
    Ok(exit)
}

fn compile_demo(url: &str, duration: String) -> Result<Compiled, Failure> {
    let sets = [
        ("target".to_owned(), url.to_owned()),
        ("workflows.customer.load.duration".to_owned(), duration),
    ];
    let options = CompileOptions {
        protocols: hyperscale_protocols::ALL,
        name: "demo.yaml",
        sets: &sets,
        environment: &|_| None,
        read_file: &|_, _| Err("the demo has no other files".into()),
        read_script: &|_| Err("the demo has no scripts".into()),
    };
    compile(TEST.as_bytes(), &options)
        .map_err(|errors| Failure::new(Exit::Invalid, format!("the test is invalid\n\n{errors}")))
}
