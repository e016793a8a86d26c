//! Reads the body of `PATCH /v1/status` as k6 does: keys in any case, and `null` as absent.

use serde_json::Value;

use super::go_json::{self, JsonError, type_name};

/// What a client wants to change.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct StatusChange {
    pub(super) stops: bool,
    pub(super) paused: Option<bool>,
    pub(super) vus: Option<i64>,
    pub(super) vus_max: Option<i64>,
}

impl StatusChange {
    pub(super) fn parse(body: &[u8]) -> Result<Self, JsonError> {
        let document = go_json::parse(body)?;
        if !document.is_object() && !document.is_null() {
            let expected = "v1.StatusJSONAPI";
            return Err(JsonError::Value { found: type_name(&document), expected });
        }

        let document = Object { value: &document, path: "StatusJSONAPI" };
        let data = document.field("data", Value::is_object, "v1.statusData")?;
        let data = Object { value: data, path: "statusData.data" };
        data.field("type", Value::is_string, "string")?;
        data.field("id", Value::is_string, "string")?;

        let attributes = data.field("attributes", Value::is_object, "v1.Status")?;
        let attributes = Object { value: attributes, path: "Status.data.attributes" };
        attributes.field("status", Value::is_u64, "lib.ExecutionStatus")?;
        attributes.field("running", Value::is_boolean, "bool")?;
        attributes.field("tainted", Value::is_boolean, "bool")?;
        Ok(Self {
            stops: attributes.field("stopped", Value::is_boolean, "bool")? == true,
            paused: attributes.optional_switch("paused")?,
            vus: attributes.optional_integer("vus")?,
            vus_max: attributes.optional_integer("vus-max")?,
        })
    }

    /// Returns the number of VUs for an externally controlled scenario that has `current` VUs.
    pub(super) fn checked_vus(self, current: u32, planned_max: u32) -> Result<u32, VusError> {
        let vus = self.vus.unwrap_or(current.into());
        let vus_max = self.vus_max.unwrap_or(planned_max.into());
        if vus > vus_max {
            return Err(VusError::AboveMaximum { vus, vus_max });
        }
        if vus_max < planned_max.into() {
            return Err(VusError::LowerMaximum(planned_max));
        }
        if vus_max > planned_max.into() {
            return Err(VusError::HigherMaximum(planned_max));
        }
        u32::try_from(vus).map_err(|_negative| VusError::Negative)
    }
}

/// Why a client cannot have the VUs that it asks for.
#[derive(Debug, thiserror::Error)]
pub(super) enum VusError {
    #[error("invalid configuration supplied: the number of VUs can't be negative")]
    Negative,
    #[error(
        "invalid configuration supplied: the number of active VUs ({vus}) must be less than or \
         equal to the number of maxVUs ({vus_max})"
    )]
    AboveMaximum { vus: i64, vus_max: i64 },
    #[error("the new number of max VUs cannot be lower than the starting number of max VUs ({0})")]
    LowerMaximum(u32),
    #[error("Hyperscale cannot raise the number of max VUs ({0}); raise `maxVUs` in the script")]
    HigherMaximum(u32),
}

/// An object of the document, or `null`.
struct Object<'a> {
    value: &'a Value,
    /// How Go's errors name it.
    path: &'static str,
}

impl<'a> Object<'a> {
    fn get(&self, key: &str) -> &'a Value {
        let mut entries = self.value.as_object().into_iter().flatten();
        let entry = entries.rfind(|(name, _)| name.eq_ignore_ascii_case(key));
        entry.map_or(&Value::Null, |(_, value)| value)
    }

    /// Returns a member that is `null` or has the type that Go calls `expected`.
    fn field(
        &self,
        key: &str,
        has_type: fn(&Value) -> bool,
        expected: &'static str,
    ) -> Result<&'a Value, JsonError> {
        let value = self.get(key);
        if value.is_null() || has_type(value) {
            return Ok(value);
        }
        Err(self.wrong_field(key, type_name(value).to_owned(), expected))
    }

    fn optional_switch(&self, key: &str) -> Result<Option<bool>, JsonError> {
        match self.get(key) {
            Value::Null => Ok(None),
            Value::Bool(is_on) => Ok(Some(*is_on)),
            Value::Number(_) => Err(JsonError::Value { found: "float64", expected: "null.Bool" }),
            other => Err(JsonError::Value { found: type_name(other), expected: "null.Bool" }),
        }
    }

    fn optional_integer(&self, key: &str) -> Result<Option<i64>, JsonError> {
        match self.get(key) {
            Value::Null => Ok(None),
            Value::String(text) if text.is_empty() => Ok(None),
            Value::String(text) => {
                text.parse().map(Some).map_err(|_syntax| JsonError::Integer(text.clone()))
            }
            Value::Number(number) => match number.as_i64() {
                Some(integer) => Ok(Some(integer)),
                None => Err(self.wrong_field(key, format!("number {number}"), "int64")),
            },
            other => Err(JsonError::Value { found: type_name(other), expected: "null.Int" }),
        }
    }

    fn wrong_field(&self, key: &str, found: String, expected: &'static str) -> JsonError {
        JsonError::Field { found, field: format!("{}.{key}", self.path), expected }
    }
}
