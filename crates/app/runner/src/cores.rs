//! How many cores of this machine send load.

use hyperscale_system::CpuQuota;

/// The number of load cores: as requested, or all of this machine, limited by the CPU quota.
pub fn of(asked: Option<u32>) -> u32 {
    let all = || std::thread::available_parallelism().map_or(1, usize::from);
    let wanted = asked.unwrap_or_else(|| u32::try_from(all()).unwrap_or(1)).max(1);
    let (cores, warning) = within_quota(wanted, CpuQuota::of_this_process().cores());
    if let Some(warning) = warning {
        tracing::warn!("{warning}");
    }
    cores
}

/// Returns the number of cores that the CPU quota covers, with a warning if it is too small. The
/// kernel pauses threads beyond the quota in the middle of requests, which then look slow.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "whole cores")]
fn within_quota(wanted: u32, quota: Option<f64>) -> (u32, Option<String>) {
    let Some(quota) = quota.filter(|quota| *quota < f64::from(wanted)) else {
        return (wanted, None);
    };
    let cores = (quota as u32).max(1);
    let mut warning = format!("the CPU quota is {}", (quota * 1e3).round() / 1e3);
    if cores < wanted {
        warning.push_str(&format!(", so load runs on {cores} of {wanted} cores"));
    }
    if quota < 1.0 {
        warning.push_str("; less than 1 CPU can add up to a scheduler period to each latency");
    }
    (cores, Some(warning))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_cores_that_the_quota_covers_send_load() {
        assert_eq!(within_quota(8, None), (8, None));
        assert_eq!(within_quota(2, Some(2.0)), (2, None));
        let warning = "the CPU quota is 2.5, so load runs on 2 of 8 cores".to_owned();
        assert_eq!(within_quota(8, Some(2.5)), (2, Some(warning)));
        let (cores, warning) = within_quota(1, Some(0.1));
        assert!(cores == 1 && warning.unwrap().contains("0.1; less than 1 CPU"));
    }
}
