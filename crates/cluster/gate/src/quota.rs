//! Limits for the jobs of a client. They apply to each client separately.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use hyperscale_model::{ClientId, Time};
use hyperscale_plan::Plan;

/// Time for which submitted data counts. Nodes keep it that long, regardless of its job.
const DATA_COUNTS_FOR: Duration = Duration::from_secs(600);

/// Iterations keep sending during `graceful_stop`, so any time beyond this counts as load.
const FREE_GRACEFUL_STOP: Duration = Duration::from_secs(30);

/// Limits for each client's jobs.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Quota {
    /// VUs of a job, all workflows together.
    pub vus: Option<u64>,
    /// Iterations started per second by a job under an arrival rate.
    pub rate: Option<f64>,
    /// Length of a job's load.
    pub duration: Option<Duration>,
    /// Jobs that have not ended.
    pub jobs: Option<usize>,
    /// Bytes of plans and data submitted within 10 minutes.
    pub data: u64,
}

impl Quota {
    /// The defaults: as many VUs and jobs as the datacenters can run, and 2 GiB of data.
    pub const DEFAULT: Self =
        Self { vus: None, rate: None, duration: None, jobs: None, data: 2 << 30 };

    /// The part of a plan's graceful stops that counts toward the limit on its duration.
    #[must_use]
    pub fn counted_stop_time(plan: &Plan) -> Duration {
        plan.workflows
            .iter()
            .map(|workflow| workflow.graceful_stop.saturating_sub(FREE_GRACEFUL_STOP))
            .fold(Duration::ZERO, Duration::saturating_add)
    }

    /// Checks the VUs of all workflows of a job together.
    pub(crate) fn check_vus(&self, vus: f64) -> Result<(), QuotaError> {
        #[expect(clippy::cast_precision_loss, reason = "limits of VUs are small")]
        if let Some(max) = self.vus.filter(|max| vus > *max as f64) {
            return Err(QuotaError::Vus { vus, max });
        }
        Ok(())
    }

    /// Checks a plan; `share` gives the scale factor of each workflow's load.
    pub(crate) fn check(
        &self,
        plan: &Plan,
        share: impl Fn(usize) -> f64,
    ) -> Result<(), QuotaError> {
        let share = |index| share(index) * f64::from(plan.build_count());
        let loads = || plan.workflows.iter().map(|workflow| &workflow.load).enumerate();
        let vus: f64 =
            loads().map(|(index, load)| f64::from(load.vus_max()) * share(index).max(0.0)).sum();
        let rate: f64 =
            loads().map(|(index, load)| load.peak_rate().unwrap_or(0.0) * share(index)).sum();
        let duration = plan.planned_duration().saturating_add(Self::counted_stop_time(plan));

        self.check_vus(vus)?;
        if let Some(max) = self.rate.filter(|max| rate > *max) {
            return Err(QuotaError::Rate { rate, max });
        }
        if let Some(max) = self.duration.filter(|max| duration > *max) {
            if plan.is_ended_by_director() {
                return Err(QuotaError::NoEnd { max });
            }
            return Err(QuotaError::Duration { duration, max });
        }
        Ok(())
    }
}

/// Bytes that each client has submitted within [`DATA_COUNTS_FOR`].
#[derive(Debug, Default)]
pub(crate) struct RecentSubmissions {
    by: BTreeMap<ClientId, VecDeque<(Time, u64)>>,
}

impl RecentSubmissions {
    /// Counts a client's bytes, unless they would be more than `max`.
    pub(crate) fn admit(
        &mut self,
        now: Time,
        client: &ClientId,
        bytes: u64,
        max: u64,
    ) -> Result<(), QuotaError> {
        for sent in self.by.values_mut() {
            while sent.front().is_some_and(|(at, _)| now >= *at + DATA_COUNTS_FOR) {
                sent.pop_front();
            }
        }
        self.by.retain(|_, sent| !sent.is_empty());

        let submitted: u64 =
            self.by.get(client).into_iter().flatten().map(|(_, bytes)| bytes).sum();
        if submitted.saturating_add(bytes) > max {
            return Err(QuotaError::RecentData {
                submitted_mib: submitted >> 20,
                max_mib: max >> 20,
            });
        }
        self.by.entry(client.clone()).or_default().push_back((now, bytes));
        Ok(())
    }
}

/// A job exceeds a limit of the [`Quota`].
#[derive(Debug, PartialEq, thiserror::Error)]
pub(crate) enum QuotaError {
    #[error(
        "the job has {vus:.0} VUs, but this gate allows {max} (--max-vus); an arrival rate \
         counts with its `max_vus`"
    )]
    Vus { vus: f64, max: u64 },
    #[error(
        "the job starts up to {rate} iterations per second, but this gate allows {max} \
         (--max-rate)"
    )]
    Rate { rate: f64, max: f64 },
    #[error("the job runs for {duration:?}, but this gate allows {max:?} (--max-duration)")]
    Duration { duration: Duration, max: Duration },
    #[error("the job has no end, but this gate allows {max:?} (--max-duration); set a duration")]
    NoEnd { max: Duration },
    #[error(
        "this client submitted {submitted_mib} MiB of data within 10 minutes, but this gate \
         allows {max_mib} MiB (--max-data); try again later"
    )]
    RecentData { submitted_mib: u64, max_mib: u64 },
}

#[cfg(test)]
mod tests {
    use hyperscale_plan::{Load, Stage};

    use super::*;
    use crate::tests::{plan, workflow};

    const MINUTE: Duration = Duration::from_secs(60);

    fn ramp(to: f64) -> Plan {
        let mut workflow = workflow("a");
        workflow.load = Load::RampingArrivalRate {
            start_rate: 0.0,
            stages: vec![Stage { to, over: MINUTE }, Stage { to: 0.0, over: MINUTE }],
            max_vus: 30,
            distribution: hyperscale_plan::Distribution::Even,
        };
        plan(vec![workflow])
    }

    #[test]
    fn a_job_beyond_a_limit_is_refused_with_the_setting() {
        let free = Quota::DEFAULT;
        let cases = [
            (Quota { vus: Some(29), ..free }, "--max-vus"),
            (Quota { rate: Some(99.0), ..free }, "--max-rate"),
            (Quota { duration: Some(MINUTE), ..free }, "--max-duration"),
        ];
        for (quota, setting) in cases {
            let refused = quota.check(&ramp(100.0), |_| 1.0).unwrap_err().to_string();
            assert!(refused.contains(setting), "{refused}");
        }
        let exact = Quota { vus: Some(30), rate: Some(100.0), duration: Some(MINUTE * 2), ..free };
        assert_eq!(exact.check(&ramp(100.0), |_| 1.0), Ok(()));
        assert!(exact.check(&ramp(100.0), |_| 1.5).is_err(), "nor can it be scaled beyond");
    }

    #[test]
    fn data_counts_against_its_client_for_ten_minutes() {
        let mut submitted = RecentSubmissions::default();
        let [ann, bob] = ["ann", "bob"].map(ClientId::from);
        let start = Time::from_secs(1);

        assert_eq!(submitted.admit(start, &ann, 60, 100), Ok(()));
        assert!(submitted.admit(start, &ann, 60, 100).is_err());
        assert_eq!(submitted.admit(start, &bob, 60, 100), Ok(()), "others are not concerned");
        assert_eq!(submitted.admit(start + DATA_COUNTS_FOR, &ann, 60, 100), Ok(()));
    }
}
