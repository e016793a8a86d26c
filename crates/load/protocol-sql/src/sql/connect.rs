//! Opens the connection of a step: chooses its certificates, and finds a suitable host.

use std::cell::RefCell;
use std::time::{Duration, Instant};

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, Origin, TlsOverride, clock};
use hyperscale_protocol::wire::{Wire, closed, with_tls_fallback};
use hyperscale_protocol::{Shared, Trace, VuContext};

use crate::sql::connection::Connection;
use crate::sql::server::{Role, Server, TlsMode};

/// A host that takes this long to fail is tried last from then on. Quicker failures cost little,
/// so they leave the order of the URL alone.
const SLOW_FAILURE: Duration = Duration::from_millis(200);

/// The hosts that the VUs of a core try last, with the most recently failed host at the end.
/// Otherwise a frozen first host would use up the timeout of every step.
#[derive(Default)]
pub(super) struct DeferredHosts(RefCell<Vec<DeferredHost>>);

#[derive(PartialEq)]
struct DeferredHost {
    /// The first host of the URL. Another URL may prefer a replica on purpose.
    first: Origin,
    host: Origin,
}

impl DeferredHosts {
    pub(super) fn defer(&self, requested: &Server, host: &Origin) {
        if requested.options.other_hosts.is_empty() {
            return;
        }

        let entry = DeferredHost { first: requested.url.origin.clone(), host: host.clone() };
        let mut deferred = self.0.borrow_mut();
        deferred.retain(|known| *known != entry);
        deferred.push(entry);
    }

    /// Returns the settings for each host of a URL, in the order to try them.
    fn candidates(&self, requested: &Server) -> Vec<Server> {
        let first = &requested.url.origin;
        let mut addresses =
            requested.options.address.iter().flat_map(|list| list.split(',')).cycle();
        let mut servers = Vec::new();
        for origin in [first].into_iter().chain(&requested.options.other_hosts) {
            let mut server = requested.clone();
            server.url.origin = origin.clone();
            server.options.address = addresses.next().map(str::to_owned);
            servers.push(server);
        }

        let deferred = self.0.borrow();
        servers.sort_by_key(|server| {
            deferred
                .iter()
                .position(|known| known.first == *first && known.host == server.url.origin)
        });
        servers
    }
}

/// Defers a host whose login fails slowly, or is still running when the step times out.
struct LoginAttempt<'a> {
    deferred: &'a DeferredHosts,
    requested: &'a Server,
    /// `None` once the login has succeeded.
    host: Option<Origin>,
    start: Instant,
}

impl LoginAttempt<'_> {
    fn record_success(&mut self) {
        self.host = None;
    }
}

impl Drop for LoginAttempt<'_> {
    fn drop(&mut self) {
        if let Some(host) = &self.host
            && self.start.elapsed() >= SLOW_FAILURE
        {
            self.deferred.defer(self.requested, host);
        }
    }
}

/// A connection that has logged in, with what is needed to open another one to the same host.
pub(super) struct OpenConnection {
    pub(super) connection: Connection,
    /// The URL has the host that was reached.
    pub(super) server: Server,
    /// The dialer trusts the CA that the URL names.
    pub(super) shared: Shared,
}

/// Logs in at the first host of the URL that responds and has the requested role, such as primary.
pub(super) async fn connect(
    shared: &Shared,
    deferred: &DeferredHosts,
    requested: &Server,
    vu: VuContext<'_>,
    trace: &Trace,
) -> Result<OpenConnection, Failure> {
    let shared = with_certificates(shared, requested)?;
    // Only a PostgreSQL URL can request a role, so any MySQL host qualifies.
    let role = requested.options.role;
    // `prefer-standby` settles for the first host that responds, if none is a standby.
    let mut fallback = None;
    let mut reported_failure = None;

    for server in deferred.candidates(requested) {
        let host = Some(server.url.origin.clone());
        let mut attempt = LoginAttempt { deferred, requested, host, start: clock::now() };

        let failure = match log_in(&shared, &server, vu, trace).await {
            Ok(connection) => {
                attempt.record_success();
                let open = OpenConnection { connection, server, shared: shared.clone() };
                if open.connection.has_role(role) {
                    return Ok(open);
                }
                if role == Role::PreferStandby {
                    fallback.get_or_insert(open);
                }
                let message = "no host has the role that `target_session_attrs` names";
                Failure::new(Outcome::Connect, message)
            }
            Err(failure) => failure,
        };
        // The last failure is normally reported. An earlier lack of ports or file descriptors takes
        // precedence, and a missing route counts only if no host has one.
        reported_failure = Some(failure.or_earlier(reported_failure));
    }

    // There is always at least one host, so the generic failure `closed` is never used.
    fallback.ok_or_else(|| reported_failure.unwrap_or_else(closed))
}

/// Gives the test's dialer the CA of the URL. Fails if the URL names a certificate file for which
/// the test provides no content.
fn with_certificates(shared: &Shared, server: &Server) -> Result<Shared, Failure> {
    let options = &server.options;
    let defaults = shared.dialer.tls_settings();
    if server.tls != TlsMode::Disable {
        let has_ca = options.ca_pem.is_some() || defaults.ca.is_some();
        if options.needs_ca && !has_ca && !defaults.insecure {
            return Err(missing_file("name the CA file in `defaults.tls.ca`"));
        }
        if options.needs_identity && defaults.cert.is_none() && defaults.certs.is_empty() {
            return Err(missing_file(
                "name the client's certificate in `defaults.tls`, with `cert` and `key`",
            ));
        }
    }

    let tls = options.ca_pem.clone().map(|ca| TlsOverride { ca: Some(ca), identity: None });
    Ok(Shared { dialer: shared.dialer.with_tls(tls.as_ref()), ..shared.clone() })
}

fn missing_file(advice: &str) -> Failure {
    Failure::new(Outcome::Tls, format!("workers read no file that a URL names: {advice}"))
}

/// Connects to one host and logs in, within the URL's timeout.
async fn log_in(
    shared: &Shared,
    server: &Server,
    vu: VuContext<'_>,
    trace: &Trace,
) -> Result<Connection, Failure> {
    let Server { url, options, .. } = server;
    let login = with_tls_fallback(trace, || async move {
        let host = options.address.as_ref().unwrap_or(&url.origin.host).clone();
        let wire = Wire::open(shared, &Origin { host, ..url.origin }, Some(vu), trace).await?;
        Connection::log_in(wire, server, trace).await
    });

    let Some(limit) = options.timeout else { return login.await };
    tokio::time::timeout(limit, login).await.map_err(|_elapsed| {
        Failure::new(Outcome::Connect, format!("no login within the URL's timeout of {limit:?}"))
    })?
}
