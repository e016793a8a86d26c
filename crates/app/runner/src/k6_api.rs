//! k6's REST API for a local run, through which k6-operator starts, probes, and stops its runners.
//!
//! A [`Session`](session::Session) holds a test back while it is paused, runs it, and lingers.
//! Meanwhile, `server` accepts requests, and `routes` answers them from the session, with the
//! documents and errors of k6. A paused test is not a job yet, so its duration and deadline do not
//! run.

mod active_vus;
mod documents;
mod go_json;
mod lifecycle;
mod routes;
mod server;
mod session;
mod status;
mod status_change;

use hyperscale_k6::RemoteControl;
use hyperscale_yaml::Compiled;
use tokio::net::TcpListener;

pub(crate) use self::session::Session;
use crate::ending::EndedJob;
use crate::exit::{Exit, Failure};
use crate::frontend::{ProgressStyle, say};
use crate::outputs::files::Out;

const DEFAULT_ADDRESS: &str = "localhost:6565";

/// How a test has ended that the API could control.
pub(crate) struct ControlledEnd {
    /// `None` if the test was stopped before it started.
    pub(crate) ended: Option<EndedJob>,
    pub(crate) is_stopped_by_api: bool,
}

impl Session<'_> {
    /// Serves the API until the test has ended and no longer lingers.
    pub(crate) async fn run(
        self,
        test: Compiled,
        display: ProgressStyle,
        outs: &[Out],
    ) -> Result<ControlledEnd, Failure> {
        let listener = listen(self.control).await?;
        let serving = async {
            match listener {
                Some(listener) => server::serve(listener, &self).await,
                None => std::future::pending().await,
            }
        };

        tokio::select! {
            biased;
            never = serving => match never {},
            ended = self.run_test(test, display, outs) => ended?,
        }
        let is_stopped_by_api = self.is_stopped_by_api();
        Ok(ControlledEnd { ended: self.into_ended_job(), is_stopped_by_api })
    }
}

/// Opens the API's port. As in k6, a failure is fatal only for an address that the user has chosen.
async fn listen(control: &RemoteControl) -> Result<Option<TcpListener>, Failure> {
    let address = match control.address.as_deref() {
        Some("") => return Ok(None),
        Some(address) => address,
        None => DEFAULT_ADDRESS,
    };

    let error = match bind(address).await {
        Ok(listener) => return Ok(Some(listener)),
        Err(error) => error,
    };
    let what = format!("the REST API cannot listen on {address}");
    let failure = Failure::caused(Exit::ApiFailed, &what, &error);
    // Nothing could start a paused test, and a request would reach another process.
    if control.address.is_some() || control.is_paused {
        return Err(failure);
    }
    say(&format!("warning: {failure}; choose another port with --address"));
    Ok(None)
}

/// Binds an address as Go does: no host means all interfaces, and a name prefers IPv4.
async fn bind(address: &str) -> std::io::Result<TcpListener> {
    if address.starts_with(':') {
        let on_both = TcpListener::bind(format!("[::]{address}")).await;
        return match on_both {
            Err(error) if error.kind() != std::io::ErrorKind::AddrInUse => {
                TcpListener::bind(format!("0.0.0.0{address}")).await
            }
            bound => bound,
        };
    }

    let mut candidates = Vec::from_iter(tokio::net::lookup_host(address).await?);
    candidates.sort_by_key(std::net::SocketAddr::is_ipv6);
    candidates.truncate(1);
    // Go also accepts IPv6 on `0.0.0.0`, which the operator relies on in a cluster without IPv4.
    if let [only] = candidates[..]
        && only.ip().is_unspecified()
    {
        return Box::pin(bind(&format!(":{}", only.port()))).await;
    }
    TcpListener::bind(&candidates[..]).await
}
