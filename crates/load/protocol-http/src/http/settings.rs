//! The HTTP settings of a test.

use std::time::Duration;

use hyperscale_plan::ProtocolSettings;
use serde::{Deserialize, Serialize};

use crate::http::call::NAME;

/// Maximum number of connections in a pool.
pub const POOL_MAX: u32 = 1_000_000;

/// Version, connections, and cookies.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HttpSettings {
    /// Version of HTTP.
    pub version: HttpVersion,
    /// Ownership of connections.
    pub connections: Connections,
    /// The number of connections on which the iterations of an arrival rate take turns, if the test
    /// sets it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub min_connections: Option<u32>,
    /// Maximum number of requests per connection.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_requests: Option<u64>,
    /// Maximum age of a connection.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_age: Option<Duration>,
    /// Maximum idle time of a connection.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub idle: Option<Duration>,
    /// Lifetime of cookie jars.
    pub cookies: Cookies,
    /// Request compressed responses and decompress them.
    pub compression: bool,
    /// Set if each request starts a trace: the sampled fraction, in parts per million.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub traces: Option<u32>,
}

impl Default for HttpSettings {
    fn default() -> Self {
        Self {
            version: HttpVersion::Auto,
            connections: Connections::PerVu,
            min_connections: None,
            max_requests: None,
            max_age: None,
            idle: None,
            cookies: Cookies::ByLoad,
            compression: true,
            traces: None,
        }
    }
}

impl HttpSettings {
    /// Reads the settings of a plan.
    ///
    /// # Errors
    ///
    /// If they are malformed or exceed a limit.
    pub fn read(all: &ProtocolSettings) -> Result<Self, HttpSettingsError> {
        let Some(given) = all.get(NAME) else { return Ok(Self::default()) };
        let settings = Self::deserialize(given).map_err(HttpSettingsError::Malformed)?;
        match settings.connections {
            Connections::Pool { size } if !(1..=POOL_MAX).contains(&size) => {
                Err(HttpSettingsError::PoolSize)
            }
            Connections::Pool { .. } | Connections::PerVu => Ok(settings),
        }
    }

    /// Stores the settings in those of a plan.
    pub fn write(&self, all: &mut ProtocolSettings) {
        all.insert(NAME.to_owned(), serde_json::json!(self));
    }
}

/// The HTTP settings in a plan are invalid.
#[derive(Debug, thiserror::Error)]
pub enum HttpSettingsError {
    /// The settings cannot be deserialized.
    #[error("invalid HTTP settings: {0}")]
    Malformed(serde_json::Error),
    /// The size of the connection pool is out of range.
    #[error("a connection pool must have 1 to {POOL_MAX} connections")]
    PoolSize,
}

/// Version of HTTP.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum HttpVersion {
    /// HTTP/2 if a TLS handshake agrees on it, else HTTP/1.1.
    #[default]
    #[serde(rename = "auto")]
    Auto,
    /// HTTP/1.1.
    #[serde(rename = "1.1")]
    V1,
    /// HTTP/2; with prior knowledge if there is no TLS.
    #[serde(rename = "2")]
    V2,
    /// HTTP/3.
    #[serde(rename = "3")]
    V3,
}

/// Lifetime of cookie jars.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Cookies {
    /// Cookies are ignored.
    Off,
    /// Per iteration under arrival rates, whose iterations are independent visitors; else per VU.
    ByLoad,
    /// Each iteration starts with those of the VU's setup.
    PerIteration,
    /// As long as the VU.
    PerVu,
}

/// Ownership of connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Connections {
    /// Each VU has its own connections, like a browser.
    PerVu,
    /// VUs share a pool per core, like a service.
    Pool {
        /// Maximum number of connections per core and host.
        size: u32,
    },
}
