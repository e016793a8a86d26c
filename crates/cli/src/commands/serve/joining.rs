//! A worker that gets its certificate with a join token.
//!
//! A worker uses each token once. With the same token, or with none, it starts from its stored
//! certificate. With another token, it joins again, which is how a revoked worker returns.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use hyperscale_certs::CertError;
use hyperscale_certs::join::{
    ClusterNames, Enrollment, ExpectedNames, JoinRequest, JoinToken, Refusal, WorkerDirectory,
    WorkerKey, safe_name,
};
use hyperscale_model::Role;
use hyperscale_node::{Certificates, JoinCause, JoinError, NodeError, request_certificate};
use hyperscale_runner::exit::{Exit, Failure, exit_of_node, start_failure};
use tempfile::TempDir;

use super::certificates::Identity;
use super::flags::NodeArgs;
use super::node_config::node_name;
use crate::console::print::say;

const RETRY_EVERY: Duration = Duration::from_secs(1);

/// Returns the identity of a worker that joins or has joined with a token, and `None` for any other
/// node. Waits for as long as the manager or the token's file is missing.
pub(super) async fn identity(
    args: &NodeArgs,
    roles: &BTreeSet<Role>,
) -> Result<Option<Identity>, Failure> {
    let has_token = args.join_token.is_some() || args.join_token_file.is_some();
    let is_only_worker = roles.iter().eq([&Role::Worker]);
    if has_token && !is_only_worker {
        return Err(Failure::invalid(
            "only a worker can use a join token; run `hyperscale worker`, or give this node a \
             certificate from `hyperscale cert node`",
        ));
    }
    if !is_only_worker {
        return Ok(None);
    }

    let mut joiner = Joiner { args, temporary: None };
    if !has_token {
        return joiner.stored_identity();
    }

    let mut last_reason = String::new();
    loop {
        let reason = match joiner.try_to_join().await? {
            Progress::Joined(identity) => return Ok(Some(*identity)),
            Progress::Waiting(reason) => reason,
        };
        if reason != last_reason {
            tracing::warn!(%reason, "waiting to join");
            last_reason = reason;
        }
        tokio::time::sleep(RETRY_EVERY).await;
    }
}

enum Progress {
    Joined(Box<Identity>),
    /// Holds the reason, for the log.
    Waiting(String),
}

struct Joiner<'a> {
    args: &'a NodeArgs,
    /// Replaces the default directory if that cannot be written.
    temporary: Option<TempDir>,
}

impl Joiner<'_> {
    async fn try_to_join(&mut self) -> Result<Progress, Failure> {
        let Some(token) = self.read_token()? else {
            return Ok(match self.stored_identity()? {
                Some(identity) => Progress::Joined(Box::new(identity)),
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
            return self.joined(&path, names);
        }
        let Some(directory) = WorkerDirectory::try_lock(&path).map_err(file_failure)? else {
            return Ok(Progress::Waiting(format!(
                "another worker is joining in {}",
                path.display()
            )));
        };
        if let Some(names) = names_from_earlier_join(&path, &token)? {
            return self.joined(&path, names);
        }

        let key = WorkerKey::generate().map_err(file_failure)?;
        let request = JoinRequest {
            token: token.clone(),
            name: node_name(self.args),
            public_key: key.public_key(),
            expected: self.expected_names(),
        };
        let grant = match request_certificate(&self.args.join, &request).await {
            Ok(grant) => grant,
            Err(error) => return self.wait_or_fail(&error, &token),
        };

        let enrollment = directory.store(&token, &key, grant).map_err(file_failure)?;
        say(&format!("this worker's certificate is in {}", path.display()));
        self.joined(&path, enrollment.names)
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

    fn configured_directory(&self) -> Option<PathBuf> {
        let in_data_dir = self.args.data_dir.as_ref().map(|data_dir| data_dir.join("certs"));
        self.args.certs.clone().or(in_data_dir)
    }

    fn directory_for(&mut self, token: &JoinToken) -> Result<PathBuf, Failure> {
        if let Some(path) = self.configured_directory() {
            return Ok(path);
        }
        if let Some(temporary) = &self.temporary {
            return Ok(temporary.path().to_owned());
        }
        if let Some(path) = default_directory(token, &node_name(self.args)) {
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
    fn stored_identity(&mut self) -> Result<Option<Identity>, Failure> {
        let Some(path) = self.configured_directory() else { return Ok(None) };
        let enrollment = Enrollment::read(&path).map_err(file_failure)?;
        enrollment.map(|enrollment| self.load_identity(&path, enrollment.names)).transpose()
    }

    fn joined(&mut self, path: &Path, names: ClusterNames) -> Result<Progress, Failure> {
        Ok(Progress::Joined(Box::new(self.load_identity(path, names)?)))
    }

    fn load_identity(&mut self, path: &Path, names: ClusterNames) -> Result<Identity, Failure> {
        self.expected_names().check(&names).map_err(Failure::invalid)?;
        let certificates = Certificates::read(path).map_err(|error| start_failure(&error))?;
        Ok(Identity::joined(certificates, names, self.temporary.take()))
    }
}

fn names_from_earlier_join(
    path: &Path,
    token: &JoinToken,
) -> Result<Option<ClusterNames>, Failure> {
    let enrollment = Enrollment::read(path).map_err(file_failure)?;
    Ok(enrollment.filter(|earlier| earlier.has_used(token)).map(|earlier| earlier.names))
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
    Failure::caused(exit_of_node(&error), "cannot start the worker", &error)
}
