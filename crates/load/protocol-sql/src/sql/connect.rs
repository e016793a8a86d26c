//! Opens the connection of a step: chooses its certificates, and finds a suitable host.

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, Origin, TlsOverride};
use hyperscale_protocol::wire::{Wire, closed};
use hyperscale_protocol::{Shared, Trace, VuContext};

use crate::sql::connection::Connection;
use crate::sql::server::{Role, Server, TlsMode};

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

    for origin in [&requested.url.origin].into_iter().chain(&requested.options.other_hosts) {
        let mut server = requested.clone();
        server.url.origin = origin.clone();

        let failure = match log_in(&shared, &server, vu, trace).await {
            Ok(connection) => {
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
        if options.needs_identity && defaults.cert.is_none() {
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
    let login = async {
        let host = options.address.as_ref().unwrap_or(&url.origin.host).clone();
        let wire = Wire::open(shared, &Origin { host, ..url.origin }, Some(vu), trace).await?;
        Connection::log_in(wire, server, trace).await
    };

    let Some(limit) = options.timeout else { return login.await };
    tokio::time::timeout(limit, login).await.map_err(|_elapsed| {
        Failure::new(Outcome::Connect, format!("no login within the URL's timeout of {limit:?}"))
    })?
}
