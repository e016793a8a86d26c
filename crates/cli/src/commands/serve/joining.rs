//! A node that gets its certificate, and the addresses of its cluster, with a join token.
//!
//! A node uses each token once. With the same token, or with none, it starts from its stored
//! certificate. With another token, it joins again, which is how a revoked node returns.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use hyperscale_certs::CertError;
use hyperscale_certs::join::{
    ClusterNames, Enrollment, ExpectedNames, JoinRequest, JoinToken, Machine, NodeDirectory,
    NodeKey, OwnCertificate, Refusal, read_address_book, safe_name,
};
use hyperscale_model::{AddressBook, Role};
use hyperscale_node::{JoinCause, JoinError, NodeError, address_for_joining, request_certificate};
use hyperscale_runner::exit::{Exit, Failure, exit_of_node, start_failure};
use tempfile::TempDir;

use super::admission::{DEFAULT_LISTEN, check_tests_are_confined};
use super::flags::NodeArgs;
use crate::console::join_command::wall_time;
use crate::console::print::say;

const RETRY_EVERY: Duration = Duration::from_secs(1);

/// The outcome of a join, in this run or in an earlier one.
pub(super) struct Enrolled {
    /// The directory of the certificate.
    pub(super) directory: PathBuf,
    pub(super) names: ClusterNames,
    /// Set if that directory is deleted when the node stops.
    pub(super) temporary: Option<TempDir>,
}

/// Whether an earlier join has told this node where the other nodes are.
pub(super) fn has_address_book(args: &NodeArgs) -> Result<bool, Failure> {
    let Some(directory) = configured_directory(args) else { return Ok(false) };
    Ok(read_address_book(&directory).map_err(file_failure)? != AddressBook::default())
}

/// Returns `None` unless the node joins or has joined with a token. Waits for as long as the cluster
/// or the token's file is missing.
pub(super) async fn identity(
    args: &NodeArgs,
    roles: &BTreeSet<Role>,
) -> Result<Option<Enrolled>, Failure> {
    let key = NodeKey::generate().map_err(file_failure)?;
    let mut joiner = Joiner { args, roles, key, temporary: None };
    if args.join_token.is_none() && args.join_token_file.is_none() {
        return joiner.stored_identity();
    }
    check_settings(args, roles)?;

    let mut last_reason = String::new();
    loop {
        let reason = match joiner.try_to_join().await? {
            Progress::Joined(enrolled) => return Ok(Some(enrolled)),
            Progress::Waiting(reason) => reason,
        };
        if reason != last_reason {
            tracing::warn!(%reason, "waiting to join");
            last_reason = reason;
        }
        tokio::time::sleep(RETRY_EVERY).await;
    }
}

fn may_vote(roles: &BTreeSet<Role>) -> bool {
    roles.iter().any(|role| *role != Role::Worker)
}

/// A token for a gate or manager works only once, so a mistake must show before it is used.
fn check_settings(args: &NodeArgs, roles: &BTreeSet<Role>) -> Result<(), Failure> {
    if !may_vote(roles) {
        return Ok(());
    }
    if args.data_dir.is_none() {
        return Err(Failure::invalid("a gate or manager with a join token needs --data-dir DIR"));
    }
    if !args.gates.is_empty()
        || !args.peers.is_empty()
        || args.ca.is_some()
        || args.start_as == "spare"
    {
        return Err(Failure::invalid(
            "a node with a join token learns its peers and its CA from the cluster; leave out \
             --gates, --peers, --start-as, and --ca",
        ));
    }
    if args.listen.is_some_and(|listen| listen.port() == 0) {
        return Err(Failure::invalid(
            "a gate or manager with a join token needs a fixed port in --listen",
        ));
    }
    Ok(())
}

/// Replaces the addresses in the flags with those that the cluster has told this node.
pub(super) async fn apply(
    args: &mut NodeArgs,
    roles: &BTreeSet<Role>,
    enrolled: &Enrolled,
) -> Result<(), Failure> {
    let book = read_address_book(&enrolled.directory).map_err(file_failure)?;
    let managers: Vec<SocketAddr> = book.managers_of(&enrolled.names.datacenter).collect();
    if !may_vote(roles) {
        let learned = managers.iter().map(ToString::to_string);
        let learned: Vec<String> = learned.filter(|address| !args.join.contains(address)).collect();
        args.join.extend(learned);
        return Ok(());
    }

    // These flags have named the gates that were asked for the certificate.
    let mut seeds = std::mem::take(&mut args.join);
    seeds.extend(book.gates.iter().map(ToString::to_string));
    let own = own_address(args, &seeds).await?;
    args.listen.get_or_insert(DEFAULT_LISTEN);
    args.advertise.get_or_insert(own.to_string());

    let others = |all: Vec<SocketAddr>| {
        all.iter().filter(|address| **address != own).map(ToString::to_string).collect()
    };
    if roles.contains(&Role::Gate) {
        check_tests_are_confined(args, roles)?;
        args.gates = others(book.gates.into_iter().collect());
    }
    if roles.contains(&Role::Manager) {
        args.peers = others(managers);
    } else if roles.contains(&Role::Worker) {
        args.join = others(managers);
    }
    Ok(())
}

async fn own_address(args: &NodeArgs, seeds: &[String]) -> Result<SocketAddr, Failure> {
    let listen = args.listen.unwrap_or(DEFAULT_LISTEN);
    let address = address_for_joining(listen, args.advertise.as_deref(), seeds).await;
    address.map_err(|error| start_failure(&error))
}

enum Progress {
    Joined(Enrolled),
    /// Holds the reason, for the log.
    Waiting(String),
}

struct Joiner<'a> {
    args: &'a NodeArgs,
    roles: &'a BTreeSet<Role>,
    /// All attempts use the same key, by which the gates recognize a repeated request.
    key: NodeKey,
    /// Replaces the default directory if that cannot be written.
    temporary: Option<TempDir>,
}

impl Joiner<'_> {
    async fn try_to_join(&mut self) -> Result<Progress, Failure> {
        let Some(token) = self.read_token()? else {
            return Ok(match self.stored_identity()? {
                Some(enrolled) => Progress::Joined(enrolled),
                None => {
                    let path = self.args.join_token_file.clone().unwrap_or_default();
                    Progress::Waiting(format!(
                        "the token file {} is missing or empty",
                        path.display()
                    ))
                }
            });
        };

        // The first look needs no lock, and so works in a directory that has become read-only.
        let path = self.directory_for(&token)?;
        if let Some(names) = names_from_earlier_join(&path, &token)? {
            return self.enrolled(path, names).map(Progress::Joined);
        }
        let Some(directory) = NodeDirectory::try_lock(&path).map_err(file_failure)? else {
            return Ok(Progress::Waiting(format!("another node is joining in {}", path.display())));
        };
        if let Some(names) = names_from_earlier_join(&path, &token)? {
            return self.enrolled(path, names).map(Progress::Joined);
        }

        let request = JoinRequest {
            token: token.clone(),
            name: self.args.node_name(),
            public_key: self.key.public_key(),
            expected: self.expected_names(),
            machine: self.machine().await?,
        };
        let grant = match request_certificate(&self.args.join, &request).await {
            Ok(grant) => grant,
            Err(error) => return self.wait_or_fail(&error, &token),
        };

        let enrollment = directory.store(&token, &self.key, grant).map_err(file_failure)?;
        say(&format!("this node's certificate is in {}", path.display()));
        self.enrolled(path, enrollment.names).map(Progress::Joined)
    }

    /// What the gates must know about a gate or manager.
    async fn machine(&self) -> Result<Option<Machine>, Failure> {
        let Self { args, roles, .. } = *self;
        let Some(data_dir) = args.data_dir.as_ref().filter(|_| may_vote(roles)) else {
            return Ok(None);
        };
        if args.join.is_empty() {
            return Err(Failure::invalid("a join token needs --join, with the address of a gate"));
        }
        if roles.contains(&Role::Gate) {
            check_tests_are_confined(args, roles)?;
        }

        let listen = args.listen.unwrap_or(DEFAULT_LISTEN);
        hyperscale_system::socket::check_port_is_free(listen)
            .and_then(|()| std::net::TcpListener::bind(listen))
            .map_err(|source| start_failure(&NodeError::Listen { address: listen, source }))?;

        Ok(Some(Machine {
            roles: roles.clone(),
            address: own_address(args, &args.join).await?,
            has_manager_ledger: data_dir.join("manager.redb").exists(),
        }))
    }

    fn wait_or_fail(&self, error: &JoinError, token: &JoinToken) -> Result<Progress, Failure> {
        // A manager that starts replaces an outdated token file.
        if error.cause.is_temporary() || self.read_token()?.as_ref() != Some(token) {
            return Ok(Progress::Waiting(error.to_string()));
        }

        let exit = match &error.cause {
            JoinCause::Address(_) | JoinCause::Refused(Refusal::Mismatch { .. }) => Exit::Invalid,
            _ => Exit::Refused,
        };
        Err(Failure::new(exit, error.to_string()))
    }

    /// Clap does not parse the token, because its errors quote the value.
    fn read_token(&self) -> Result<Option<JoinToken>, Failure> {
        match (&self.args.join_token, &self.args.join_token_file) {
            (Some(_), Some(_)) => {
                Err(Failure::invalid("set either --join-token or --join-token-file, not both"))
            }
            (Some(text), None) => text.parse::<JoinToken>().map(Some).map_err(Failure::invalid),
            (None, Some(path)) => JoinToken::read(path).map_err(file_failure),
            (None, None) => Ok(None),
        }
    }

    fn expected_names(&self) -> ExpectedNames {
        let args = self.args;
        let if_explicit = |key: &'static str, value: &str| {
            args.explicit_settings.contains(&key).then(|| value.to_owned())
        };
        ExpectedNames {
            cluster: if_explicit("cluster", &args.cluster),
            environment: if_explicit("environment", &args.environment),
            datacenter: if_explicit("datacenter", &args.datacenter),
        }
    }

    fn directory_for(&mut self, token: &JoinToken) -> Result<PathBuf, Failure> {
        if let Some(path) = configured_directory(self.args) {
            return Ok(path);
        }
        if let Some(temporary) = &self.temporary {
            return Ok(temporary.path().to_owned());
        }
        if let Some(path) = default_directory(token, &self.args.node_name()) {
            match std::fs::create_dir_all(&path) {
                Ok(()) => return Ok(path),
                Err(error) => say(&format!("note: cannot create {}: {error}", path.display())),
            }
        }

        let temporary =
            tempfile::Builder::new().prefix("hyperscale-").tempdir().map_err(|error| {
                Failure::caused(Exit::Io, "cannot store a certificate without --data-dir", &error)
            })?;
        say("note: this worker will need a valid join token at every start; set --data-dir to \
             keep its certificate");
        Ok(self.temporary.insert(temporary).path().to_owned())
    }

    /// The identity from an earlier join with any token, if the user has named its directory.
    fn stored_identity(&mut self) -> Result<Option<Enrolled>, Failure> {
        let Some(path) = configured_directory(self.args) else { return Ok(None) };
        let enrollment = Enrollment::read(&path).map_err(file_failure)?;
        enrollment.map(|enrollment| self.enrolled(path, enrollment.names)).transpose()
    }

    fn enrolled(&mut self, directory: PathBuf, names: ClusterNames) -> Result<Enrolled, Failure> {
        self.expected_names().check(&names).map_err(Failure::invalid)?;

        let certified = OwnCertificate::read(&directory).map_err(file_failure)?.subject;
        if let Some(role) = self.roles.iter().find(|role| !certified.has_role(**role)) {
            return Err(Failure::invalid(format!(
                "the certificate in {} is for {}; to run a {role} here, join with a token for that role",
                directory.display(),
                certified.roles.join(",")
            )));
        }
        Ok(Enrolled { directory, names, temporary: self.temporary.take() })
    }
}

fn configured_directory(args: &NodeArgs) -> Option<PathBuf> {
    let in_data_dir = args.data_dir.as_ref().map(|data_dir| data_dir.join("certs"));
    args.certs.clone().or(in_data_dir)
}

/// Returns `None` if the node must join, which includes a certificate that it can no longer renew.
fn names_from_earlier_join(
    path: &Path,
    token: &JoinToken,
) -> Result<Option<ClusterNames>, Failure> {
    let enrollment = Enrollment::read(path).map_err(file_failure)?;
    let Some(enrollment) = enrollment.filter(|earlier| earlier.has_used(token)) else {
        return Ok(None);
    };

    let certificate = OwnCertificate::read(path).map_err(file_failure)?;
    let is_usable =
        wall_time() < certificate.expires_at() || certificate.subject.has_role(Role::Gate);
    Ok(is_usable.then_some(enrollment.names))
}

/// Each CA, name, and token has its own directory, so that no worker replaces the certificate of
/// another worker on the same machine.
fn default_directory(token: &JoinToken, name: &str) -> Option<PathBuf> {
    let path_in = |variable: &str| {
        std::env::var_os(variable).map(PathBuf::from).filter(|path| path.is_absolute())
    };
    let state =
        path_in("XDG_STATE_HOME").or_else(|| Some(path_in("HOME")?.join(".local/state")))?;

    let ca = token.ca_fingerprint();
    Some(state.join(format!("hyperscale/joined/{ca:.16}/{}-{}", safe_name(name), token.id())))
}

fn file_failure(error: CertError) -> Failure {
    let error = NodeError::from(error);
    Failure::caused(exit_of_node(&error), "cannot start the node", &error)
}
