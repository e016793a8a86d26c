//! The certificates and keys in `defaults.tls`. Whatever the format of their files, the plan gets
//! the certificates as PEM, and each key becomes a secret.

use hyperscale_net::tls_files::{self, TlsFile, TlsFileError};
use hyperscale_net::{TlsConfigError, check_client_certificate};
use hyperscale_plan::expr::{Expr, Piece, Template, Var};
use hyperscale_plan::{HostCertificate, Tls};

use super::Compiler;
use super::fields::{Fields, items, literal_text};
use super::files::SMALL_FILE_BYTES_MAX;
use crate::consts::{Consts, expected};
use crate::diagnostics::Draft;
use crate::yaml::Node;

/// A client certificate with its key.
pub(super) struct ClientIdentity {
    pub(super) chain: String,
    pub(super) key_secret: String,
}

impl Compiler<'_> {
    pub(super) fn trusted_certificates(&mut self, tls: Fields<'_>) -> Option<String> {
        let node = tls.get("ca")?;
        let password = tls.get("password").and_then(|password| self.key_password(password));

        let file = self.read_tls_file(node, password.as_deref())?;
        self.usable_content(node, file.certificates())
    }

    pub(super) fn host_certificates(&mut self, tls: Fields<'_>) -> Vec<HostCertificate> {
        let entries = tls.get("certs").map(items).unwrap_or_default().iter().enumerate();
        entries
            .filter_map(|(index, entry)| self.host_certificate(index, Fields::of(entry)))
            .collect()
    }

    fn host_certificate(&mut self, index: usize, fields: Fields<'_>) -> Option<HostCertificate> {
        let hosts = self.certificate_hosts(fields.get("hosts")?)?;
        let ClientIdentity { chain, key_secret } =
            self.client_identity(fields, &format!("defaults.tls.certs.{index}"))?;
        Some(HostCertificate { hosts, cert: chain, key_secret })
    }

    fn certificate_hosts(&mut self, node: &Node) -> Option<Vec<String>> {
        let hosts = self.read(Some(node), Consts::texts)?;
        if hosts.is_empty() {
            self.tls_error(node, "`hosts` is empty");
        }
        for (host, item) in &hosts {
            if !HostCertificate::is_host_pattern(host) {
                let draft = expected(item, "a host without a port, such as `*.example.com`");
                self.collector.push_once(draft.link("tls"));
            }
        }
        Some(hosts.into_iter().map(|(host, _)| host).collect())
    }

    /// Reads `cert`, `key`, and `password` from the mapping at `path`, and checks that they match.
    pub(super) fn client_identity(
        &mut self,
        fields: Fields<'_>,
        path: &str,
    ) -> Option<ClientIdentity> {
        let identity = self.read_identity(fields, path)?;

        // All keys are checked again before a test runs, but that check cannot point at a line.
        let alone = Tls {
            cert: Some(identity.chain.clone()),
            key_secret: Some(identity.key_secret.clone()),
            ..Tls::default()
        };
        if matches!(
            check_client_certificate(&alone, &self.secrets),
            Err(TlsConfigError::KeyMismatch)
        ) {
            self.tls_error(fields.get("cert")?, "the key does not belong to this certificate");
        }
        Some(identity)
    }

    fn read_identity(&mut self, fields: Fields<'_>, path: &str) -> Option<ClientIdentity> {
        let Some((cert_name, cert)) = fields.entry("cert") else {
            let (key_name, _) = fields.entry("key")?;
            let draft = Draft::warning(key_name.span, "`key` has no effect without `cert`");
            self.collector.push(draft.link("tls"));
            return None;
        };
        let password = match fields.get("password") {
            Some(node) => Some(self.key_password(node)?),
            None => None,
        };
        let password = password.as_deref();

        let file = self.read_tls_file(cert, password)?;
        let chain = self.usable_content(cert, file.chain())?;

        let key = match fields.get("key") {
            Some(node) if reads_secret(node) => {
                let name = self.only_secret(node, "`key` must be a file or one secret")?;
                let value = self.secrets.0.get(&name)?;
                // Workers can read an unencrypted key from the secret itself.
                if !value.contains("ENCRYPTED") {
                    return Some(ClientIdentity { chain, key_secret: name });
                }
                let key = tls_files::private_key(value.as_bytes(), password);
                self.usable_content(node, key)?
            }
            Some(node) => {
                let key = self.read_tls_file(node, password)?.private_key(password);
                self.usable_content(node, key)?
            }
            None if file.has_key() => self.usable_content(cert, file.private_key(password))?,
            None => {
                self.tls_error(cert_name, "`cert` requires `key`");
                return None;
            }
        };

        // No declared secret can have a name with a dot.
        let key_secret = format!("{path}.key");
        self.declare_secret(&key_secret, key);
        Some(ClientIdentity { chain, key_secret })
    }

    fn key_password(&mut self, node: &Node) -> Option<String> {
        if let Some(password) = literal_text(node) {
            if !password.is_empty() {
                self.warn_of_literal_secret(node, "the password");
                self.mask_in_source(node);
            }
            return Some(password.to_owned());
        }

        let problem = "`password` must be a string or one `${secrets.NAME}`, because the values \
                       of `vars` and `env` are stored with the results";
        let name = self.only_secret(node, problem)?;
        // A secret without a value has already been reported.
        self.secrets.0.get(&name).filter(|value| !value.is_empty()).cloned()
    }

    /// Returns the name of the secret that is the whole value, or else reports the `problem`.
    fn only_secret(&mut self, node: &Node, problem: &str) -> Option<String> {
        let Template(pieces) = self.setting_with_secrets(node)?;
        let [Piece::Placeholder(Expr::Var(Var::Secret(index)))] = pieces.as_slice() else {
            self.tls_error(node, problem);
            return None;
        };
        self.secret_names.get(usize::from(*index)).cloned()
    }

    fn read_tls_file(&mut self, node: &Node, password: Option<&str>) -> Option<TlsFile> {
        let path = self.read(Some(node), Consts::text)?;
        let bytes = self.read_file(node, &path, SMALL_FILE_BYTES_MAX)?;
        self.usable_content(node, TlsFile::read(&bytes, password))
    }

    /// Reports an error in the file or the secret that `node` names.
    fn usable_content<T>(&mut self, node: &Node, content: Result<T, TlsFileError>) -> Option<T> {
        match content {
            Ok(content) => Some(content),
            Err(error) => {
                let source = node.as_text().unwrap_or_default();
                self.tls_error(node, &format!("cannot use `{source}`: {error}"));
                None
            }
        }
    }

    fn tls_error(&mut self, node: &Node, message: &str) {
        self.collector.push(Draft::error(node.span, message).link("tls"));
    }
}

fn reads_secret(node: &Node) -> bool {
    node.as_text().is_some_and(|text| text.contains("${secrets."))
}
