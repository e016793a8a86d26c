//! MessagePack of any shape, for records whose types belong to the roles of a cluster.

use hyperscale_wire::{decode_value, encode_value};
use rmpv::Value;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::ReadError;

/// Decodes a record. If it does not have today's shape, `convert` gives it that shape first.
pub(crate) fn read<T: DeserializeOwned>(
    bytes: &[u8],
    convert: fn(&mut Value) -> Result<(), ReadError>,
) -> Result<T, ReadError> {
    match decode_value(bytes) {
        Ok(record) => Ok(record),
        Err(hyperscale_wire::DecodeError::Unknown(_)) => {
            let mut record = parse(bytes)?;
            convert(&mut record)?;
            typed(&record)
        }
        Err(error) => Err(error.into()),
    }
}

fn parse(mut bytes: &[u8]) -> Result<Value, ReadError> {
    rmpv::decode::read_value(&mut bytes).map_err(|error| ReadError::Conversion(error.into()))
}

pub(crate) fn typed<T: DeserializeOwned>(value: &Value) -> Result<T, ReadError> {
    let mut bytes = Vec::new();
    rmpv::encode::write_value(&mut bytes, value)
        .map_err(|error| ReadError::Conversion(error.into()))?;
    Ok(decode_value(&bytes)?)
}

pub(crate) fn untyped<T: Serialize>(value: &T) -> Result<Value, ReadError> {
    parse(&encode_value(value).map_err(|error| ReadError::Conversion(error.into()))?)
}

pub(crate) fn record<const N: usize>(fields: [(&str, Value); N]) -> Value {
    Value::Map(fields.into_iter().map(|(name, value)| (name.into(), value)).collect())
}

/// Access to the parts of a value. A value of another kind has no parts.
pub(crate) trait Parts {
    /// A field of a record, or the content of an enum's variant.
    fn field(&mut self, name: &str) -> Option<&mut Value>;
    /// The items of a list, or the values of a map.
    fn members(&mut self) -> Vec<&mut Value>;
    /// Removes a field.
    fn take(&mut self, name: &str) -> Option<Value>;
    /// Sets a field.
    fn put(&mut self, name: &str, value: Value);

    /// The members of a field.
    fn members_of(&mut self, name: &str) -> Vec<&mut Value> {
        self.field(name).map(Value::members).unwrap_or_default()
    }

    /// A field that every release has written.
    fn required(&mut self, name: &'static str) -> Result<&mut Value, ReadError> {
        self.field(name).ok_or(ReadError::Field(name))
    }
}

impl Parts for Value {
    fn field(&mut self, name: &str) -> Option<&mut Value> {
        let Self::Map(fields) = self else { return None };
        fields.iter_mut().find(|(key, _)| key.as_str() == Some(name)).map(|(_, value)| value)
    }

    fn members(&mut self) -> Vec<&mut Value> {
        match self {
            Self::Array(items) => items.iter_mut().collect(),
            Self::Map(entries) => entries.iter_mut().map(|(_, value)| value).collect(),
            _ => Vec::new(),
        }
    }

    fn take(&mut self, name: &str) -> Option<Value> {
        let Self::Map(fields) = self else { return None };
        let position = fields.iter().position(|(key, _)| key.as_str() == Some(name))?;
        Some(fields.remove(position).1)
    }

    fn put(&mut self, name: &str, value: Value) {
        self.take(name);
        if let Self::Map(fields) = self {
            fields.push((name.into(), value));
        }
    }
}
