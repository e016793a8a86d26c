//! The HTTP servers of a node: a gate's API, Prometheus metrics, and health probes.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use hyperscale_api_server::{
    Access, Limits, Rate, Token, Tokens, serve, serve_health, serve_metrics, serve_tls,
};
use hyperscale_model::ClientId;
use hyperscale_node::{ApiCertificate, GateHandle, Node};
use hyperscale_runner::exit::{Exit, Failure};
use tokio::net::TcpListener;

use super::flags::NodeArgs;
use crate::input::drafts::COMPILER;
use crate::nodes::announce;

const DEFAULT_API_ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 7780);

const TOKEN_LENGTH_MIN: usize = 8;

/// Length of the accept queue. When it is full, clients retry after 1, 3, and 7 seconds, which is
/// too slow for a burst of connections.
const BACKLOG: u16 = 4096;

/// The sockets of a node's HTTP servers, which are bound but not served yet.
pub(super) struct Endpoints {
    api: Option<Socket>,
    metrics: Option<Socket>,
    health: Option<Socket>,
    api_tls: Option<ApiCertificate>,
    tokens: Tokens,
    limits: Limits,
}

struct Socket {
    listener: TcpListener,
    /// The actual address, also if the flag asked for port 0.
    address: SocketAddr,
}

impl Endpoints {
    /// Binds the API if the node is a gate, and the other endpoints if their flags are given.
    pub(super) fn bind(
        args: &NodeArgs,
        is_gate: bool,
        tokens: Tokens,
        api_tls: Option<ApiCertificate>,
    ) -> Result<Self, Failure> {
        let api = if is_gate {
            Some(bind_protected("the API", args.api.unwrap_or(DEFAULT_API_ADDRESS), &tokens)?)
        } else {
            None
        };
        let metrics = match args.metrics {
            Some(address) => Some(bind_protected("metrics", address, &tokens)?),
            None => None,
        };

        // Probes only say whether the node is alive and ready, so they need no token.
        let health = match args.health {
            Some(address) => Some(bind("probes", address)?),
            None => None,
        };
        Ok(Self { api, metrics, health, api_tls, tokens, limits: limits(args) })
    }

    pub(super) fn ports(&self) -> impl Iterator<Item = u16> {
        [&self.api, &self.metrics, &self.health]
            .into_iter()
            .flatten()
            .map(|socket| socket.address.port())
    }

    /// Prints each address, and serves it in the background. If a server fails, the node goes on.
    /// The node's observer supplies its metrics and its health.
    pub(super) fn serve(self, node: &Node) {
        if let (Some(socket), Some(gate)) = (self.api, node.gate()) {
            spawn_api(socket, gate, self.api_tls, self.tokens.clone(), self.limits);
        }

        if let Some(Socket { listener, address }) = self.metrics {
            announce(&format!("metrics on http://{address}/metrics"));
            let server =
                serve_metrics(listener, Arc::clone(node.observer()), self.tokens, self.limits);
            tokio::spawn(async move {
                if let Err(error) = server.await {
                    tracing::error!(%error, "the metrics endpoint ended");
                }
            });
        }

        if let Some(Socket { listener, address }) = self.health {
            announce(&format!("probes on http://{address}/readyz"));
            let server = serve_health(listener, Arc::clone(node.observer()));
            tokio::spawn(async move {
                if let Err(error) = server.await {
                    tracing::error!(%error, "the endpoint of probes ended");
                }
            });
        }
    }
}

fn spawn_api(
    socket: Socket,
    gate: GateHandle,
    tls: Option<ApiCertificate>,
    tokens: Tokens,
    limits: Limits,
) {
    let Socket { listener, address } = socket;
    let scheme = if tls.is_some() { "https" } else { "http" };
    announce(&format!("API on {scheme}://{address}/api/v1"));
    announce(&format!("web UI on {scheme}://{address}/"));

    tokio::spawn(async move {
        let outcome = match tls {
            Some(tls) => serve_tls(listener, tls, gate, COMPILER, tokens, limits).await,
            None => serve(listener, gate, COMPILER, tokens, limits).await,
        };
        if let Err(error) = outcome {
            tracing::error!(%error, "the API ended");
        }
    });
}

/// Listens for clients. Any address other than loopback requires tokens.
fn bind_protected(purpose: &str, address: SocketAddr, tokens: &Tokens) -> Result<Socket, Failure> {
    if tokens.0.is_empty() && !address.ip().is_loopback() {
        let message = format!(
            "{purpose} on {address} is reachable from other machines and needs a token: --token NAME:ROLE:TOKEN"
        );
        return Err(Failure::new(Exit::Invalid, message));
    }
    bind(purpose, address)
}

fn bind(purpose: &str, address: SocketAddr) -> Result<Socket, Failure> {
    let bound = hyperscale_system::socket::listen(address, BACKLOG)
        .and_then(|listener| Ok(Socket { address: listener.local_addr()?, listener }));
    bound.map_err(|error| {
        Failure::caused(
            Exit::ApiFailed,
            &format!("cannot listen on {address} for {purpose}"),
            &error,
        )
    })
}

fn limits(args: &NodeArgs) -> Limits {
    let args = &args.limits;
    Limits {
        rate: Some(Rate { burst: args.api_burst, per_second: args.api_rate }),
        connections: usize::try_from(args.api_connections).unwrap_or(usize::MAX),
        ..Limits::DEFAULT
    }
}

/// Parses the values of `--token`. The error does not quote the value, which contains a secret.
pub(super) fn parse_tokens(texts: &[String]) -> Result<Tokens, Failure> {
    let tokens: Option<Vec<Token>> = texts.iter().map(|text| parse_token(text)).collect();
    tokens.map(Tokens).ok_or_else(|| {
        let message = format!(
            "--token wants NAME:ROLE:TOKEN, a role of view, run or admin, and a token of at least \
             {TOKEN_LENGTH_MIN} characters"
        );
        Failure::new(Exit::Invalid, message)
    })
}

fn parse_token(text: &str) -> Option<Token> {
    let (name, rest) = text.split_once(':')?;
    let (role, secret) = rest.split_once(':')?;
    if secret.len() < TOKEN_LENGTH_MIN {
        return None;
    }

    let access = match role {
        "view" => Access::View,
        "run" => Access::Run,
        "admin" => Access::Admin,
        _ => return None,
    };
    Some(Token { client: ClientId::from(name), access, secret: secret.to_owned() })
}
