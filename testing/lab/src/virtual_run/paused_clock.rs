//! A runtime whose clock jumps to the next timer, but only when no socket has anything to read.

use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use tokio::task::{LocalSet, yield_now};

/// Runs a future and the local tasks that it spawns.
pub(super) fn block_on<T>(future: impl Future<Output = T>) -> io::Result<T> {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_all().start_paused(true).build()?;
    Ok(runtime.block_on(async { checking_sockets(LocalSet::new().run_until(future)).await }))
}

/// Tokio advances a paused clock whenever it has no task to run, even if it then finds a socket
/// ready. After a yield, it looks at the sockets without advancing the clock. So this yields after
/// each poll of `future`, and lets the runtime go idle only if that has woken nothing.
async fn checking_sockets<T>(future: impl Future<Output = T>) -> T {
    let mut future = pin!(future);
    let outer = poll_fn(|context| Poll::Ready(context.waker().clone())).await;
    let flag = Arc::new(WakeFlag { is_woken: AtomicBool::new(true), outer });
    let waker = Waker::from(Arc::clone(&flag));

    loop {
        poll_fn(|_| if flag.take() { Poll::Ready(()) } else { Poll::Pending }).await;
        if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            return output;
        }
        yield_now().await;
    }
}

struct WakeFlag {
    is_woken: AtomicBool,
    /// The waker of the runtime's main future, which never changes.
    outer: Waker,
}

impl WakeFlag {
    fn take(&self) -> bool {
        self.is_woken.swap(false, Ordering::Relaxed)
    }
}

impl Wake for WakeFlag {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, Ordering::Relaxed);
        self.outer.wake_by_ref();
    }
}
