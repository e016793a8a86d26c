//! The HTTP servers of a node: a gate's API, Prometheus metrics, and health probes.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use hyperscale_api_server::{
    Access, Limits, Rate, Token, Tokens, serve, serve_health, serve_metrics, serve_tls,
};
use hyperscale_model::ClientId;
use hyperscale_node::{ApiCertificate, GateHandle, Node};
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_runner::local::LOCAL_CLIENT;
use tokio::net::TcpListener;

use super::flags::NodeArgs;
use super::local_token::{self, LocalToken};
use crate::console::web_link::web_link;
use crate::input::drafts::COMPILER;
use crate::nodes::announce;

const DEFAULT_API_ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 7780);

const TOKEN_LENGTH_MIN: usize = 8;

/// Length of the accept queue. When it is full, clients retry after 1, 3, and 7 seconds, which is
/// too slow for a burst of connections.
const BACKLOG: u16 = 4096;

/// The sockets of a node's HTTP servers, which are bound but not served yet.
pub(super) struct Endpoints {
    api: Option<ProtectedSocket>,
    metrics: Option<ProtectedSocket>,
    health: Option<Socket>,
    api_tls: Option<ApiCertificate>,
    limits: Limits,
}

struct Socket {
    listener: TcpListener,
    /// The actual address, also if the flag asked for port 0.
    address: SocketAddr,
}

/// A socket whose clients need a token.
struct ProtectedSocket {
    socket: Socket,
    tokens: Tokens,
    /// Present if the operator has defined no tokens.
    local_token: Option<LocalToken>,
}

/// Refuses an address that other machines can reach, unless its clients have a safe way in.
pub(super) fn check_exposure(
    args: &NodeArgs,
    is_gate: bool,
    tokens: &Tokens,
) -> Result<(), Failure> {
    let is_exposed = |address: &SocketAddr| !address.ip().to_canonical().is_loopback();
    let api = args.api.filter(|_| is_gate).filter(is_exposed);

    for (purpose, address) in [("the API", api), ("metrics", args.metrics.filter(is_exposed))] {
        if let Some(address) = address.filter(|_| tokens.0.is_empty()) {
            return Err(Failure::invalid(format!(
                "{purpose} on {address} is reachable from other machines and needs a token: --token NAME:ROLE:TOKEN"
            )));
        }
    }

    match api {
        Some(address) if args.api_certs.is_none() && !args.api_behind_proxy => {
            Err(Failure::invalid(format!(
                "the API on {address} is reachable from other machines, and tokens would cross the \
                 network unencrypted; turn on TLS with --api-certs DIR, or add --api-behind-proxy if \
                 a proxy in front of the gate provides TLS"
            )))
        }
        Some(_) | None => Ok(()),
    }
}

impl Endpoints {
    /// Binds the API if the node is a gate, and the other endpoints if their flags are given.
    pub(super) fn bind(
        args: &NodeArgs,
        is_gate: bool,
        tokens: &Tokens,
        api_tls: Option<ApiCertificate>,
    ) -> Result<Self, Failure> {
        let api = if is_gate {
            let socket = bind("the API", args.api.unwrap_or(DEFAULT_API_ADDRESS))?;
            Some(protect(socket, tokens, args)?)
        } else {
            None
        };
        let metrics = match args.metrics {
            Some(address) => Some(protect(bind("metrics", address)?, tokens, args)?),
            None => None,
        };

        // Probes only say whether the node is alive and ready, so they need no token.
        let health = match args.health {
            Some(address) => Some(bind("probes", address)?),
            None => None,
        };
        Ok(Self { api, metrics, health, api_tls, limits: limits(args) })
    }

    pub(super) fn ports(&self) -> impl Iterator<Item = u16> {
        let protected = self.api.iter().chain(&self.metrics).map(|protected| &protected.socket);
        protected.chain(&self.health).map(|socket| socket.address.port())
    }

    /// Prints each address, and serves it in the background. If a server fails, the node goes on.
    /// The node's observer supplies its metrics and its health. Returns the local tokens, whose
    /// files last until they are dropped.
    pub(super) fn serve(self, node: &Node) -> Vec<LocalToken> {
        let mut local_tokens = Vec::new();
        if let (Some(api), Some(gate)) = (self.api, node.gate()) {
            spawn_api(api.socket, gate, self.api_tls, api.tokens, self.limits);
            local_tokens.extend(api.local_token.inspect(announce_token));
        }

        if let Some(ProtectedSocket { socket, tokens, local_token }) = self.metrics {
            announce(&format!("metrics on http://{}/metrics", socket.address));
            local_tokens.extend(local_token.inspect(announce_token));
            let server =
                serve_metrics(socket.listener, Arc::clone(node.observer()), tokens, self.limits);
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
        local_tokens
    }
}

fn announce_token(token: &LocalToken) {
    announce(&format!("its token is in {}", token.path.display()));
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
    announce(&format!("web UI on {}", web_link(scheme, address)));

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

/// Gives a socket the operator's tokens, or else one for the commands of this user.
fn protect(socket: Socket, defined: &Tokens, args: &NodeArgs) -> Result<ProtectedSocket, Failure> {
    if !defined.0.is_empty() {
        local_token::remove_stale(socket.address);
        return Ok(ProtectedSocket { socket, tokens: defined.clone(), local_token: None });
    }

    let local_token = LocalToken::create(socket.address, args.data_dir.as_deref())?;
    let secret = local_token.secret.clone();
    let token = Token { client: ClientId::from(LOCAL_CLIENT), access: Access::Admin, secret };
    Ok(ProtectedSocket { socket, tokens: Tokens(vec![token]), local_token: Some(local_token) })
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
