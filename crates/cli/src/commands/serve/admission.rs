//! A node that admits others with join tokens: `--init`, `--ca`, and `--write-join-token`.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::path::PathBuf;
use std::time::Duration;

use hyperscale_certs::CertError;
use hyperscale_certs::join::{FirstNode, Registry, TOKEN_TTL};
use hyperscale_model::Role;
use hyperscale_node::{Certificates, PluginRule};
use hyperscale_runner::exit::{Failure, start_failure};
use hyperscale_system::interface_addresses;

use super::flags::NodeArgs;
use crate::console::join_command::{join_command, wall_time};
use crate::console::print::say;
use crate::nodes::announce;

pub(super) const DEFAULT_LISTEN: SocketAddr =
    SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 7700);

const TOKEN_FILE_CHECK_EVERY: Duration = Duration::from_secs(5);

/// Replaces `--init` with the settings that it stands for. This creates no file yet.
pub(super) fn expand_init(args: &mut NodeArgs, roles: &[Role]) -> Result<FirstNode, Failure> {
    let Some(data_dir) = &args.data_dir else {
        return Err(Failure::invalid("--init needs --data-dir DIR, where it keeps the CA"));
    };
    if roles.iter().all(|role| *role == Role::Worker) {
        return Err(Failure::invalid(
            "--init needs the role gate or manager, which other nodes join",
        ));
    }
    if args.join_token.is_some() || args.join_token_file.is_some() {
        return Err(Failure::invalid(
            "--init creates a new cluster; leave it out to use a join token",
        ));
    }

    let first_node = FirstNode::new(data_dir);
    if args.certs.is_some() || args.ca.as_ref().is_some_and(|ca| *ca != first_node.ca) {
        return Err(Failure::invalid(
            "--init creates its own certificates; leave it out to use --certs and --ca",
        ));
    }
    let has_other_nodes =
        [&args.join, &args.peers, &args.gates].iter().any(|list| !list.is_empty());
    if has_other_nodes && !first_node.ca.exists() {
        return Err(Failure::invalid(
            "--init creates a new CA, which the nodes in --join, --peers, or --gates would not \
             trust; create their certificates with `hyperscale cert`, and use --certs and --ca",
        ));
    }

    // A node without peers would advertise a loopback address.
    let listen = *args.listen.get_or_insert(DEFAULT_LISTEN);
    if args.advertise.is_none() && !has_other_nodes && listen.port() != 0 {
        args.advertise = Some(routable_address(listen).to_string());
    }
    args.certs = Some(first_node.certs.clone());
    args.ca = Some(first_node.ca.clone());
    Ok(first_node)
}

/// The CA with which this node admits others.
pub(super) struct Admission {
    registry: Registry,
    /// The node's own certificates, which know the CA.
    pub(super) certificates: Certificates,
    is_first_node: bool,
}

impl Admission {
    /// Opens the CA, after creating it for `first_node`. Returns `None` if the node has no CA. One
    /// configuration may serve all roles, so a worker ignores these settings, and so does a gate
    /// on whose machine there is no CA.
    pub(super) fn open(
        args: &NodeArgs,
        roles: &BTreeSet<Role>,
        first_node: Option<&FirstNode>,
    ) -> Result<Option<Self>, Failure> {
        let is_configured = args.ca.is_some() || args.write_join_token.is_some();
        let has_ca =
            first_node.is_some() || args.ca.as_ref().is_some_and(|ca| ca.join("ca.key").exists());
        let is_issuing_gate =
            roles.contains(&Role::Gate) && has_ca && args.certs.is_some() && args.listen.is_some();
        if !(is_configured && (roles.contains(&Role::Manager) || is_issuing_gate)) {
            return Ok(None);
        }
        let (Some(ca), Some(certs), Some(_)) = (&args.ca, &args.certs, args.listen) else {
            return Err(Failure::invalid(
                "to accept join tokens, a manager needs --ca, --certs, and --listen; for a new \
                 cluster, use `hyperscale serve --init`",
            ));
        };
        check_tests_are_confined(args, roles)?;

        if let Some(first_node) = first_node {
            first_node.create_missing(&args.cluster, &args.datacenter).map_err(ca_failure)?;
        }
        let registry = Registry::open(ca).map_err(ca_failure)?;
        let certificates = Certificates::with_ca(certs, registry.clone())
            .map_err(|error| start_failure(&error))?;
        let certificates = if first_node.is_some() { certificates.managed() } else { certificates };

        // Workers may be waiting with an outdated file, so it is renewed before the port opens.
        if let Some(path) =
            args.write_join_token.as_ref().filter(|_| roles.contains(&Role::Manager))
        {
            registry.refresh_token_file(path, wall_time()).map_err(ca_failure)?;
        }
        Ok(Some(Self { registry, certificates, is_first_node: first_node.is_some() }))
    }

    /// Tells the user how other machines join the node, which listens on `bound`.
    pub(super) fn invite(
        self,
        args: &NodeArgs,
        roles: &BTreeSet<Role>,
        bound: SocketAddr,
    ) -> Result<(), Failure> {
        let registry = self.registry;
        let address = args.advertise.clone().unwrap_or_else(|| routable_address(bound).to_string());
        if address.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_loopback()) {
            say(&format!(
                "note: other machines cannot reach {address}; see --listen and --advertise"
            ));
        }

        if roles.contains(&Role::Gate) {
            announce("to add any machine or client, run `hyperscale cluster token create --help`");
        }
        if !roles.contains(&Role::Manager) {
            return Ok(());
        }

        registry.set_join_address(&address).map_err(ca_failure)?;
        if let Some(path) = &args.write_join_token {
            announce(&format!("workers can join {address} with the token in {}", path.display()));
            tokio::spawn(keep_token_file_valid(registry, path.clone()));
        } else if self.is_first_node && registry.tokens().map_err(ca_failure)?.is_empty() {
            // A restart prints no token, so that it does not reopen the cluster to a log's readers.
            let token = registry.create_token(wall_time(), TOKEN_TTL).map_err(ca_failure)?;
            announce("to add a worker, run this command on its machine within 24 hours:");
            announce(&join_command(&[Role::Worker].into(), &address, &token.reveal()));
        } else {
            let ca = registry.directory().display();
            announce(&format!("to add a worker, run `hyperscale cert token create --ca {ca}`"));
        }
        Ok(())
    }
}

fn ca_failure(error: CertError) -> Failure {
    start_failure(&error.into())
}

/// Refuses to run any client's code in the process that has the CA's key. Unlike a node's key, that
/// key cannot be revoked.
pub(super) fn check_tests_are_confined(
    args: &NodeArgs,
    roles: &BTreeSet<Role>,
) -> Result<(), Failure> {
    let allows_any_plugin = args.allow_plugin.iter().any(|rule| matches!(rule, PluginRule::All));
    if roles.contains(&Role::Worker) && (args.allow_python || allows_any_plugin) {
        return Err(Failure::invalid(
            "with --allow-python or --allow-plugin all, any test could read the CA's key on this \
             node; set that flag only on the workers that join, or add --roles gate,manager",
        ));
    }
    Ok(())
}

async fn keep_token_file_valid(registry: Registry, path: PathBuf) {
    let mut was_failing = false;
    loop {
        tokio::time::sleep(TOKEN_FILE_CHECK_EVERY).await;

        let outcome = registry.refresh_token_file(&path, wall_time());
        if let Err(error) = &outcome
            && !was_failing
        {
            let error: &(dyn std::error::Error + 'static) = error;
            tracing::error!(error, "cannot renew the join token file, retrying");
        }
        was_failing = outcome.is_err();
    }
}

/// Replaces a wildcard with the address at which other machines most likely reach this one.
fn routable_address(bound: SocketAddr) -> SocketAddr {
    if !bound.ip().is_unspecified() {
        return bound;
    }

    // An isolated network has no default route.
    let ip = default_route_ip(bound.ip()).or_else(|_no_route| first_interface_ip());
    let ip = ip.unwrap_or_else(|error| {
        tracing::debug!(%error, "no routable address");
        Ipv4Addr::LOCALHOST.into()
    });
    SocketAddr::new(ip, bound.port())
}

/// The source address of the default route. No packet is sent.
fn default_route_ip(wildcard: IpAddr) -> io::Result<IpAddr> {
    // These addresses are reserved for documentation, so they have no route of their own.
    let anywhere = if wildcard.is_ipv4() { "192.0.2.1:9" } else { "[2001:db8::1]:9" };
    let socket = UdpSocket::bind((wildcard, 0))?;
    socket.connect(anywhere)?;
    Ok(socket.local_addr()?.ip())
}

fn first_interface_ip() -> io::Result<IpAddr> {
    let found = interface_addresses()?.into_iter().find(|ip| !ip.is_loopback());
    found.map(IpAddr::V4).ok_or_else(|| io::Error::other("only loopback is running"))
}
