//! `hyperscale target`: a local server to try tests against.

use std::io::Write as _;
use std::net::SocketAddr;
use std::path::PathBuf;

use hyperscale_demo_server::{Target, acceptor};
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_runner::signals::Signals;
use hyperscale_system::files::{OutputFile, Readers};
use hyperscale_system::process::Signal;

use crate::flags::values;

/// Flags of `target`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  hyperscale target
  hyperscale target --listen 127.0.0.1:8443 --tls --tls-ca ca.pem")]
pub(crate) struct TargetArgs {
    /// Address to listen on
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:8080",
          value_parser = values::local_address, env = "HYPERSCALE_TARGET_LISTEN")]
    pub(crate) listen: SocketAddr,
    /// Serve HTTPS with a new self-signed certificate
    #[arg(long)]
    pub(crate) tls: bool,
    /// Write the certificate to this file, for clients to trust
    #[arg(long, value_name = "PATH", requires = "tls")]
    pub(crate) tls_ca: Option<PathBuf>,
    /// Answer unknown paths with JSON instead of 404
    #[arg(long)]
    pub(crate) any_path: bool,
    /// Number of server threads [default: one per core]
    #[arg(long, value_name = "N")]
    pub(crate) threads: Option<usize>,
}

/// Runs the server on several threads, so that it can keep up with a load test.
pub(crate) fn serve(args: TargetArgs) -> Result<Exit, Failure> {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    if let Some(threads) = args.threads {
        builder.worker_threads(threads.max(1));
    }
    let runtime = builder.enable_all().build();
    let runtime = runtime.map_err(|error| Failure::internal("cannot start the runtime", &error))?;
    runtime.block_on(listen(args))
}

/// Serves requests until a signal arrives. With `--tls`, it first creates a self-signed certificate.
async fn listen(args: TargetArgs) -> Result<Exit, Failure> {
    let tls = if args.tls {
        let names = vec!["localhost".to_owned(), args.listen.ip().to_string()];
        let (acceptor, pem) = acceptor(names)
            .map_err(|error| Failure::internal("cannot create a certificate", &error))?;
        if let Some(path) = &args.tls_ca {
            OutputFile::claim(path, "the certificate")?
                .replace(pem.as_bytes(), Readers::Usual)
                .map_err(|error| {
                    Failure::caused(Exit::Io, &format!("cannot write {}", path.display()), &error)
                })?;
        }
        Some(acceptor)
    } else {
        None
    };

    let scheme = if args.tls { "https" } else { "http" };
    let mut target =
        Target::bind(args.listen, tls).await.map_err(|error| cannot_listen(args.listen, &error))?;
    target.any_path = args.any_path;
    let address = target.address().map_err(|error| cannot_listen(args.listen, &error))?;

    // The handlers are installed first, because a script may stop the server right after the
    // announcement. Unlike `Signals::new`, this installs no handler for SIGHUP.
    let mut signals = Signals::of(&[Signal::Interrupt, Signal::Terminate])?;
    // Scripts wait for this line.
    drop(writeln!(std::io::stdout(), "listening on {scheme}://{address}"));

    tokio::select! {
        () = target.serve() => {}
        () = signals.next() => {}
    }
    Ok(Exit::Passed)
}

fn cannot_listen(address: SocketAddr, error: &std::io::Error) -> Failure {
    let message = format!("cannot listen on {address}: {error}; choose an address with --listen");
    Failure::new(Exit::ApiFailed, message)
}
