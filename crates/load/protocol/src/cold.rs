//! Keeps the rare branches of a VU's task away from the path of a request.

use std::pin::Pin;

/// Creates a rarely needed future on the heap.
///
/// `Box::pin` alone keeps the future out of the caller's state. But the future would still be built
/// in the caller's stack frame, and its code inlined there, so that every request would touch more
/// pages and cache lines.
#[cold]
#[inline(never)]
pub fn cold_future<'a, T, F: Future<Output = T> + 'a>(
    create: impl FnOnce() -> F,
) -> Pin<Box<dyn Future<Output = T> + 'a>> {
    Box::pin(create())
}
