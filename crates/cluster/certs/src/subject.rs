//! What a node's certificate says about its holder.
//!
//! The certificate contains a URI, `hyperscale://CLUSTER/DATACENTER/ROLE+ROLE`. If it was issued for
//! a join token, its organizational unit is `token:ID`.

use hyperscale_model::Role;
use x509_parser::prelude::{FromDer as _, GeneralName, X509Certificate};

use crate::authority::NODE_URI_SCHEME;

/// Precedes the ID of a token in a certificate.
pub(crate) const TOKEN_PREFIX: &str = "token:";

/// The holder of a node's certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names of settings")]
pub struct Subject {
    pub cluster: String,
    pub datacenter: String,
    pub roles: Vec<String>,
    /// The ID of the token with which the node has joined.
    pub token: Option<String>,
}

/// A certificate does not describe a node.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum SubjectError {
    #[error("the peer's certificate is invalid: {0}")]
    Malformed(String),
    #[error("the peer's certificate has no names")]
    NoNames,
    #[error("the peer's certificate does not belong to a node")]
    NotNode,
}

impl Subject {
    /// A node that has not joined with a token.
    pub fn new<'a>(
        cluster: &str,
        datacenter: &str,
        roles: impl IntoIterator<Item = &'a Role>,
    ) -> Self {
        Self {
            cluster: cluster.to_owned(),
            datacenter: datacenter.to_owned(),
            roles: roles.into_iter().map(|role| role.as_str().to_owned()).collect(),
            token: None,
        }
    }

    /// Reads a certificate in DER, without verifying anything.
    ///
    /// # Errors
    ///
    /// If it is not the certificate of a node.
    pub fn parse(certificate: &[u8]) -> Result<Self, SubjectError> {
        let (_, certificate) = X509Certificate::from_der(certificate)
            .map_err(|error| SubjectError::Malformed(error.to_string()))?;

        let Ok(Some(names)) = certificate.subject_alternative_name() else {
            return Err(SubjectError::NoNames);
        };
        let uri = names.value.general_names.iter().find_map(|name| match name {
            GeneralName::URI(uri) => uri.strip_prefix(NODE_URI_SCHEME),
            _ => None,
        });

        let segments: Vec<&str> = uri.ok_or(SubjectError::NotNode)?.split('/').collect();
        let [cluster, datacenter, roles] = segments[..] else { return Err(SubjectError::NotNode) };
        Ok(Self {
            cluster: cluster.to_owned(),
            datacenter: datacenter.to_owned(),
            roles: roles.split('+').map(str::to_owned).collect(),
            token: token_of(&certificate),
        })
    }

    /// Whether the holder may run this role.
    #[must_use]
    pub fn has_role(&self, role: Role) -> bool {
        self.roles.iter().any(|name| name == role.as_str())
    }
}

pub(crate) fn token_of(certificate: &X509Certificate<'_>) -> Option<String> {
    let units = certificate.subject().iter_organizational_unit().flat_map(|unit| unit.as_str());
    units.filter_map(|unit| unit.strip_prefix(TOKEN_PREFIX)).map(str::to_owned).next()
}
