//! Typed access to the fields of a scenario or a stage.

use std::time::Duration;

use serde_json::Value;

use super::error::ScenarioError;
use crate::duration::parse_duration_option;
use crate::table::Values;

/// The fields of an object. `null` counts as absent. Numbers can be given as strings, because
/// values from `__ENV` are strings.
#[derive(Clone, Copy)]
pub(super) struct Fields<'a> {
    values: &'a Values,
}

impl<'a> Fields<'a> {
    pub(super) const fn new(values: &'a Values) -> Self {
        Self { values }
    }

    pub(super) fn get(self, key: &str) -> Option<&'a Value> {
        self.values.get(key).filter(|value| !value.is_null())
    }

    pub(super) fn text(self, key: &str) -> Option<&'a str> {
        self.get(key)?.as_str()
    }

    pub(super) fn duration(self, key: &'static str) -> Result<Option<Duration>, ScenarioError> {
        let Some(value) = self.get(key) else { return Ok(None) };
        Ok(Some(parse_duration_option(key, value)?))
    }

    pub(super) fn number(self, key: &'static str) -> Result<Option<f64>, ScenarioError> {
        let Some(value) = self.get(key) else { return Ok(None) };
        let number = value.as_f64().or_else(|| value.as_str()?.trim().parse().ok());
        number.map(Some).ok_or_else(|| ScenarioError::NotANumber { key, value: value.clone() })
    }

    pub(super) fn integer(self, key: &'static str) -> Result<Option<u64>, ScenarioError> {
        let Some(value) = self.get(key) else { return Ok(None) };
        let integer = parse_integer(value);
        integer.map(Some).ok_or_else(|| ScenarioError::NotAnInteger { key, value: value.clone() })
    }

    pub(super) fn vus(self, key: &'static str) -> Result<Option<u32>, ScenarioError> {
        let Some(vus) = self.integer(key)? else { return Ok(None) };
        u32::try_from(vus).map(Some).map_err(|_overflow| ScenarioError::TooLarge { key })
    }
}

/// Accepts `5`, `5.0` and `"5"`.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "just checked")]
fn parse_integer(value: &Value) -> Option<u64> {
    if let Some(integer) = value.as_u64() {
        return Some(integer);
    }
    match value.as_f64() {
        Some(number) if number >= 0.0 && number.fract() == 0.0 => Some(number as u64),
        _ => value.as_str()?.trim().parse().ok(),
    }
}
