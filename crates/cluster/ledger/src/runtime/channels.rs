//! The channels and the lock of the deterministic runtime. All wake their tasks in a fixed order.

use std::cell::{Cell, Ref, RefCell};
use std::rc::Rc;
use std::task::{Poll, Waker};

use openraft::async_runtime::{
    self, MpscReceiver, MpscSender, MpscWeakSender, OneshotSender, TryRecvError, WatchReceiver,
    WatchSender, mpsc, watch,
};

/// Bounded channels; tokio's need no runtime and wake in order.
#[derive(Debug)]
pub(crate) struct Mpsc;

pub(crate) struct Sender<T>(tokio::sync::mpsc::Sender<T>);
pub(crate) struct Receiver<T>(tokio::sync::mpsc::Receiver<T>);
pub(crate) struct WeakSender<T>(tokio::sync::mpsc::WeakSender<T>);

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T> Clone for WeakSender<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl async_runtime::Mpsc for Mpsc {
    type Sender<T> = Sender<T>;
    type Receiver<T> = Receiver<T>;
    type WeakSender<T> = WeakSender<T>;

    fn channel<T>(buffer: usize) -> (Sender<T>, Receiver<T>) {
        let (sender, receiver) = tokio::sync::mpsc::channel(buffer);
        (Sender(sender), Receiver(receiver))
    }
}

impl<T> MpscSender<Mpsc, T> for Sender<T> {
    async fn send(&self, message: T) -> Result<(), mpsc::SendError<T>> {
        self.0.send(message).await.map_err(|error| mpsc::SendError(error.0))
    }

    fn downgrade(&self) -> WeakSender<T> {
        WeakSender(self.0.downgrade())
    }
}

impl<T> MpscReceiver<T> for Receiver<T> {
    async fn recv(&mut self) -> Option<T> {
        self.0.recv().await
    }

    fn try_recv(&mut self) -> Result<T, TryRecvError> {
        self.0.try_recv().map_err(|error| match error {
            tokio::sync::mpsc::error::TryRecvError::Empty => TryRecvError::Empty,
            tokio::sync::mpsc::error::TryRecvError::Disconnected => TryRecvError::Disconnected,
        })
    }
}

impl<T> MpscWeakSender<Mpsc, T> for WeakSender<T> {
    fn upgrade(&self) -> Option<Sender<T>> {
        self.0.upgrade().map(Sender)
    }
}

/// One-shot channels; tokio's need no runtime.
#[derive(Debug)]
pub(crate) struct Oneshot;

pub(crate) struct Once<T>(tokio::sync::oneshot::Sender<T>);

impl async_runtime::Oneshot for Oneshot {
    type Sender<T> = Once<T>;
    type Receiver<T> = tokio::sync::oneshot::Receiver<T>;
    type ReceiverError = tokio::sync::oneshot::error::RecvError;

    fn channel<T>() -> (Once<T>, Self::Receiver<T>) {
        let (sender, receiver) = tokio::sync::oneshot::channel();
        (Once(sender), receiver)
    }
}

impl<T> OneshotSender<T> for Once<T> {
    fn send(self, value: T) -> Result<(), T> {
        self.0.send(value)
    }
}

/// An async mutex; tokio's needs no runtime.
pub(crate) struct Mutex<T>(tokio::sync::Mutex<T>);

impl<T: 'static> async_runtime::Mutex<T> for Mutex<T> {
    type Guard<'a> = tokio::sync::MutexGuard<'a, T>;

    fn new(value: T) -> Self {
        Self(tokio::sync::Mutex::new(value))
    }

    async fn lock(&self) -> Self::Guard<'_> {
        self.0.lock().await
    }
}

/// Watch channels. Tokio's wake their receivers in random order; these in the order of waiting.
#[derive(Debug)]
pub(crate) struct Watch;

/// The state that the senders and receivers of one watch channel share.
struct Watched<T> {
    value: RefCell<T>,
    /// Number of changes of the value.
    version: Cell<u64>,
    senders: Cell<usize>,
    waiting: RefCell<Vec<Waker>>,
}

impl<T> Watched<T> {
    fn wake(&self) {
        let waiting = std::mem::take(&mut *self.waiting.borrow_mut());
        waiting.into_iter().for_each(Waker::wake);
    }
}

pub(crate) struct ValueSender<T>(Rc<Watched<T>>);

pub(crate) struct Watcher<T> {
    watched: Rc<Watched<T>>,
    /// The last version that this receiver has seen.
    seen: u64,
}

impl<T> Clone for ValueSender<T> {
    fn clone(&self) -> Self {
        self.0.senders.set(self.0.senders.get() + 1);
        Self(Rc::clone(&self.0))
    }
}

impl<T> Drop for ValueSender<T> {
    fn drop(&mut self) {
        self.0.senders.set(self.0.senders.get() - 1);
        if self.0.senders.get() == 0 {
            self.0.wake();
        }
    }
}

impl<T> Clone for Watcher<T> {
    fn clone(&self) -> Self {
        Self { watched: Rc::clone(&self.watched), seen: self.seen }
    }
}

impl async_runtime::Watch for Watch {
    type Sender<T> = ValueSender<T>;
    type Receiver<T> = Watcher<T>;
    type Ref<'a, T: 'a> = Ref<'a, T>;

    fn channel<T>(init: T) -> (ValueSender<T>, Watcher<T>) {
        let watched = Rc::new(Watched {
            value: RefCell::new(init),
            version: Cell::new(0),
            senders: Cell::new(1),
            waiting: RefCell::default(),
        });
        (ValueSender(Rc::clone(&watched)), Watcher { watched, seen: 0 })
    }
}

impl<T> WatchSender<Watch, T> for ValueSender<T> {
    fn send(&self, value: T) -> Result<(), watch::SendError<T>> {
        if Rc::strong_count(&self.0) == self.0.senders.get() {
            return Err(watch::SendError(value)); // There are no receivers.
        }
        self.0.value.replace(value);
        self.0.version.set(self.0.version.get() + 1);
        self.0.wake();
        Ok(())
    }

    fn send_if_modified<F>(&self, modify: F) -> bool
    where
        F: FnOnce(&mut T) -> bool,
    {
        let is_modified = modify(&mut self.0.value.borrow_mut());
        if is_modified {
            self.0.version.set(self.0.version.get() + 1);
            self.0.wake();
        }
        is_modified
    }

    fn borrow_watched(&self) -> Ref<'_, T> {
        self.0.value.borrow()
    }

    fn subscribe(&self) -> Watcher<T> {
        Watcher { watched: Rc::clone(&self.0), seen: self.0.version.get() }
    }
}

impl<T> WatchReceiver<Watch, T> for Watcher<T> {
    async fn changed(&mut self) -> Result<(), watch::RecvError> {
        std::future::poll_fn(|cx| {
            let version = self.watched.version.get();
            if version != self.seen {
                self.seen = version;
                return Poll::Ready(Ok(()));
            }
            if self.watched.senders.get() == 0 {
                return Poll::Ready(Err(watch::RecvError(())));
            }
            self.watched.waiting.borrow_mut().push(cx.waker().clone());
            Poll::Pending
        })
        .await
    }

    fn borrow_watched(&self) -> Ref<'_, T> {
        self.watched.value.borrow()
    }

    fn borrow_and_update(&mut self) -> Ref<'_, T> {
        self.seen = self.watched.version.get();
        self.watched.value.borrow()
    }
}
