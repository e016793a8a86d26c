//! The points of a time series in checkpoints: a list with the start, the length, and the data of each.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::Slot;

pub(super) fn serialize<P: Serialize, S: Serializer>(
    points: &BTreeMap<Duration, Slot<P>>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(points.iter().map(|(start, slot)| (start, slot.length, &*slot.data)))
}

pub(super) fn deserialize<'de, P: Deserialize<'de>, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<BTreeMap<Duration, Slot<P>>, D::Error> {
    let points = Vec::<(Duration, Duration, P)>::deserialize(deserializer)?;
    Ok(points.into_iter().map(|(start, length, data)| (start, Slot::new(length, data))).collect())
}
