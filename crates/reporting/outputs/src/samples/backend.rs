//! The address and the credentials of a server that takes samples.

use hyper::HeaderMap;
use hyperscale_plan::{Secrets, Tls};
use serde::{Deserialize, Serialize};

use crate::delivery::endpoint::{parse_header, parse_http_url};
use crate::delivery::http::{HttpEndpoint, basic_authorization};
use crate::delivery::response::ResponseRules;
use crate::delivery::transport::Transport;
use crate::samples::error::SettingsError;
use crate::samples::variables::Variables;

/// Name of the secret that holds the key of the client certificate.
const KEY_SECRET: &str = "key";

/// A server that takes samples. Certificates are PEM text, not paths, because workers use them too.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Backend {
    pub(super) url: String,
    /// If a name occurs twice, the later header wins.
    pub(super) headers: Vec<(String, String)>,
    /// Whether the server's certificate is accepted without verification.
    pub(super) is_insecure: bool,
    #[serde(rename = "authority")]
    pub(super) ca: Option<String>,
    /// The client certificate, to which `key` belongs.
    pub(super) certificate: Option<String>,
    pub(super) key: Option<String>,
}

#[derive(Clone, Copy)]
pub(super) enum Protocol {
    Http(ResponseRules),
    Grpc,
}

impl Backend {
    pub(super) fn set_header(&mut self, name: &str, value: &str) {
        self.headers.push((name.to_owned(), value.to_owned()));
    }

    pub(super) fn set_basic_auth(&mut self, user: &str, password: &str) {
        self.set_header("authorization", &basic_authorization(user, password));
    }

    /// Reads a client certificate from the files that two variables name.
    pub(super) fn read_certificate(
        &mut self,
        variables: &mut Variables,
        certificate_variable: &'static str,
        key_variable: &'static str,
    ) -> Result<(), SettingsError> {
        self.certificate = variables.file(certificate_variable)?;
        self.key = variables.file(key_variable)?;

        if self.certificate.is_some() != self.key.is_some() {
            return Err(SettingsError::IncompleteCertificate {
                certificate_variable,
                key_variable,
            });
        }
        Ok(())
    }

    /// Checks the URL, the headers, and the certificates before any load starts.
    pub(super) fn validate(&self, protocol: Protocol) -> Result<(), SettingsError> {
        self.transport(protocol)?;
        if self.ca.is_some() || self.certificate.is_some() {
            hyperscale_net::connector(&self.tls(), &self.secrets())?;
        }
        Ok(())
    }

    pub(super) fn tls(&self) -> Tls {
        Tls {
            ca: self.ca.clone(),
            cert: self.certificate.clone(),
            key_secret: self.key.as_ref().map(|_| KEY_SECRET.to_owned()),
            insecure: self.is_insecure,
            ..Tls::default()
        }
    }

    /// Returns the private key, to which [`Self::tls`] refers by name.
    pub(super) fn secrets(&self) -> Secrets {
        Secrets(self.key.iter().map(|key| (KEY_SECRET.to_owned(), key.clone())).collect())
    }

    pub(super) fn transport(&self, protocol: Protocol) -> Result<Transport, SettingsError> {
        let url = parse_http_url(&self.url)?;

        let mut headers = HeaderMap::new();
        for (name, value) in &self.headers {
            let (name, value) = parse_header(name.trim(), value.trim().as_bytes())
                .map_err(|source| SettingsError::InvalidHeader { name: name.clone(), source })?;
            headers.insert(name, value);
        }

        match protocol {
            Protocol::Grpc => Ok(Transport::Grpc { url, headers }),
            Protocol::Http(rules) => {
                let mut endpoint = HttpEndpoint::new(url, &[])?;
                endpoint.rules = rules;
                endpoint.headers.extend(headers);
                Ok(Transport::Http(endpoint))
            }
        }
    }
}
