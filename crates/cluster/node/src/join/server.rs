//! Responds to a caller without a certificate, which wants to join, to renew, or to know the CA.
//!
//! | The token is | It is checked by |
//! |---|---|
//! | in the CA's directory | this node, if it is a manager |
//! | in the gates' ledger | the gate of this process, if that has the CA |
//! | unknown here | a gate, to which a manager relays the request of a worker |

use std::io;
use std::net::IpAddr;

use hyperscale_certs::join::{
    ClusterNames, JoinRequest, JoinResponse, Refusal, Registry, Request, safe_name,
};
use hyperscale_certs::{CertError, GossipKeys, fingerprint};
use hyperscale_gate::Reply;
use hyperscale_gate::state::{AdmissionChange, Join, JoinRefusal, TokenGrant};
use hyperscale_model::{ClientId, Role};
use serde::de::DeserializeOwned;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::Semaphore;

use super::client::{JoinCause, JoinError, Server};
use super::{EXCHANGE_TIMEOUT, read_line, send};
use crate::JOINED_LOG_TARGET;
use crate::config::NodeConfig;
use crate::error::chain;
use crate::roles::gate::handle::GateHandle;
use crate::security::tls::Certificates;
use crate::telemetry::observe::{Component, Count, Observer};

/// A real request has under 1,000 bytes.
pub(super) const REQUEST_BYTES_MAX: u64 = 4 << 10;

/// Limits the threads that strangers can keep busy with the CA's directory.
static CA_SLOTS: Semaphore = Semaphore::const_new(4);

/// The parts of a node that serve these requests.
pub(crate) struct JoinServer<'a> {
    pub(crate) config: &'a NodeConfig,
    pub(crate) gate: Option<&'a GateHandle>,
    pub(crate) observer: &'a Observer,
}

impl JoinServer<'_> {
    /// Serves one request, and counts and logs its outcome.
    pub(crate) async fn serve(
        &self,
        mut stream: impl AsyncRead + AsyncWrite + Unpin,
        from: IpAddr,
    ) {
        let exchange = async {
            let line = read_line(&mut stream, REQUEST_BYTES_MAX).await?;
            let (request, may_relay) = match serde_json::from_slice(&line) {
                Ok(Request::Relayed { relayed }) => (Some(*relayed), false),
                Ok(request) => (Some(request), true),
                // The decoder's message could quote a secret.
                Err(_undecodable) => (None, false),
            };

            match request {
                Some(Request::Join(request)) => {
                    let response = Box::pin(self.admit(&request, from, may_relay)).await;
                    self.record_outcome(&response, from);
                    send(&mut stream, &response).await
                }
                Some(Request::Renew { renew }) => {
                    send(&mut stream, &Box::pin(self.renew(renew, may_relay)).await).await
                }
                Some(Request::Ca { .. }) => {
                    send(&mut stream, &self.with_ca(|ca| ca.ca_certificate().map(Ok)).await).await
                }
                Some(Request::Relayed { .. }) | None => {
                    let response = Err(Refusal::BadRequest);
                    self.record_outcome(&response, from);
                    send(&mut stream, &response).await
                }
            }
        };

        let outcome: Result<io::Result<()>, _> =
            tokio::time::timeout(EXCHANGE_TIMEOUT, exchange).await;
        if let Err(error) = outcome.unwrap_or_else(|elapsed| Err(elapsed.into()))
            && let Some(held_back) =
                self.observer.record_error(Component::Link, "join failed", from)
        {
            tracing::warn!(%from, %error, held_back, "join request not completed");
        }
    }

    async fn admit(&self, request: &JoinRequest, from: IpAddr, may_relay: bool) -> JoinResponse {
        let is_manager = self.config.has_role(Role::Manager);
        let is_worker = request.machine.is_none();
        let registry = self.registry();

        let response = if is_manager && registry.is_some_and(|ca| ca.has_token(request.token.id()))
        {
            self.admit_by_directory(request, from).await
        } else if let Some(gate) = self.gate.filter(|_| registry.is_some()) {
            self.admit_by_ledger(gate, request).await
        } else if is_worker && !is_manager {
            Err(Refusal::NotManager)
        } else {
            let relayed = Request::Join(Box::new(request.clone()));
            let response = if is_worker && may_relay { self.relay(relayed).await } else { None };
            let unknown = if registry.is_some() { Refusal::WrongToken } else { Refusal::NoCa };
            response.unwrap_or(Err(unknown))
        };

        if response.is_ok() {
            let machine = safe_name(&request.name);
            let token_id = request.token.id();
            tracing::info!(target: JOINED_LOG_TARGET, %from, %machine, %token_id, "certificate issued");
        }
        response
    }

    async fn admit_by_directory(&self, request: &JoinRequest, from: IpAddr) -> JoinResponse {
        let names = self.names_in(self.config.datacenter.as_str());
        let gossip_keys = self.gossip_keys();
        let now = self.observer.clock().wall();

        let request = request.clone();
        self.with_ca(move |ca| ca.admit(&request, from, names, gossip_keys()?, now)).await
    }

    async fn admit_by_ledger(&self, gate: &GateHandle, request: &JoinRequest) -> JoinResponse {
        // The token comes first, so that a stranger learns nothing and causes no entry.
        let token = request.token.id().to_string();
        let key = fingerprint(request.public_key.as_bytes());
        let admissions = gate.admissions();
        let now = self.observer.clock().wall();
        let grant = match admissions.check(&token, &request.token.sha256(), Some(&key), now) {
            Err(JoinRefusal::WrongToken) if let Some(why) = gate.why_outdated() => {
                return Err(Refusal::Wait { why: why.to_owned() });
            }
            checked => checked.map_err(refusal_of)?,
        };

        let TokenGrant::Machine { roles, datacenter, certificate_validity } = grant.clone() else {
            let requested = Role::list(&request.roles());
            return Err(Refusal::OtherRoles { allowed: "a client".to_owned(), requested });
        };
        let names = self.names_in(datacenter.as_str());
        request.check(&roles, &names)?;

        let machine = request.machine.as_ref();
        let change = AdmissionChange::Joined(Join {
            token,
            key,
            name: safe_name(&request.name),
            roles: request.roles(),
            datacenter,
            address: machine.map(|machine| machine.address),
            has_manager_ledger: machine.is_some_and(|machine| machine.has_manager_ledger),
        });
        let reply = gate.ask(ClientId::from("join"), hyperscale_gate::Request::Admission(change));
        let admissions = match reply.await {
            Ok(Reply::Admissions(admissions)) => admissions,
            Ok(Reply::JoinRefused(refusal)) => return Err(refusal_of(refusal)),
            Ok(Reply::Error(error)) => return Err(Refusal::Wait { why: error.message }),
            Ok(_) | Err(_) => return Err(Refusal::Wait { why: "the gate has stopped".to_owned() }),
        };

        let gossip_keys = self.gossip_keys();
        let request = request.clone();
        let issue = move |ca: &Registry| {
            ca.issue(&request, names, gossip_keys()?, certificate_validity).map(Ok)
        };
        let mut grant = self.with_ca(issue).await?;
        grant.address_book = Some(admissions.address_book().clone());
        Ok(grant)
    }

    async fn renew(&self, certificate: String, may_relay: bool) -> Result<String, Refusal> {
        let Some(certificates) = self.config.certificates.clone() else {
            return Err(Refusal::NoCa);
        };
        if certificates.registry().is_none() && may_relay {
            return self.relay(Request::Renew { renew: certificate }).await.ok_or(Refusal::NoCa)?;
        }

        self.with_ca(move |ca| {
            ca.renew(&certificate, |der| {
                certificates.verify(der).map_err(|error| format!("was refused ({error})"))
            })
        })
        .await
    }

    /// Passes a request on to the gates. Returns `None` if this node knows none that has the CA.
    async fn relay<T: DeserializeOwned>(&self, request: Request) -> Option<Result<T, Refusal>> {
        let certificates = self.config.certificates.as_ref()?;
        let gates = &certificates.address_book().current().gates;
        let gates: Vec<String> = gates.iter().map(ToString::to_string).collect();
        if gates.is_empty() {
            return None;
        }

        let ca_fingerprint = match certificates.ca_fingerprint() {
            Ok(fingerprint) => fingerprint,
            Err(error) => return Some(Err(self.unavailable(&error))),
        };
        let server = Server { ca_fingerprint: &ca_fingerprint, role: Role::Gate };
        match server.ask(&gates, &Request::Relayed { relayed: Box::new(request) }).await {
            Ok(response) => Some(Ok(response)),
            Err(JoinError {
                cause: JoinCause::Refused(Refusal::NoCa | Refusal::NotManager),
                ..
            }) => None,
            Err(JoinError { cause: JoinCause::Refused(refusal), .. }) => Some(Err(refusal)),
            Err(error) => Some(Err(Refusal::Wait {
                why: format!("this manager has asked the gates, and {error}"),
            })),
        }
    }

    fn registry(&self) -> Option<&Registry> {
        self.config.certificates.as_ref().and_then(Certificates::registry)
    }

    fn names_in(&self, datacenter: &str) -> ClusterNames {
        ClusterNames {
            cluster: self.config.cluster.clone(),
            environment: self.config.environment.clone(),
            datacenter: datacenter.to_owned(),
        }
    }

    /// Returns a function that reads the gossip keys, which may have been rotated since the start.
    fn gossip_keys(&self) -> impl FnOnce() -> Result<Option<GossipKeys>, CertError> + use<> {
        let keys = self.config.certificates.as_ref().and_then(Certificates::gossip);
        let directory = keys.map(|(directory, _)| directory.to_owned());
        move || Ok(directory.as_deref().map(GossipKeys::read).transpose()?.flatten())
    }

    /// Uses the CA's directory on another thread, because a slow disk would block the roles.
    async fn with_ca<T: Send + 'static>(
        &self,
        task: impl FnOnce(&Registry) -> Result<Result<T, Refusal>, CertError> + Send + 'static,
    ) -> Result<T, Refusal> {
        let registry = self.registry().ok_or(Refusal::NoCa)?.clone();
        let slot = CA_SLOTS.acquire().await.map_err(|error| self.unavailable(&error))?;
        let outcome = tokio::task::spawn_blocking(move || {
            let _slot = slot;
            task(&registry)
        });

        let outcome = outcome.await.map_err(|error| self.unavailable(&error))?;
        outcome.map_err(|error| self.unavailable(&error))?
    }

    fn unavailable(&self, error: &dyn std::error::Error) -> Refusal {
        if let Some(held_back) = self.observer.record_error(Component::Link, "CA directory", "") {
            tracing::error!(error = chain(error), held_back, "cannot use the CA directory");
        }
        Refusal::Unavailable
    }

    fn record_outcome(&self, response: &JoinResponse, from: IpAddr) {
        let outcome = match response {
            Ok(_) => Count::JoinAccepted,
            // The machine asks again, and logs what it is waiting for.
            Err(Refusal::Wait { .. }) => return,
            Err(Refusal::WrongToken) => Count::JoinWrongToken,
            Err(Refusal::Expired) => Count::JoinExpired,
            Err(Refusal::Revoked) => Count::JoinRevoked,
            Err(_) => Count::JoinRefused,
        };
        self.observer.count(outcome);

        let subject = format!("{from} {outcome:?}");
        if let Err(refusal) = response
            && let Some(held_back) =
                self.observer.record_error(Component::Link, "join refused", subject)
        {
            tracing::warn!(%from, reason = refusal.to_string(), held_back, "join request refused");
        }
    }
}

fn refusal_of(refusal: JoinRefusal) -> Refusal {
    match refusal {
        JoinRefusal::WrongToken => Refusal::WrongToken,
        JoinRefusal::Expired => Refusal::Expired,
        JoinRefusal::Revoked => Refusal::Revoked,
        JoinRefusal::Used(by) => Refusal::Used { by },
        JoinRefusal::Unsafe(why) => Refusal::Unsafe { why },
        JoinRefusal::Wait(why) => Refusal::Wait { why },
    }
}
