//! The scope of expressions: a VU's variables, its data rows, and the response being checked.

use std::cell::OnceCell;
use std::sync::Arc;

use hyperscale_engine::{Position, Run};
use hyperscale_expr::{EvalError, ResponseFields, Scope};
use hyperscale_metrics::{MetricKind, SCRIPT_WARNINGS, SeriesKey, Tags, Unit};
use hyperscale_model::SplitMix;
use hyperscale_net::clock;
use hyperscale_plan::expr::{Value, Var};
use hyperscale_plan::{DataIndex, DataSource, Pick};
use hyperscale_protocol_http::{Sessions, stamp};

use crate::rows::SourceRows;
use crate::steps::CompiledWorkflow;

/// Keeps the seeds of data sources apart from the engine's other kinds of seeds.
const DATA_SEED_OFFSET: u64 = 1_000;
/// The sender of a stamp has the VU's number in this many low bits, and the workflow above them.
const STAMP_VU_BITS: u32 = 40;

/// Borrows a VU's state for one evaluation.
pub(crate) struct VuScope<'a> {
    pub(crate) run: &'a Run,
    pub(crate) program: &'a CompiledWorkflow,
    pub(crate) position: Position,
    pub(crate) locals: &'a [Option<Value>],
    pub(crate) random: &'a mut SplitMix,
    pub(crate) sessions: &'a Sessions,
    pub(crate) response: Option<&'a dyn ResponseFields>,
    /// Read once, so that a time and its signature agree.
    pub(crate) now: &'a OnceCell<u64>,
}

impl Scope for VuScope<'_> {
    fn variable(&self, var: &Var) -> Result<Value, EvalError> {
        let missing = |message: String| Err(EvalError(message));
        let number = |number: u64| Ok(Value::Int(i64::try_from(number).unwrap_or(i64::MAX)));
        // `work` is this worker's assignment: the plan, the secrets, and the published values.
        let work = &self.run.work;

        match var {
            Var::Secret(index) => {
                let name = work.plan.secrets.get(usize::from(*index));
                match name.and_then(|name| work.secrets.0.get(name)) {
                    Some(secret) => Ok(Value::text(secret)),
                    None => missing("the secret has no value on this worker".to_owned()),
                }
            }

            // `position.vu` counts from 0 within the whole load, but users count VUs from 1.
            Var::VuId => number(self.position.vu + 1),
            Var::VuIteration => number(self.position.iteration),
            Var::RunId => Ok(Value::text(&work.attempt.shard.job.to_string())),
            Var::Datacenter => Ok(Value::text(work.datacenter.as_str())),
            Var::Now => number(*self.now.get_or_init(clock::wall_millis)),
            // This is the time since the workflow's load began, without the time for which the job
            // was paused. `pause: { until: 10s }` computes its length from this value.
            Var::WorkflowTime => number(
                u64::try_from(self.run.clock.workflow_time().as_millis()).unwrap_or(u64::MAX),
            ),

            Var::Row(index) => self.own_rows(*index),
            // A local is a variable of the VU, which a step such as `set` or a capture assigns.
            Var::Local(local) => match self.locals.get(local.get()) {
                None | Some(None) => {
                    let names = &self.run.workflow().locals;
                    let name = names.get(local.get()).map_or("?", String::as_str);
                    missing(format!("`{name}` has no value yet"))
                }
                Some(Some(value)) => Ok(value.clone()),
            },
            // A workflow that ran earlier, such as the setup, has published this value.
            Var::Published(workflow, name) => match work.context.get(*workflow, name) {
                Some(value) => Ok(value.clone()),
                None => missing(format!("`{name}` was not published")),
            },

            // Where there is a response, expressions read these from `Self::response`.
            Var::Status | Var::Latency | Var::FirstByte | Var::Size | Var::Body | Var::Url => {
                missing("there is no response here".to_owned())
            }
        }
    }

    fn response(&self) -> Option<&dyn ResponseFields> {
        self.response
    }

    fn cookie(&self, name: &str) -> Result<Option<String>, EvalError> {
        Ok(self.sessions.cookie(name))
    }

    fn stamp(&self) -> Result<String, EvalError> {
        let sender = u64::from(self.run.work.workflow().0) << STAMP_VU_BITS | self.position.vu;
        Ok(stamp(sender, &self.run.protocols.late().deliveries))
    }

    fn sequence(&self, name: &str) -> Result<u64, EvalError> {
        let next = self.program.sequences.next(name, &self.position);
        next.ok_or_else(|| EvalError(format!("the sequence `{name}` has no numbers")))
    }

    /// Returns a row, wrapping around at the end of the data, or the number of rows for `None`.
    fn row(&self, index: DataIndex, at: Option<u64>) -> Result<Value, EvalError> {
        let (source, rows) = self.source(index)?;
        let count = rows.len() as u64;
        let Some(at) = at else { return Ok(Value::Int(count.cast_signed())) };
        let at = usize::try_from(at % count).unwrap_or(0);
        rows.get(index, source, at, &self.program.last_rows)
            .map_err(|error| EvalError(error.to_string()))
    }

    fn warn(&self, warning: &'static str) {
        if !self.program.warnings.borrow_mut().insert(warning) {
            return;
        }
        let mut tags = Tags::default();
        tags.set("error", warning);
        let key = SeriesKey { metric: SCRIPT_WARNINGS.to_owned(), tags, unit: Unit::NONE };
        let series = self.run.recorder.borrow_mut().series(key, MetricKind::Counter);
        self.run.record_now(series, 1.0);
    }

    fn random(&mut self) -> &mut SplitMix {
        self.random
    }
}

impl VuScope<'_> {
    /// A source with at least one row.
    fn source(&self, index: DataIndex) -> Result<(&DataSource, &SourceRows), EvalError> {
        let (Some(source), Some(rows)) =
            (self.run.plan().data.get(index.get()), self.program.rows.of(index))
        else {
            return Err(EvalError("unknown data source".to_owned()));
        };
        match rows.len() {
            0 => Err(EvalError(format!("data `{}` has no rows", source.name))),
            _ => Ok((source, rows)),
        }
    }

    /// Returns the row of the iteration or the VU, or its list of rows if the source has batches.
    fn own_rows(&self, index: DataIndex) -> Result<Value, EvalError> {
        let batch = self.run.plan().data.get(index.get()).and_then(|source| source.batch);
        let Some(size) = batch.map(u64::from) else { return self.own_row(index, 1, 0) };

        let rows = (0..size).map(|offset| self.own_row(index, size, offset));
        Ok(Value::List(Arc::new(rows.collect::<Result<_, _>>()?)))
    }

    /// Returns the row at `offset` among the `batch_size` rows of the iteration or the VU.
    ///
    /// Random choices are derived from the test's seed and the number of the iteration or the VU.
    /// So every expression in an iteration gets the same row, without any stored state.
    fn own_row(&self, index: DataIndex, batch_size: u64, offset: u64) -> Result<Value, EvalError> {
        let (source, rows) = self.source(index)?;
        let count = rows.len() as u64;
        // Iteration or VU number `n` gets the `n`th batch in an endless series of picks.
        let pick_number = |owner: u64| owner.wrapping_mul(batch_size).wrapping_add(offset);

        // A VU has its own row with `per: vu`. If its setup reads the source, it also has one
        // during its setup and teardown. Otherwise, the teardown sees the last iteration's row.
        let belongs_to_vu = self.program.vu_rows.is_own(index, self.position.is_in_iteration);
        let row = if belongs_to_vu {
            let in_order = pick_number(self.vu_row_number(index, source)?) % count;
            match source.pick {
                Pick::Sequential | Pick::Unique => in_order,
                Pick::Random | Pick::Shuffle => self.shuffle_for_vus(index, in_order, count),
            }
        } else {
            // `position.row` is the number of the iteration within the whole load.
            let pick = pick_number(self.position.row);
            let seed_kind = DATA_SEED_OFFSET + u64::from(index.0);
            let random = |number| SplitMix::new(self.run.seed_of(number, seed_kind));
            match source.pick {
                // The compiler refuses `batch` with unique rows, so `offset` is 0 here.
                Pick::Unique => self.unique_row_number(index, source)?,
                Pick::Sequential => pick % count,
                Pick::Random => random(pick).below(count),
                // Each pass through the rows has its own order.
                Pick::Shuffle => shuffled(pick % count, count, &mut random(pick / count)),
            }
        };
        self.row(index, Some(row))
    }

    #[inline]
    fn vu_row_number(&self, index: DataIndex, source: &DataSource) -> Result<u64, EvalError> {
        self.program.vu_rows.row_number(index, self.position.vu).ok_or_else(|| {
            let vu = self.position.vu + 1;
            EvalError(format!("data `{}` has no unique row for VU {vu}", source.name))
        })
    }

    /// Shuffles the rows of VUs. All workflows need the same order, or their VUs could get the same
    /// row, so the seed does not depend on the workflow.
    #[inline]
    fn shuffle_for_vus(&self, index: DataIndex, row: u64, count: u64) -> u64 {
        let job_seed = self.run.plan().run.seed_of(self.run.work.attempt.shard.job);
        let seed = SplitMix::new(job_seed ^ u64::from(index.0)).next_u64();
        shuffled(row, count, &mut SplitMix::new(seed))
    }

    /// The unique row that the engine has drawn for this iteration.
    #[inline]
    fn unique_row_number(&self, index: DataIndex, source: &DataSource) -> Result<u64, EvalError> {
        // There is no draw in the teardown of a VU that has run no iteration.
        let draw = self.position.draw.ok_or_else(|| {
            EvalError(format!("rows of `{}` are available only in iterations", source.name))
        })?;
        let row = self.run.rows.row(index, draw);
        row.ok_or_else(|| EvalError(format!("data `{}` has no rows left", source.name)))
    }
}

/// Maps `index` through a permutation of `count` numbers that `random` determines: a Feistel
/// network over the next power of four, with cycle walking (Black and Rogaway 2002).
fn shuffled(index: u64, count: u64, random: &mut SplitMix) -> u64 {
    let half_bits = (64 - (count - 1).leading_zeros()).div_ceil(2).max(1);
    let mask = (1u64 << half_bits) - 1;
    let keys: [u64; 4] = std::array::from_fn(|_| random.next_u64());

    let mut at = index;
    loop {
        let mut left = at >> half_bits;
        let mut right = at & mask;
        for key in keys {
            let mixed = SplitMix::new(right ^ key).next_u64() & mask;
            (left, right) = (right, left ^ mixed);
        }
        at = left << half_bits | right;
        if at < count {
            return at;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shuffle_takes_each_row_once() {
        for count in [1, 2, 3, 10, 255, 256, 257, 1_000] {
            let mut rows: Vec<u64> =
                (0..count).map(|index| shuffled(index, count, &mut SplitMix::new(7))).collect();
            let in_order = rows.is_sorted();
            rows.sort_unstable();
            assert!(rows.into_iter().eq(0..count), "of {count}");
            assert!(!in_order || count < 4, "{count} rows stay in their order");
        }
    }
}
