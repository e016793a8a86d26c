//! Calls the functions of a script, and performs the I/O that they request over the VU's
//! connections.

use std::cell::Cell;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use hyperscale_engine::{Flow, Run, Stop, Vu};
use hyperscale_expr::{EvalError, parse_json};
use hyperscale_metrics::OwnLimit;
use hyperscale_model::{Abort, extension_after};
use hyperscale_net::clock;
use hyperscale_plan::{LoadKind, ScriptPart};
use hyperscale_protocol::pin_in_place;
use hyperscale_runtime_support::K6Metric;
use hyperscale_script::{Ask, Host, Next, Place, Reply, Tags, Thrown, ThrownCause};
use tokio::task::coop::consume_budget;
use tokio::task::yield_now;

use crate::cookies::use_cookies;
use crate::host::{ScriptVu, VuHost};
use crate::http::{Origin, TagSource, send_requests};
use crate::op::{ScriptOp, record_vus_max};
use crate::operations::{Open, Operations, poll_alongside, wait_for_event};
use crate::protocol_call::call_protocol;

/// A `setup()` makes progress if one of its requests has ended within this time.
const SETUP_SILENCE: Duration = Duration::from_secs(10);

/// The value that is published if `setup()` returns `null`. If it returns nothing, `null` is
/// published.
const SETUP_NULL: &str = r#"{"hyperscale:setup":null}"#;

/// Calls a function of a script. `state` holds the VU's script instance between calls.
///
/// # Errors
///
/// If a function that a test file calls throws, or a result cannot be read.
pub(crate) async fn call_script(
    vu: &mut Vu,
    state: &mut Option<Box<ScriptVu>>,
    op: &ScriptOp,
    argument: Option<Arc<str>>,
) -> Result<Flow, EvalError> {
    let run = Rc::clone(&vu.run);
    // Apart from its requests, a script waits only for its own timers, limits, and listeners.
    let _declared = vu.declare_wait();
    if argument.is_none() && op.step.part == ScriptPart::Teardown && op.step.argument.is_some() {
        return Ok(Flow::Next); // `setup()` failed, so there is nothing to clean up.
    }
    let argument = match argument.as_deref() {
        _ if op.step.part == ScriptPart::Step => argument,
        Some("null") => None,
        Some(SETUP_NULL) => Some("null".into()),
        _ => argument,
    };
    if op.step.part == ScriptPart::Iteration && run.workflow().load.kind() != LoadKind::Iterations {
        // Slow VUs and dropped starts must leave no gaps in `iterationInTest`.
        vu.position.row = run.take_iteration_number().unwrap_or(vu.position.row);
    }
    // The instance is taken out of `state`, so that a VU that is cut mid-call cannot reuse it.
    let mut script = match state.take().filter(|known| Rc::ptr_eq(&known.source, &op.source)) {
        Some(script) => script,
        None => match Box::pin(load_script_late(vu, op)).await {
            Ok(script) => script,
            // This VU would use up iterations without running them.
            Err(thrown) if op.step.part == ScriptPart::Iteration => {
                abort_for_init(&run, &thrown);
                return Ok(Flow::EndVu);
            }
            Err(thrown) => return on_thrown(vu, op, &thrown),
        },
    };
    let (begun, limit) = (clock::now(), vu.iteration.limit);
    script.host.place.set(place_of(vu, &run, op));
    let wants_result = op.step.result.is_some();
    let called = match op.step.part {
        ScriptPart::Setup if op.source.bundle.has_empty_setup => script.vu.call_nothing(),
        ScriptPart::Step => script.vu.call_exactly(&op.step.function, argument, wants_result),
        _ => script.vu.call(&op.step.function, argument, wants_result),
    };
    let result = match called {
        Ok(()) => match op.step.part {
            // Boxed, so that these rare cases do not make every call's future larger.
            ScriptPart::Setup | ScriptPart::Teardown => {
                Box::pin(drive_with_timeout(vu, &mut script, op)).await
            }
            ScriptPart::Iteration | ScriptPart::Step => drive_script(vu, &mut script, op).await,
        },
        Err(error) => Err(no_stack(&error)),
    };
    if op.step.part == ScriptPart::Iteration {
        let took = clock::now().saturating_duration_since(begun).as_secs_f64();
        if run.workflow().load.kind() == LoadKind::Iterations {
            op.source.shared.iterations.fetch_add(1, Ordering::Relaxed);
        }
        script.vu.with_tags(&[], |tags| {
            let tags = Tags { group: "", ..*tags };
            script.host.count_one(K6Metric::Iterations, 1.0, &tags);
            script.host.count_one(K6Metric::IterationDuration, took, &tags);
        });
        if let Some(least) = op.source.settings.min_iteration_duration {
            let least = Duration::try_from_secs_f64(least / 1e3).unwrap_or_default();
            clock::sleep_until(begun + least).await;
        }
    }
    let flow = match result {
        Ok(result) => {
            // An oversized response is harmless if the call succeeded without reading it.
            vu.iteration.limit = limit;
            if op.step.part == ScriptPart::Setup
                && let (Some(transcript), Some(json)) = (run.transcript(), &result)
            {
                transcript.setup_data(json.clone());
            }
            if let Some(local) = op.step.result {
                let json = match result.as_deref() {
                    Some("null") if op.step.part == ScriptPart::Setup => SETUP_NULL,
                    json => json.unwrap_or("null"),
                };
                vu.set(local, parse_json(json).map_err(|e| EvalError(e.to_string()))?);
            }
            Ok(Flow::Next)
        }
        Err(thrown) if thrown.cause == ThrownCause::Stopped && run.is_stopping() => {
            Ok(Flow::EndVu) // The script has aborted the test.
        }
        Err(thrown) => {
            script.host.count_error(&thrown);
            on_thrown(vu, op, &thrown)
        }
    };
    *state = Some(script);
    flow
}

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

/// Runs the VU's init code before the load starts. If that fails, a scenario ends its job; any
/// other call runs the code again, and reports the failure as its own.
pub(crate) async fn prepare_script(vu: &mut Vu, op: &ScriptOp) -> Option<Box<ScriptVu>> {
    let loaded = load_script(vu, op).await;
    if let (Err(thrown), ScriptPart::Iteration) = (&loaded, op.step.part) {
        abort_for_init(&vu.run, thrown);
    }
    loaded.ok()
}

/// Runs the init code of a VU that was not prepared. That time is lag, not latency.
async fn load_script_late(vu: &mut Vu, op: &ScriptOp) -> Result<Box<ScriptVu>, Thrown> {
    let began = clock::now();
    let loaded = load_script(vu, op).await;
    vu.count_init(clock::now().saturating_duration_since(began));
    loaded
}

/// The VU and iteration numbers that the script sees. `setup()` and `teardown()` belong to no VU.
fn place_of(vu: &Vu, run: &Run, op: &ScriptOp) -> Place {
    let numbers = op.numbers(run);
    if matches!(op.step.part, ScriptPart::Setup | ScriptPart::Teardown) {
        return Place::default();
    }
    Place {
        vu: numbers.of(vu.position.vu),
        iteration: vu.position.iteration,
        iteration_in_test: vu.position.row,
    }
}

async fn load_script(vu: &mut Vu, op: &ScriptOp) -> Result<Box<ScriptVu>, Thrown> {
    let run = Rc::clone(&vu.run);
    let own = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
    let host = Rc::new(VuHost {
        place: Cell::new(place_of(vu, &run, op)),
        source: Rc::clone(&op.source),
        tags: op.step.tags.iter().map(own).collect(),
        met: Cell::default(),
        run,
    });
    if op.step.part == ScriptPart::Iteration && op.numbers(&vu.run).is_added(vu.position.vu) {
        record_vus_max(&vu.run, &op.source, host.place.get().vu);
    }
    let failed =
        |message: String| Thrown { message, stack: Vec::new(), cause: ThrownCause::Exception };
    if let Some(why) = &op.source.bundle.init_failure {
        return Err(failed(why.clone()));
    }
    let program = op.source.program(vu.position.vu).map_err(failed)?;
    let as_host: Rc<dyn Host> = Rc::<VuHost>::clone(&host);
    let js = program.vu(as_host).map_err(|error| failed(error.to_string()))?;
    let mut script = Box::new(ScriptVu { vu: js, host, source: Rc::clone(&op.source) });
    let environment = Rc::clone(&op.source.environment);
    script.vu.load(environment).map_err(|error| no_stack(&error))?;
    match drive_script(vu, &mut script, op).await {
        Ok(_) => Ok(script),
        Err(thrown) => {
            script.host.count_error(&thrown);
            Err(thrown)
        }
    }
}

async fn drive_with_timeout(
    vu: &mut Vu,
    script: &mut ScriptVu,
    op: &ScriptOp,
) -> Result<Option<String>, Thrown> {
    let settings = &op.source.settings;
    let limit = match op.step.part {
        ScriptPart::Setup => settings.setup_timeout,
        _ => settings.teardown_timeout,
    };
    let limit = limit.and_then(|limit| Duration::try_from_secs_f64(limit / 1e3).ok());
    // A timeout that the script sets is never extended, nor is the default if the dialect keeps it.
    let may_extend = op.step.part == ScriptPart::Setup && limit.is_none() && !op.source.is_k6;
    let (run, mut limit) = (Rc::clone(&vu.run), limit.unwrap_or(Duration::from_secs(60)));
    {
        let (began, mut driving) = (clock::now(), pin!(drive_script(vu, script, op)));
        let mut extensions = (0..).map_while(extension_after).filter(|_| may_extend);
        loop {
            let until = (began + limit).into();
            if let Ok(result) = tokio::time::timeout_at(until, driving.as_mut()).await {
                return result;
            }
            let is_progressing =
                run.requested_at().is_some_and(|at| clock::now() < at + SETUP_SILENCE);
            let Some(more) = extensions.next().filter(|_| is_progressing) else { break };
            limit += more;
            run.extend_setup();
        }
    }
    script.vu.cut();
    let message = format!("it timed out after {limit:?}");
    Err(Thrown { message, stack: Vec::new(), cause: ThrownCause::TimedOut })
}

/// Performs the operations that the script requests until its call ends.
async fn drive_script(
    vu: &mut Vu,
    script: &mut ScriptVu,
    op: &ScriptOp,
) -> Result<Option<String>, Thrown> {
    let (mut reply, mut open): (_, Open<'_>) = (Reply::Done, None);
    loop {
        reply = match script.vu.step(reply) {
            Next::Over(result) => {
                // Operations that are still open after an exception are cancelled, as in k6.
                open.iter_mut().for_each(|operations| operations.give_back(vu));
                return result;
            }
            Next::Asks(Ask::Turn) => {
                poll_alongside(&mut open, pin!(yield_now())).await;
                Reply::Done
            }
            Next::Asks(Ask::Sleep(time)) => {
                poll_alongside(&mut open, pin!(vu.pause(time))).await;
                Reply::Done
            }
            Next::Asks(Ask::Cookies { jar, url, what }) => {
                use_cookies(vu, jar.as_ref(), &url, what, op)
            }
            // These are boxed, so that they take no memory while the VU waits for anything else.
            Next::Asks(Ask::Http(requests)) => {
                requeue_task().await;
                open.iter_mut().for_each(|operations| operations.give_back(vu));
                let origin = Origin { host: &script.host, tags: TagSource::Vu(&script.vu) };
                let sending = pin_in_place(|| send_requests(vu, requests, &origin, op));
                let reply = poll_alongside(&mut open, sending).await;
                requeue_task().await;
                reply
            }
            Next::Asks(Ask::Call(request)) => {
                consume_budget().await; // A call can fail without waiting for anything.
                Reply::Call(Box::new(
                    poll_alongside(&mut open, Box::pin(call_protocol(vu, *request, op))).await,
                ))
            }
            Next::Asks(Ask::Start(id, operation)) => {
                let operations =
                    open.get_or_insert_with(|| Operations::new(op, &script.host).into());
                Box::pin(operations.start(vu, id, *operation, script.vu.call_tags())).await
            }
            Next::Asks(Ask::Wait(wait)) => {
                consume_budget().await; // There can always be another message.
                Box::pin(wait_for_event(vu, &mut open, *wait, op)).await
            }
        };
    }
}

/// Goes to the end of the core's queue; unlike `yield_now`, without polling the sockets first.
///
/// VUs do this before they send and after they have received, so a core takes all responses that
/// are there, then runs their scripts, then sends their requests. The scripts of one round do not
/// delay its time measurements, and the interpreter and the kernel do not push each other out of
/// the caches for every request, which saves a third of the CPU time.
fn requeue_task() -> impl Future<Output = ()> {
    let mut has_waited = false;
    std::future::poll_fn(move |cx| {
        if std::mem::replace(&mut has_waited, true) {
            return std::task::Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        std::task::Poll::Pending
    })
}

fn abort_for_init(run: &Run, thrown: &Thrown) {
    run.abort(Abort::InitFailed, format!("the init code failed: {thrown}"), Stop::Graceful);
}

fn no_stack(error: &std::io::Error) -> Thrown {
    let message = format!(
        "no memory for the stack of another VU: {error}; the system may limit the number of mappings \
         (sysctl vm.max_map_count)"
    );
    Thrown { message, stack: Vec::new(), cause: ThrownCause::Memory }
}
