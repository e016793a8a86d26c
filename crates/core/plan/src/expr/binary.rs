//! Bytes as a value of expressions.

use std::fmt;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};

use super::Value;

/// Bytes that need not be text. Wherever text is needed, they are written as base64.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Encoded", into = "Encoded")]
pub struct Binary(pub Arc<[u8]>);

/// The form of [`Binary`] in plans and in published values.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Encoded {
    #[serde(rename = "$bytes_in_base64")]
    text: String,
}

impl From<Binary> for Encoded {
    fn from(bytes: Binary) -> Self {
        Self { text: bytes.to_string() }
    }
}

impl TryFrom<Encoded> for Binary {
    type Error = base64::DecodeError;

    fn try_from(Encoded { text }: Encoded) -> Result<Self, Self::Error> {
        STANDARD.decode(text).map(|bytes| Self(bytes.into()))
    }
}

impl fmt::Display for Binary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&STANDARD.encode(&self.0))
    }
}

impl Value {
    /// A value of bytes.
    #[must_use]
    pub fn bytes(bytes: &[u8]) -> Self {
        Self::Binary(Binary(bytes.into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_stay_bytes_between_nodes() {
        let value = Value::List(vec![Value::bytes(&[0, 255]), Value::text("AP8=")].into());

        let read: Value = serde_json::from_str(&serde_json::to_string(&value).unwrap()).unwrap();

        assert_eq!(read, value);
        assert_eq!(value.json_text(), r#"["AP8=","AP8="]"#);
    }
}
