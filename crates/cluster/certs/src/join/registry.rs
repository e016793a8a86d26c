//! The tokens of a CA, and the workers that have joined with them.
//!
//! ```text
//! tokens/ID.json            the hash, expiry, and revocation of a token
//! joined/ID/NAME-HASH.pem   a certificate that was issued for that token
//! join-address.json         where workers reach the manager
//! ```
//!
//! Each record is a file that is replaced atomically, and nothing is cached. Commands and running
//! managers can therefore share the directory without a lock.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use hyperscale_model::{Role, WallTime};
use rcgen::SubjectPublicKeyInfo;
use serde::{Deserialize, Serialize};
use subtle::ConstantTimeEq as _;

use super::messages::{ClusterNames, GateKeys, Grant, JoinRequest, JoinResponse, Refusal};
use super::token::{JoinToken, TokenId};
use super::{CERTIFICATE_VALIDITY, DAY, TOKEN_TTL, record, safe_name};
use crate::authority::{
    CLUSTER_KEY_FILE, REVOKED_FILE, fingerprint, make_server, read_certificate, read_fingerprint,
    sign_node, write_secret,
};
use crate::error::CertError;
use crate::files::{
    create_private_directory, inherit_owner, list_directory, read_if_exists, read_text, remove_file,
};
use crate::keys::GossipKeys;
use crate::{CertificateHashes, Subject};

const TOKENS_DIRECTORY: &str = "tokens";
const ADDRESS_FILE: &str = "join-address.json";

/// Keeps the holder of a token from filling the manager's disk.
pub(super) const WORKERS_PER_TOKEN_MAX: usize = 10_000;

/// An unused token stays for this long after its expiry, so that a refusal can name the cause.
const EXPIRED_RETENTION: Duration = DAY.saturating_mul(30);

/// The directory of a CA that admits machines.
#[derive(Debug, Clone)]
pub struct Registry {
    directory: PathBuf,
    ca_fingerprint: String,
}

/// What the CA stores about a token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenRecord {
    /// The public name of the token.
    pub id: TokenId,
    sha256: String,
    /// The token is invalid from this time on.
    pub expires_at: WallTime,
    /// Whether an operator has revoked the token.
    pub is_revoked: bool,
}

/// A certificate that was issued for a token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinedWorker {
    /// The file of the certificate, which begins with the worker's name.
    pub certificate: PathBuf,
    /// The address from which the worker connected.
    pub address: IpAddr,
    /// The time of issue.
    pub joined_at: WallTime,
    /// Whether the CA's revocation list has the certificate.
    pub is_revoked: bool,
}

/// Precedes an issued certificate in its file. Readers of PEM skip such a line.
#[derive(Serialize, Deserialize)]
struct IssueRecord {
    address: IpAddr,
    joined_at: WallTime,
}

#[derive(Serialize, Deserialize)]
struct AddressRecord {
    address: String,
}

impl Registry {
    /// Opens the directory of a CA.
    ///
    /// # Errors
    ///
    /// If the directory is unreadable, or lacks the CA's certificate or key.
    pub fn open(directory: &Path) -> Result<Self, CertError> {
        if read_if_exists(&directory.join("ca.key"))?.is_none() {
            return Err(CertError::Invalid(format!(
                "{} does not contain ca.key; pass the directory of `hyperscale cert init` to --ca, \
                 or DATA_DIR/ca after `hyperscale serve --init`",
                directory.display()
            )));
        }

        let ca_fingerprint = read_fingerprint(&directory.join("ca.pem"))?;
        Ok(Self { directory: directory.to_owned(), ca_fingerprint })
    }

    /// The directory of the CA.
    #[must_use]
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// The SHA-256 of the CA's certificate.
    #[must_use]
    pub fn ca_fingerprint(&self) -> &str {
        &self.ca_fingerprint
    }

    /// Creates a token. Only its hash is stored, so it cannot be shown again.
    ///
    /// # Errors
    ///
    /// If the directory cannot be read or written.
    pub fn create_token(&self, now: WallTime, ttl: Duration) -> Result<JoinToken, CertError> {
        let directory = self.directory.join(TOKENS_DIRECTORY);
        create_private_directory(&directory)?;
        inherit_owner(&directory);
        self.remove_old_tokens(now)?;

        let mut token = JoinToken::random(self.ca_fingerprint.clone())?;
        while self.token_path(token.id()).exists() {
            token = JoinToken::random(self.ca_fingerprint.clone())?;
        }

        let stored = TokenRecord {
            id: token.id().clone(),
            sha256: token.sha256(),
            expires_at: now + ttl,
            is_revoked: false,
        };
        record::write(&self.token_path(token.id()), &stored)?;
        Ok(token)
    }

    /// Writes a new token to a file, unless the token in it has half of its lifetime left.
    ///
    /// # Errors
    ///
    /// If a file cannot be read or written, or `path` contains something other than a token.
    pub fn refresh_token_file(&self, path: &Path, now: WallTime) -> Result<(), CertError> {
        if let Some(current) = JoinToken::read(path)?
            && self.refusal_of(&current, now + TOKEN_TTL / 2)?.is_none()
        {
            return Ok(());
        }

        let token = self.create_token(now, TOKEN_TTL)?;
        let written = write_secret(path, &format!("{}\n", token.reveal()));
        if written.is_err() {
            // Otherwise, each retry would leave a token behind.
            remove_file(&self.token_path(token.id()))?;
        }
        written
    }

    /// All tokens, in the order of their expiry.
    ///
    /// # Errors
    ///
    /// If a record cannot be read.
    pub fn tokens(&self) -> Result<Vec<TokenRecord>, CertError> {
        let mut tokens = Vec::new();
        for path in files_in(&self.directory.join(TOKENS_DIRECTORY), "json")? {
            tokens.extend(record::read::<TokenRecord>(&path)?);
        }
        tokens.sort_by_key(|token: &TokenRecord| token.expires_at);
        Ok(tokens)
    }

    /// Keeps further workers from joining with a token. Its certificates stay valid.
    ///
    /// # Errors
    ///
    /// If the token is unknown, or its record cannot be changed.
    pub fn revoke_token(&self, id: &TokenId) -> Result<(), CertError> {
        let path = self.token_path(id);
        let stored: TokenRecord = record::read(&path)?.ok_or_else(|| {
            CertError::Invalid(format!("{} has no token {id}", self.directory.display()))
        })?;
        record::write(&path, &TokenRecord { is_revoked: true, ..stored })
    }

    /// The workers of a token, in the order in which they joined.
    ///
    /// # Errors
    ///
    /// If a record cannot be read.
    pub fn workers(&self, id: &TokenId) -> Result<Vec<JoinedWorker>, CertError> {
        let revoked = self.revocation_list()?;

        let mut workers = Vec::new();
        for certificate in files_in(&self.workers_directory(id), "pem")? {
            let Some(IssueRecord { address, joined_at }) = record::read(&certificate)? else {
                continue;
            };
            let is_revoked =
                CertificateHashes::of(&read_certificate(&certificate)?).is_listed_in(&revoked);
            workers.push(JoinedWorker { certificate, address, joined_at, is_revoked });
        }
        workers.sort_by_key(|worker| worker.joined_at);
        Ok(workers)
    }

    /// Checks a request, and issues and records a certificate for a worker of the datacenter in
    /// `names`. The worker also gets the manager's `gossip_keys`.
    ///
    /// # Errors
    ///
    /// If the directory cannot be read or written. A refusal is not an error.
    pub fn admit(
        &self,
        request: &JoinRequest,
        address: IpAddr,
        names: ClusterNames,
        gossip_keys: Option<GossipKeys>,
        now: WallTime,
    ) -> Result<JoinResponse, CertError> {
        // The token comes first, so that a stranger learns nothing and reaches no further parser.
        if let Some(refusal) = self.refusal_of(&request.token, now)? {
            return Ok(Err(refusal));
        }
        if let Err(refusal) = request.check(&[Role::Worker].into(), &names) {
            return Ok(Err(refusal));
        }
        let directory = self.workers_directory(request.token.id());
        if list_directory(&directory)?.len() >= WORKERS_PER_TOKEN_MAX {
            return Ok(Err(Refusal::Exhausted));
        }

        let grant = self.issue(request, names, gossip_keys, CERTIFICATE_VALIDITY)?;
        let hash = fingerprint(grant.certificate.as_bytes());
        let file_name = format!("{}-{hash:.16}.pem", safe_name(&request.name));
        let path = directory.join(file_name);
        create_private_directory(&directory)?;
        record::write_with_body(
            &path,
            &IssueRecord { address, joined_at: now },
            &grant.certificate,
        )?;

        // An operator may just have revoked the token and all its workers, and missed this one.
        if let Some(refusal) = self.refusal_of(&request.token, now)? {
            return Ok(Err(refusal));
        }
        Ok(Ok(grant))
    }

    /// Signs the key of a machine that has been admitted. A gate also gets the keys of the CA.
    ///
    /// # Errors
    ///
    /// If the directory cannot be read, or the request has not passed [`JoinRequest::check`].
    pub fn issue(
        &self,
        request: &JoinRequest,
        names: ClusterNames,
        gossip_keys: Option<GossipKeys>,
        valid_for: Duration,
    ) -> Result<Grant, CertError> {
        let public_key = SubjectPublicKeyInfo::from_pem(&request.public_key)
            .map_err(|error| CertError::Invalid(format!("invalid public key: {error}")))?;
        let roles = request.roles();
        let subject = Subject {
            token: Some(request.token.id().to_string()),
            ..Subject::new(&names.cluster, &names.datacenter, &roles)
        };
        let certificate = sign_node(&self.directory, &public_key, &subject, valid_for)?.pem();

        let gate_keys = if roles.contains(&Role::Gate) {
            Some(GateKeys {
                ca_key: read_text(&self.directory.join("ca.key"))?,
                cluster_key: read_text(&self.directory.join(CLUSTER_KEY_FILE))?,
            })
        } else {
            None
        };
        let ca = self.ca_certificate()?;
        let revoked = self.revocation_list()?;
        Ok(Grant { names, certificate, ca, gossip_keys, revoked, address_book: None, gate_keys })
    }

    /// Whether this directory has a token with this ID.
    #[must_use]
    pub fn has_token(&self, id: &TokenId) -> bool {
        self.token_path(id).exists()
    }

    /// The certificate of the CA, in PEM.
    ///
    /// # Errors
    ///
    /// If the file cannot be read.
    pub fn ca_certificate(&self) -> Result<String, CertError> {
        read_text(&self.directory.join("ca.pem"))
    }

    /// Issues a certificate with which a gate serves clients under these names. Returns the
    /// certificate and its key, both in PEM.
    ///
    /// # Errors
    ///
    /// If the directory cannot be read, or a name is invalid.
    pub fn issue_for_api(&self, names: Vec<String>) -> Result<[String; 2], CertError> {
        make_server(&self.directory, names)
    }

    /// The address of the manager that last started with this directory.
    ///
    /// # Errors
    ///
    /// If the record cannot be read.
    pub fn join_address(&self) -> Result<Option<String>, CertError> {
        let stored: Option<AddressRecord> = record::read(&self.directory.join(ADDRESS_FILE))?;
        Ok(stored.map(|stored| stored.address))
    }

    /// Records the manager's address, for the join commands of later tokens.
    ///
    /// # Errors
    ///
    /// If the record cannot be written.
    pub fn set_join_address(&self, address: &str) -> Result<(), CertError> {
        let stored = AddressRecord { address: address.to_owned() };
        record::write(&self.directory.join(ADDRESS_FILE), &stored)
    }

    /// Returns why a token is invalid at a time, or `None` if it is valid.
    fn refusal_of(&self, token: &JoinToken, at: WallTime) -> Result<Option<Refusal>, CertError> {
        let stored: Option<TokenRecord> = record::read(&self.token_path(token.id()))?;
        let sha256 = token.sha256();
        let matching =
            stored.filter(|stored| bool::from(stored.sha256.as_bytes().ct_eq(sha256.as_bytes())));

        Ok(match matching {
            None => Some(Refusal::WrongToken),
            Some(stored) if stored.is_revoked => Some(Refusal::Revoked),
            Some(stored) if at >= stored.expires_at => Some(Refusal::Expired),
            Some(_) => None,
        })
    }

    fn remove_old_tokens(&self, now: WallTime) -> Result<(), CertError> {
        for token in self.tokens()? {
            let is_old = now >= token.expires_at + EXPIRED_RETENTION;
            if is_old && !self.workers_directory(&token.id).exists() {
                remove_file(&self.token_path(&token.id))?;
            }
        }
        Ok(())
    }

    pub(super) fn revocation_list(&self) -> Result<String, CertError> {
        Ok(read_if_exists(&self.directory.join(REVOKED_FILE))?.unwrap_or_default())
    }

    fn token_path(&self, id: &TokenId) -> PathBuf {
        self.directory.join(TOKENS_DIRECTORY).join(format!("{id}.json"))
    }

    fn workers_directory(&self, id: &TokenId) -> PathBuf {
        self.directory.join("joined").join(id.to_string())
    }
}

/// The files with this extension, which excludes those that are still being written.
fn files_in(directory: &Path, extension: &str) -> Result<Vec<PathBuf>, CertError> {
    let mut paths = list_directory(directory)?;
    paths.retain(|path| path.extension().is_some_and(|found| found == extension));
    Ok(paths)
}
