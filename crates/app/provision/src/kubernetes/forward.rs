//! Access to the gate through `kubectl port-forward`, which is restarted when it fails.

use std::time::Duration;

use hyperscale_client::{Api, Tunnel, TunnelState};
use serde_json::Value;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::kubectl::{Kubectl, error_message};
use super::objects::API_PORT;

const RETRY_AFTER: Duration = Duration::from_millis(300);
/// A port forward can outlive its connection to the cluster, so the gate is probed through it.
const PROBE_EVERY: Duration = Duration::from_secs(5);
/// Maximum time for a probe, which a large upload through the same port forward can delay.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Debug, Default)]
struct State {
    /// The local port, which stays the same across restarts.
    port: Option<u16>,
    /// Cleared once a port forward works.
    last_error: Option<String>,
}

impl State {
    fn tunnel_state(&self) -> TunnelState {
        match (&self.last_error, self.port) {
            (Some(reason), _) => TunnelState::Down { reason: reason.clone() },
            (None, Some(port)) => TunnelState::Open { port },
            (None, None) => TunnelState::Starting,
        }
    }
}

/// A port forward to the gate's API, which runs until it is dropped.
pub(super) struct Forward {
    state: watch::Receiver<State>,
    token: String,
    task: JoinHandle<()>,
}

impl Forward {
    /// `resource` is `pod/NAME` or `service/NAME`.
    pub(super) fn start(kubectl: Kubectl, resource: String, token: &str) -> Self {
        let (sender, state) = watch::channel(State::default());
        let own_token = token.to_owned();
        let task = tokio::spawn(async move {
            loop {
                let why = forward_once(&kubectl, &resource, &own_token, &sender).await;
                tracing::info!(why, "the port forward has ended");
                sender.send_modify(|state| state.last_error = Some(why));
                sleep(RETRY_AFTER).await;
            }
        });
        Self { state, token: token.to_owned(), task }
    }

    pub(super) fn api(&self) -> Option<Api> {
        self.state.borrow().port.map(|port| api(port, &self.token))
    }

    pub(super) fn last_error(&self) -> Option<String> {
        self.state.borrow().last_error.clone()
    }
}

impl Drop for Forward {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Forwards to the Service of a cluster's gates, for as long as the tunnel is used.
#[must_use]
pub fn forward_to_service(namespace: &str, service: &str) -> Tunnel {
    let (sender, tunnel) = watch::channel(TunnelState::Starting);
    let mut forward =
        Forward::start(Kubectl::new(None, Some(namespace)), format!("service/{service}"), "");
    tokio::spawn(async move {
        while forward.state.changed().await.is_ok() {
            let state = forward.state.borrow().tunnel_state();
            if sender.send(state).is_err() {
                break;
            }
        }
    });
    tunnel
}

fn api(port: u16, token: &str) -> Api {
    Api::new(vec![format!("127.0.0.1:{port}")], Some(token.to_owned()))
}

/// Forwards until that fails, and returns the reason.
async fn forward_once(
    kubectl: &Kubectl,
    resource: &str,
    token: &str,
    state: &watch::Sender<State>,
) -> String {
    // A restart reuses the port, because existing `Api` clients keep their address.
    // With an empty local port, kubectl chooses a free one.
    let local = state.borrow().port.map_or_else(String::new, |port| port.to_string());
    let ports = format!("{local}:{API_PORT}");
    let sender = state.clone();
    let on_line = move |line: &str| {
        if let Some(port) = parse_local_port(line) {
            sender.send_replace(State { port: Some(port), last_error: None });
        }
    };

    // `on_line` gets kubectl's standard output. Dropping `forward` ends the process.
    let started =
        kubectl.start(&["port-forward", "--address=127.0.0.1", resource, &ports], on_line);
    let mut forward = match started {
        Ok(forward) => forward,
        Err(error) => return error.to_string(),
    };

    tokio::select! {
        ended = &mut forward.ended => match ended {
            Ok(Ok(stderr)) => error_message(&stderr),
            Ok(Err(_)) | Err(_) => "kubectl has ended".to_owned(),
        },
        () = until_unresponsive(state, token) => {
            format!("no response for {} s", RESPONSE_TIMEOUT.as_secs())
        }
    }
}

/// Reads the local port from a line such as `Forwarding from 127.0.0.1:41234 -> 7780`.
fn parse_local_port(line: &str) -> Option<u16> {
    line.strip_prefix("Forwarding from 127.0.0.1:")?.split(' ').next()?.parse().ok()
}

/// Probes the gate through the port forward, and returns once a probe times out.
async fn until_unresponsive(state: &watch::Sender<State>, token: &str) {
    loop {
        sleep(PROBE_EVERY).await;
        let Some(port) = state.borrow().port else { continue };
        // Even an error response proves that the port forward works.
        if timeout(RESPONSE_TIMEOUT, api(port, token).get::<Value>("/health")).await.is_err() {
            return;
        }
    }
}
