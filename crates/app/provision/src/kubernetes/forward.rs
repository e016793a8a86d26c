//! Access to the gate through `kubectl port-forward`, which is restarted when it fails.

use std::time::Duration;

use hyperscale_client::{Api, Tunnel};
use serde_json::Value;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::kubectl::{Kubectl, error_message};
use super::objects::API_PORT;

const RETRY_AFTER: Duration = Duration::from_millis(300);
/// A port forward can outlive its connection to the cluster, so the gate is probed through it.
const PROBE_EVERY: Duration = Duration::from_secs(5);
/// Longer than a response may be delayed by a large upload.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Debug, Default)]
struct State {
    /// The local port, which stays the same across restarts.
    port: Option<u16>,
    /// Cleared once a port forward works.
    last_error: Option<String>,
}

/// Forwards until it is dropped.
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
    let (sender, tunnel) = watch::channel(None);
    let mut forward =
        Forward::start(Kubectl::new(None, Some(namespace)), format!("service/{service}"), "");
    tokio::spawn(async move {
        while forward.state.changed().await.is_ok() {
            if sender
                .send(forward.last_error().map(Err).or(forward.state.borrow().port.map(Ok)))
                .is_err()
            {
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
    let local = state.borrow().port.map_or_else(String::new, |port| port.to_string());
    let ports = format!("{local}:{API_PORT}");
    let sender = state.clone();
    let on_line = move |line: &str| {
        let rest = line.strip_prefix("Forwarding from 127.0.0.1:").unwrap_or_default();
        if let Some(Ok(port)) = rest.split(' ').next().map(str::parse) {
            sender.send_replace(State { port: Some(port), last_error: None });
        }
    };
    let started =
        kubectl.start(&["port-forward", "--address=127.0.0.1", resource, &ports], on_line);
    let mut forward = match started {
        Ok(forward) => forward,
        Err(error) => return error.to_string(),
    };
    let is_silent = async {
        loop {
            sleep(PROBE_EVERY).await;
            let Some(port) = state.borrow().port else { continue };
            // Even an error response proves that the port forward works.
            if timeout(RESPONSE_TIMEOUT, api(port, token).get::<Value>("/health")).await.is_err() {
                break;
            }
        }
    };
    tokio::select! {
        ended = &mut forward.ended => match ended {
            Ok(Ok(stderr)) => error_message(&stderr),
            Ok(Err(_)) | Err(_) => "kubectl has ended".to_owned(),
        },
        () = is_silent => format!("no answer for {} s", RESPONSE_TIMEOUT.as_secs()),
    }
}
