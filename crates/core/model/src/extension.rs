//! Deadline extensions for slow work that is making progress.

use std::time::Duration;

use serde::{Deserialize, Serialize};

const FIRST_EXTENSION: Duration = Duration::from_secs(30);
const GRANTS_MAX: u32 = 5;

/// Preparatory work that may request a deadline extension.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SlowWork {
    /// A worker fetches the plan and its data.
    Data,
    /// The init code of VUs runs.
    Vus,
    /// A workflow that runs once, such as `setup()`, sends requests.
    Once,
}

/// The next extension after `earlier` ones: half the previous one, and none after the fifth.
#[must_use]
pub fn extension_after(earlier: u32) -> Option<Duration> {
    (earlier < GRANTS_MAX).then(|| FIRST_EXTENSION / (1 << earlier))
}

/// The sum of all extensions that one deadline can get.
#[must_use]
pub fn extensions_max() -> Duration {
    (0..).map_while(extension_after).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tmo_06_grants_halve_and_end() {
        let grants: Vec<u128> = (0..).map_while(extension_after).map(|it| it.as_millis()).collect();

        assert_eq!(grants, [30_000, 15_000, 7_500, 3_750, 1_875]);
        assert_eq!(extensions_max(), Duration::from_millis(58_125));
    }
}
