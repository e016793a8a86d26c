//! Plans that clients of earlier releases submit.

use hyperscale_plan::Plan;
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

/// A plan that was read in any format up to the current one.
#[derive(Debug)]
pub struct MigratedPlan(pub Plan);

impl<'de> Deserialize<'de> for MigratedPlan {
    fn deserialize<D: Deserializer<'de>>(json: D) -> Result<Self, D::Error> {
        let json: Box<RawValue> = Deserialize::deserialize(json)?;
        hyperscale_migrate::plan(json.get()).map(Self).map_err(serde::de::Error::custom)
    }
}
