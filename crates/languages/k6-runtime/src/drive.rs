//! Runs a call of a script to its end.
//!
//! A script suspends whenever it needs I/O, and returns an [`Ask`]. This module performs that
//! operation over the VU's connections, and resumes the script with the [`Reply`].

use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use hyperscale_engine::Vu;
use hyperscale_model::extension_after;
use hyperscale_net::clock;
use hyperscale_plan::ScriptPart;
use hyperscale_protocol::pin_in_place;
use hyperscale_script::{Ask, Next, Reply, Thrown, ThrownCause};
use tokio::task::coop::consume_budget;
use tokio::task::yield_now;

use crate::cookies::access_jar;
use crate::host::ScriptVu;
use crate::http::{Requester, TagSource, send_requests};
use crate::op::ScriptOp;
use crate::operations::{OpenOperations, Operations, poll_alongside, wait_for_event};
use crate::protocol_call::call_protocol;

/// k6's default for the options `setupTimeout` and `teardownTimeout`.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(60);
/// A `setup()` makes progress if one of its requests has ended within this time.
const SETUP_SILENCE: Duration = Duration::from_secs(10);

/// Drives `setup()` or `teardown()`, and cancels it at its timeout. A `setup()` that is still
/// making progress gets a few extensions, each shorter than the one before.
pub(crate) async fn drive_with_timeout(
    vu: &mut Vu,
    script: &mut ScriptVu,
    op: &ScriptOp,
) -> Result<Option<String>, Thrown> {
    let configured = configured_timeout(op);
    // A timeout that the script sets is never extended, nor is the default in k6's dialect.
    let may_extend = op.step.part == ScriptPart::Setup && configured.is_none() && !op.source.is_k6;
    let mut timeout = configured.unwrap_or(DEFAULT_TIMEOUT);

    // The call borrows the script until the end of this block.
    {
        let run = Rc::clone(&vu.run);
        let started = clock::now();
        let mut call = pin!(drive_script(vu, script, op));
        // `extension_after(n)` is the time to add after n extensions, or `None` if none is left.
        let mut extensions = (0..).map_while(extension_after);
        loop {
            let deadline = (started + timeout).into();
            if let Ok(result) = tokio::time::timeout_at(deadline, call.as_mut()).await {
                return result;
            }

            // `requested_at` is the end of the last metrics window in which a request ended.
            let is_progressing =
                run.requested_at().is_some_and(|at| clock::now() < at + SETUP_SILENCE);
            if !may_extend || !is_progressing {
                break;
            }
            let Some(extension) = extensions.next() else { break };
            timeout += extension;
            // This makes the leader extend the deadline of the whole job as well.
            run.extend_setup();
        }
    }

    script.js.cancel();
    let message = format!("it timed out after {timeout:?}");
    Err(Thrown { message, stack: Vec::new(), cause: ThrownCause::TimedOut })
}

fn configured_timeout(op: &ScriptOp) -> Option<Duration> {
    let milliseconds = match op.step.part {
        ScriptPart::Setup => op.source.settings.setup_timeout?,
        _ => op.source.settings.teardown_timeout?,
    };
    Duration::try_from_secs_f64(milliseconds / 1e3).ok()
}

/// Performs the operations that the script requests until its call ends. Returns the call's result
/// as JSON, if one was asked for.
pub(crate) async fn drive_script(
    vu: &mut Vu,
    script: &mut ScriptVu,
    op: &ScriptOp,
) -> Result<Option<String>, Thrown> {
    // Asynchronous operations, such as `http.asyncRequest()`, go on during every wait below. They
    // run on helpers, which borrow the VU's connections.
    let mut open: OpenOperations<'_> = None;
    // `Done` resumes the script without a value, and also serves for the first step.
    let mut reply = Reply::Done;

    loop {
        reply = match script.js.step(reply) {
            Next::Finished(result) => {
                // Operations that are still open after an exception are cancelled, as in k6.
                if let Some(operations) = &mut open {
                    operations.return_idle_helpers(vu);
                }
                return result;
            }
            // The script has used up its time slice, so other VUs get a turn.
            Next::Asks(Ask::Yield) => {
                poll_alongside(&mut open, pin!(yield_now())).await;
                Reply::Done
            }
            Next::Asks(Ask::Sleep(time)) => {
                poll_alongside(&mut open, pin!(vu.pause(time))).await;
                Reply::Done
            }
            Next::Asks(Ask::Cookies { jar, url, operation: access }) => {
                access_jar(vu, jar.as_ref(), &url, access, op)
            }

            // The futures below are boxed, so that they take no memory during other waits.
            Next::Asks(Ask::Http(requests)) => {
                requeue_task().await;
                if let Some(operations) = &mut open {
                    operations.return_idle_helpers(vu);
                }
                // The VU now has the connections of the last helper that finished, if any, and can
                // reuse them.
                let requester = Requester { host: &script.host, tags: TagSource::Vu(&script.js) };
                let sending = pin_in_place(|| send_requests(vu, requests, &requester, op));
                let reply = poll_alongside(&mut open, sending).await;
                requeue_task().await;
                reply
            }
            // This is a blocking call of a protocol other than HTTP.
            Next::Asks(Ask::Call(request)) => {
                // A call can fail without waiting, and must not starve the core's other tasks.
                consume_budget().await;
                Reply::Call(Box::new(
                    poll_alongside(&mut open, Box::pin(call_protocol(vu, *request, op))).await,
                ))
            }

            // This starts an asynchronous operation. A later `Wait` gets its result, under `id`.
            Next::Asks(Ask::Start(id, operation)) => {
                let operations =
                    open.get_or_insert_with(|| Operations::new(op, &script.host).into());
                Box::pin(operations.start(vu, id, *operation, script.js.call_tags())).await
            }
            // The script's event loop is idle until a result, a message, or its next timer.
            Next::Asks(Ask::Wait(wait)) => {
                // If there is always another message, this wait never yields by itself.
                consume_budget().await;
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
