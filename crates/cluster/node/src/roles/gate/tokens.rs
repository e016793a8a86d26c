//! The tokens in the gates' ledger, as the API creates, checks, and revokes them.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use hyperscale_api::{
    Access, CreatedToken, NewToken, RequestError, RequestErrorKind, TokenRevocation, TokenView,
};
use hyperscale_certs::check_name;
use hyperscale_certs::join::{JoinToken, TOKEN_TTL};
use hyperscale_gate::state::{AdmissionChange, Admissions, JoinRefusal, Token, TokenGrant};
use hyperscale_gate::{Reply, Request};
use hyperscale_model::{ClientId, Role, WallTime};

use super::handle::GateHandle;

const HOUR: Duration = Duration::from_secs(3_600);
const DAY: Duration = HOUR.saturating_mul(24);
const YEAR: Duration = DAY.saturating_mul(365);

/// A shorter validity would leave a node no time to load its renewed certificate.
const CERTIFICATE_VALIDITY_MIN: Duration = Duration::from_secs(15);

/// The time in which the gates record the address of a node that has just started.
const RECORDED_WITHIN: Duration = Duration::from_secs(4);

fn refusal(message: impl Into<String>) -> RequestError {
    RequestError { kind: RequestErrorKind::CannotCreateToken, message: message.into() }
}

/// Chooses the lifetime of a token. The holder of a gate's or manager's token controls jobs.
fn lifetime(grant: &TokenGrant, requested_ms: Option<u64>) -> Result<Duration, RequestError> {
    let (default, max, max_in_words) = match grant {
        TokenGrant::Machine { .. } if grant.admits_voters() => {
            (HOUR, DAY, "a day for a gate or manager")
        }
        TokenGrant::Machine { .. } => (TOKEN_TTL, YEAR, "a year"),
        TokenGrant::Client { .. } => (DAY * 90, YEAR, "a year"),
    };

    let ttl = requested_ms.map_or(default, Duration::from_millis);
    if ttl.is_zero() || ttl > max {
        return Err(refusal(format!(
            "the lifetime must be more than 0, and at most {max_in_words}"
        )));
    }
    Ok(ttl)
}

/// The addresses that the holder of a token contacts. Workers never connect to gates.
fn addresses_for(grant: &TokenGrant, admissions: &Admissions) -> Result<Vec<String>, RequestError> {
    let datacenter = match grant {
        TokenGrant::Machine { datacenter, .. } if !grant.admits_voters() => Some(datacenter),
        TokenGrant::Machine { .. } | TokenGrant::Client { .. } => None,
    };

    let addresses: BTreeSet<SocketAddr> = admissions.addresses_of(datacenter);
    match datacenter {
        _ if !addresses.is_empty() => Ok(addresses.iter().map(ToString::to_string).collect()),
        Some(datacenter) => Err(refusal(format!(
            "the datacenter `{datacenter}` has no manager that workers could join; check its name, or \
             first add a machine with `--roles manager --datacenter {datacenter}`"
        ))),
        None => Err(RequestError {
            kind: RequestErrorKind::NotReady,
            message: "the gates have not recorded their addresses yet; try again".to_owned(),
        }),
    }
}

impl GateHandle {
    /// Creates a token, and returns it once the gates have committed its hash.
    ///
    /// # Errors
    ///
    /// If the request is invalid, this gate lacks the CA, or the gates cannot decide.
    pub async fn create_token(
        &self,
        by: ClientId,
        request: NewToken,
    ) -> Result<CreatedToken, RequestError> {
        let Some(ca_fingerprint) = self.ca_fingerprint.clone() else {
            return Err(refusal(
                "this gate does not have the cluster's CA; start it with --ca DIR and --listen, or \
                 create a cluster with `hyperscale serve --init`",
            ));
        };
        let ttl_ms = request.ttl_ms;
        let grant = self.grant_of(request)?;
        let expires_at = self.wall_time() + lifetime(&grant, ttl_ms)?;
        let addresses = self.await_addresses(&grant).await?;

        let secret =
            JoinToken::random(ca_fingerprint).map_err(|error| refusal(error.to_string()))?;
        let (id, sha256) = (secret.id().to_string(), secret.sha256());
        let token =
            Token { id: id.clone(), sha256: sha256.clone(), grant, by: by.to_string(), expires_at };
        let admissions = self.change_tokens(by, AdmissionChange::TokenCreated(token)).await?;

        let is_stored = admissions.check(&id, &sha256, None, WallTime::default()).is_ok();
        let details = admissions.token(&id, self.wall_time()).filter(|_| is_stored);
        let details = details.ok_or_else(|| refusal("there are too many tokens; revoke some"))?;
        Ok(CreatedToken { token: secret.reveal(), addresses, details })
    }

    /// A script may create a token right after it has started the node that the token will name.
    async fn await_addresses(&self, grant: &TokenGrant) -> Result<Vec<String>, RequestError> {
        let mut changes = self.admissions.subscribe();
        let recorded = changes.wait_for(|admissions| addresses_for(grant, admissions).is_ok());
        let _is_in_time = tokio::time::timeout(RECORDED_WITHIN, recorded).await.is_ok();
        addresses_for(grant, &self.admissions())
    }

    fn grant_of(&self, request: NewToken) -> Result<TokenGrant, RequestError> {
        let NewToken { mut roles, datacenter, certificate_validity_ms, client, access, .. } =
            request;
        let is_for_machines =
            !roles.is_empty() || datacenter.is_some() || certificate_validity_ms.is_some();
        let invalid_name = |error: hyperscale_certs::CertError| refusal(error.to_string());

        if is_for_machines && (client.is_some() || access.is_some()) {
            return Err(refusal("a token is either for machines or for a client"));
        }
        if let Some(client) = client {
            check_name("client", client.as_str()).map_err(invalid_name)?;
            return Ok(TokenGrant::Client { client, access: access.unwrap_or(Access::Run) });
        }
        if access.is_some() {
            return Err(refusal("a token with an access level needs the name of its client"));
        }

        if roles.is_empty() {
            roles.insert(Role::Worker);
        }
        let datacenter = datacenter.unwrap_or_else(|| self.datacenter.clone());
        check_name("datacenter", datacenter.as_str()).map_err(invalid_name)?;
        let certificate_validity = certificate_validity_ms.map_or(YEAR, Duration::from_millis);
        if !(CERTIFICATE_VALIDITY_MIN..=YEAR).contains(&certificate_validity) {
            return Err(refusal("a certificate must be valid for 15 seconds to a year"));
        }
        Ok(TokenGrant::Machine { roles, datacenter, certificate_validity })
    }

    /// Revokes a token, and returns it once the gates have committed that.
    ///
    /// # Errors
    ///
    /// If the token is unknown, or the gates cannot decide.
    pub async fn revoke_token(
        &self,
        by: ClientId,
        TokenRevocation { id, machines }: TokenRevocation,
    ) -> Result<TokenView, RequestError> {
        let change = AdmissionChange::TokenRevoked { id: id.clone(), machines, by: by.to_string() };
        let admissions = self.change_tokens(by, change).await?;
        admissions.token(&id, self.wall_time()).ok_or_else(|| RequestError {
            kind: RequestErrorKind::NotFound,
            message: "unknown token; `hyperscale cluster token list` shows all IDs".to_owned(),
        })
    }

    /// All tokens, without their secrets.
    #[must_use]
    pub fn tokens(&self) -> Vec<TokenView> {
        self.admissions().tokens(self.wall_time())
    }

    /// What the holder of a token may do; `None` if the text does not have the form of a token.
    #[must_use]
    pub fn check_token(&self, text: &str) -> Option<Result<TokenGrant, JoinRefusal>> {
        let Ok(token) = text.parse::<JoinToken>() else { return None };
        let id = token.id().to_string();
        Some(self.admissions().check(&id, &token.sha256(), None, self.wall_time()).cloned())
    }

    /// The addresses at which the gates listen for nodes, and for clients that have connected.
    #[must_use]
    pub fn gate_addresses(&self) -> BTreeSet<SocketAddr> {
        self.admissions().addresses_of(None)
    }

    pub(crate) fn admissions(&self) -> Arc<Admissions> {
        Arc::clone(&self.admissions.borrow())
    }

    fn wall_time(&self) -> WallTime {
        self.observer.clock().wall()
    }

    async fn change_tokens(
        &self,
        by: ClientId,
        change: AdmissionChange,
    ) -> Result<Arc<Admissions>, RequestError> {
        let message = match self.ask(by, Request::Admission(change)).await {
            Ok(Reply::Admissions(admissions)) => return Ok(admissions),
            Ok(Reply::Error(error)) => return Err(error),
            Ok(_) => "the gate has sent an unexpected reply".to_owned(),
            Err(error) => error.to_string(),
        };
        Err(RequestError { kind: RequestErrorKind::NotReady, message })
    }
}
