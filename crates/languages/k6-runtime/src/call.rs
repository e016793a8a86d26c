//! Calls a function of a script, and handles its result.
//!
//! [`ScriptPart`] says what the function is: `setup()`, an iteration of a scenario, `teardown()`,
//! or a `script` step of a YAML test. `setup()` runs in a workflow of its own, which publishes its
//! result as JSON for the other workflows.

use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use hyperscale_engine::{Flow, Stop, Vu};
use hyperscale_expr::{EvalError, parse_json};
use hyperscale_metrics::OwnLimit;
use hyperscale_model::Abort;
use hyperscale_net::clock;
use hyperscale_plan::{Action, LoadKind, ScriptPart};
use hyperscale_runtime_support::K6Metric;
use hyperscale_script::{Tags, Thrown, ThrownCause};

use crate::drive::{drive_script, drive_with_timeout};
use crate::host::ScriptVu;
use crate::init::{abort_for_init, load_script_late, script_position, stack_allocation_error};
use crate::op::ScriptOp;
use crate::setup_data::{CallArgument, size_problem, to_published};

/// Calls a function of a script. `state` holds the VU's script instance between calls.
///
/// # Errors
///
/// If a function that a test file calls throws, or a result cannot be read.
pub(crate) async fn call_script(
    vu: &mut Vu,
    state: &mut Option<Box<ScriptVu>>,
    op: &ScriptOp,
    rendered: Option<Arc<str>>,
) -> Result<Flow, EvalError> {
    // Apart from its requests, a script waits only for its own timers, limits, and listeners, so
    // the engine must not count the VU as blocked.
    let _declared = vu.declare_wait();
    // In `op`, `step` is the call as the plan describes it, and `source` is the script on this
    // core. `argument` is the data of `setup()`, or the input of a `script` step.
    let part = op.step.part;
    let argument = rendered.map(CallArgument::Json).or_else(|| op.constant_argument());

    // The data of `setup()` is missing if that has failed. There is then nothing to clean up.
    if part == ScriptPart::Teardown && argument.is_none() {
        return Ok(Flow::Next);
    }
    // With a fixed number of iterations, the number from the engine stays. For shared iterations,
    // the engine uses the same counter, so taking another number would skip an iteration.
    if part == ScriptPart::Iteration && vu.run.workflow().load.kind() != LoadKind::Iterations {
        // Scripts see `row` as `iterationInTest`, in which slow VUs and dropped starts must leave
        // no gaps.
        vu.position.row = vu.run.take_iteration_number().unwrap_or(vu.position.row);
    }

    // The instance is taken out of `state`, so that a VU that is interrupted cannot reuse it. An
    // instance of another script is replaced.
    let mut script = match state.take().filter(|script| Rc::ptr_eq(&script.source, &op.source)) {
        Some(script) => script,
        // This creates an instance and runs its init code, whose time counts as lag.
        None => match Box::pin(load_script_late(vu, op)).await {
            Ok(script) => script,
            // This VU would use up iterations without running them.
            Err(thrown) if part == ScriptPart::Iteration => {
                abort_for_init(&vu.run, &thrown);
                return Ok(Flow::EndVu);
            }
            Err(thrown) => return on_thrown(vu, op, &thrown),
        },
    };

    let started = clock::now();
    // `limit` records a limit of the load generator that was exceeded, such as the body size.
    // If it is still set when the iteration ends, the engine counts the iteration as limited.
    let limit_hit_before = vu.iteration.limit;
    // The script reads these numbers, for example as `__VU` and `__ITER`.
    script.host.position.set(script_position(vu, op));
    // Two builds must get the same random values, whichever of their VUs runs an iteration.
    if vu.run.plan().build().is_some() {
        script.js.seed_next_call(vu.random.next_u64());
    }
    let result = match begin_call(&mut script, op, argument.unwrap_or(CallArgument::Undefined)) {
        // Boxed, so that these rare cases do not make every call's future larger.
        Ok(()) if matches!(part, ScriptPart::Setup | ScriptPart::Teardown) => {
            Box::pin(drive_with_timeout(vu, &mut script, op)).await
        }
        Ok(()) => drive_script(vu, &mut script, op).await,
        Err(error) => Err(stack_allocation_error(&error)),
    };

    if part == ScriptPart::Iteration {
        count_iteration(&script, started);
        if let Some(milliseconds) = op.source.settings.min_iteration_duration {
            let minimum = Duration::try_from_secs_f64(milliseconds / 1e3).unwrap_or_default();
            clock::sleep_until(started + minimum).await;
        }
    }

    let result = match result {
        Ok(Some(json)) if part == ScriptPart::Setup => {
            Box::pin(refuse_oversized_data(vu, &mut script, op, json)).await.map(Some)
        }
        other => other,
    };

    let flow = match result {
        Ok(json) => {
            // An oversized response is harmless if the call succeeded without reading it.
            vu.iteration.limit = limit_hit_before;
            store_result(vu, op, json)?;
            Ok(Flow::Next)
        }
        // The script has aborted the test.
        Err(thrown) if thrown.cause == ThrownCause::Stopped && vu.run.is_stopping() => {
            Ok(Flow::EndVu)
        }
        Err(thrown) => {
            script.host.count_error(&thrown);
            on_thrown(vu, op, &thrown)
        }
    };
    *state = Some(script);
    flow
}

/// Sets up the call in the script's instance. This fails only if there is no memory for a stack.
#[inline]
fn begin_call(script: &mut ScriptVu, op: &ScriptOp, argument: CallArgument) -> io::Result<()> {
    let function = &op.step.function;
    let wants_result = op.step.result.is_some();
    let json = match argument {
        CallArgument::Undefined => None,
        CallArgument::Json(json) => Some(json),
        CallArgument::Shared(shared) => return script.js.call_with_shared(function, &shared),
    };
    match op.step.part {
        ScriptPart::Setup if op.source.bundle.has_empty_setup => script.js.call_nothing(),
        // The numbers of a YAML test must not be rounded on their way through JavaScript.
        ScriptPart::Step => script.js.call_exactly(function, json, wants_result),
        _ => script.js.call(function, json, wants_result),
    }
}

/// Fails `setup()` if its data cannot reach other VUs. Its own VU then runs `teardown()`, because
/// `setup()` may have created things that must be removed.
async fn refuse_oversized_data(
    vu: &mut Vu,
    script: &mut ScriptVu,
    op: &ScriptOp,
    json: String,
) -> Result<String, Thrown> {
    let Some(mut message) = size_problem(&json) else { return Ok(json) };

    let mut first_steps =
        vu.run.plan().workflows.iter().filter_map(|workflow| workflow.steps.first());
    let has_teardown = first_steps.any(
        |step| matches!(&step.action, Action::Script(call) if call.part == ScriptPart::Teardown),
    );
    drop(first_steps);
    if has_teardown {
        script
            .js
            .call("teardown", Some(json.into()), false)
            .map_err(|error| stack_allocation_error(&error))?;
        if let Err(thrown) = drive_with_timeout(vu, script, op).await {
            message += &format!("; teardown() failed too: {thrown}");
        }
    }
    Err(Thrown { message, stack: Vec::new(), cause: ThrownCause::Exception })
}

/// Records k6's metrics for an iteration that has just ended, with or without an exception.
#[inline]
fn count_iteration(script: &ScriptVu, started: Instant) {
    let seconds = clock::now().saturating_duration_since(started).as_secs_f64();
    if script.host.run.workflow().load.kind() == LoadKind::Iterations {
        script.source.shared.iterations.fetch_add(1, Ordering::Relaxed);
    }

    script.js.with_tags(&[], |tags| {
        let tags = Tags { group: "", ..*tags };
        script.host.count_one(K6Metric::Iterations, 1.0, &tags);
        script.host.count_one(K6Metric::IterationDuration, seconds, &tags);
    });
}

/// Stores the function's result in the step's variable, if it has one. A client that displays the
/// run also gets the result of `setup()`.
#[inline]
fn store_result(vu: &mut Vu, op: &ScriptOp, json: Option<String>) -> Result<(), EvalError> {
    let Some(variable) = op.step.result else { return Ok(()) };
    let value = if op.step.part == ScriptPart::Setup {
        let json = json.or_else(|| op.source.bundle.given_setup_data.clone());
        if let Some((transcript, json)) = vu.run.transcript().zip(json.as_ref())
            && !vu.run.work.is_old_build()
        {
            transcript.setup_data(json.clone());
        }
        to_published(json)?
    } else {
        parse_json(json.as_deref().unwrap_or("null"))
            .map_err(|error| EvalError(error.to_string()))?
    };
    vu.set(variable, value);
    Ok(())
}

/// Handles an exception. A scenario goes on with its next iteration, a `script` step fails, and
/// `setup()` or `teardown()` aborts the test.
fn on_thrown(vu: &mut Vu, op: &ScriptOp, thrown: &Thrown) -> Result<Flow, EvalError> {
    match thrown.cause {
        ThrownCause::ComputeTime => vu.iteration.limit = Some(OwnLimit::ComputeTime),
        ThrownCause::Memory => vu.iteration.limit = Some(OwnLimit::ScriptMemory),
        ThrownCause::Exception | ThrownCause::Stopped | ThrownCause::TimedOut => {}
    }

    let abort = match (op.step.part, thrown.cause) {
        (ScriptPart::Iteration, _) => return Ok(Flow::Next),
        (ScriptPart::Step, _) => return Err(EvalError(thrown.to_string())),
        (ScriptPart::Setup, ThrownCause::TimedOut) => Abort::SetupTimedOut,
        (ScriptPart::Setup, _) => Abort::SetupFailed,
        (ScriptPart::Teardown, ThrownCause::TimedOut) => Abort::TeardownTimedOut,
        (ScriptPart::Teardown, _) => Abort::TeardownFailed,
    };
    vu.run.abort(abort, format!("{}() failed: {thrown}", op.step.function), Stop::Graceful);
    Ok(Flow::EndVu)
}
