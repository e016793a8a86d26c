//! Has the record of a job judged: at its end, or so far, for a client that may lose the gate.

use std::sync::Arc;

use hyperscale_analysis::judge;
use hyperscale_api::RequestErrorKind;
use hyperscale_model::{JobId, Time};
use hyperscale_plan::Secrets;
use hyperscale_record::RunRecord;
use hyperscale_results::JobResult;

use crate::Gate;
use crate::reply::{Reply, RequestId};

impl Gate {
    /// Responds with the result that a running job would have if this gate were lost now.
    pub(crate) fn interim_result(&mut self, now: Time, id: RequestId, job: JobId) {
        let Some((owned, state)) = self.owned_jobs.get_mut(&job).zip(self.state.jobs.get(&job))
        else {
            let message = "the job has not finished yet, and another gate has its metrics";
            return self.reply_error(id, RequestErrorKind::NotEnded, message);
        };

        let bytes = owned.statistics.estimated_bytes();
        let length = owned.statistics.series().newest();
        let mut record =
            owned.record_with_names(state, length, self.datacenters.names()).into_owned();
        let secrets = owned.secrets.clone();

        let build = move || judge_privately(&mut record, &secrets);
        self.compute(now, bytes, build, move |gate, _, result| {
            gate.reply(id, Reply::Results(Arc::new(result)));
        });
    }
}

/// Judges a record, and leaves no private value in it or in the result.
pub(super) fn judge_privately(record: &mut RunRecord<'static>, secrets: &Secrets) -> JobResult {
    record.statistics.to_mut().finish_series();

    // Masking can cost a plan its steps, which the verdict needs. So only the settings that a result
    // quotes are masked beforehand.
    let masked = record.plan.without_credentials(secrets);
    let run = &mut Arc::make_mut(&mut record.plan).run;
    run.build.clone_from(&masked.run.build);
    run.observe.trace_link.clone_from(&masked.run.observe.trace_link);
    let mut result = judge(record);

    record.remove_private_values(masked);
    result.plan = record.plan_as_run();
    result
}
