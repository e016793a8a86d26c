//! `hyperscale demo`.

use hyperscale_target::Target;

use crate::args::{DemoArgs, LoadArgs};
use crate::console::say;
use crate::exit::{Exit, Failure};
use crate::{output, run, source};

pub(crate) async fn demo(mut args: DemoArgs) -> Result<Exit, Failure> {
    let cannot =
        |error: std::io::Error| Failure::caused(Exit::Io, "cannot start the demo server", &error);
    let address = std::net::SocketAddr::from(([127, 0, 0, 1], 0));
    let target = Target::bind(address, None).await.map_err(cannot)?;
    let url = format!("http://{}/json", target.address().map_err(cannot)?);
    tokio::spawn(target.serve());
    say(&format!("target at {url}"));
    let load = LoadArgs {
        duration: Some(args.duration),
        rate: Some("500/s".to_owned()),
        ..LoadArgs::default()
    };
    if !args.outputs.outs.iter().any(|out| out.starts_with("html=")) {
        args.outputs.outs.push("html=hyperscale-demo.html".to_owned());
    }
    let outs = output::parse(&args.outputs.outs)?;
    let mut test = source::of_url(&url, &load)?;
    // Its port is another one each time.
    "demo".clone_into(&mut test.plan.name);
    let test = test.into();
    run::run_here(test, &load, &args.outputs, &outs, false).await
}
