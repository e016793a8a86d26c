//! A time series in checkpoints.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize, Serializer};

use super::{Period, Slot, TimeSeries};

/// The shortest points of each tier in a checkpoint of 0.3.0 and earlier.
const OLD_RESOLUTIONS: [Duration; 4] =
    [Duration::ZERO, Duration::from_secs(1), Duration::from_secs(10), Duration::from_secs(60)];

/// The fields that any release has written.
#[derive(Deserialize)]
pub(super) struct StoredSeries<P> {
    window: Duration,
    newest: Duration,
    /// Start, length, and data.
    #[serde(default = "Vec::new")]
    points: Vec<(Duration, Duration, P)>,
    /// Releases up to 0.3.0 numbered the points of each tier.
    #[serde(default = "Vec::new")]
    tiers: Vec<BTreeMap<u32, P>>,
    #[serde(default = "Vec::new")]
    periods: Vec<(Period, P)>,
}

impl<P> From<StoredSeries<P>> for TimeSeries<P> {
    fn from(stored: StoredSeries<P>) -> Self {
        let StoredSeries { window, newest, mut points, tiers, periods } = stored;
        for (tier, resolution) in tiers.into_iter().zip(OLD_RESOLUTIONS) {
            let length = resolution.max(window);
            let dated = tier
                .into_iter()
                .map(|(number, data)| (length.saturating_mul(number), length, data));
            points.extend(dated);
        }

        let slots =
            points.into_iter().map(|(start, length, data)| (start, Slot::new(length, data)));
        Self { window, points: slots.collect(), newest, periods, counted_vus: BTreeMap::new() }
    }
}

pub(super) fn as_list<P: Serialize, S: Serializer>(
    points: &BTreeMap<Duration, Slot<P>>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(points.iter().map(|(start, slot)| (start, slot.length, &*slot.data)))
}
