//! A VU that grants a user in Python one task after another.
//!
//! With a looping load, users run tasks until the engine removes their VUs. With an arrival rate
//! (`--rate`), the engine schedules each task, and the users' own wait times do not apply.

use std::ops::{Deref, DerefMut};
use std::rc::Rc;

use hyperscale_engine::{Behavior, FailedBy, Flow, Vu};
use hyperscale_metrics::LoadCause;
use hyperscale_net::clock;
use hyperscale_plan::LoadKind;

use crate::class::UserClass;
use crate::frames::{ToPython, UserExit};
use crate::host::PythonHost;
use crate::user::{TaskEnd, TaskProblems, User};

#[derive(PartialEq, Eq)]
enum StopMode {
    /// The user may finish its current task.
    Graceful,
    Forced,
}

pub(crate) struct UserVu {
    vu: Vu,
    host: Rc<PythonHost>,
    class: Rc<UserClass>,
    kind: LoadKind,
    /// `None` before the start, and after the user has ended.
    user: Option<Rc<User>>,
    /// Set once the user has been asked to stop after its task.
    is_dismissed: bool,
    /// Whether a request of the previous task has failed. Tasks without requests are skipped.
    had_failed_request: bool,
}

impl UserVu {
    pub(crate) fn new(vu: Vu, host: Rc<PythonHost>, class: Rc<UserClass>) -> Self {
        let kind = vu.run.workflow().load.kind();
        Self { vu, host, class, kind, user: None, is_dismissed: false, had_failed_request: false }
    }

    fn stop_user(&self, user: &User, mode: StopMode) {
        let is_forced = mode == StopMode::Forced;
        let run = &self.vu.run;
        let is_load_over = run.is_stopping()
            || run.clock.load_time(clock::now()) >= run.workflow().load.duration();
        self.host.send(ToPython::Stop, user.number, &[is_forced.into(), is_load_over.into()]);
    }

    /// Waits until Python has finished `on_start` or a task, and passes its problems to the engine.
    async fn await_end(&mut self, user: &User) -> TaskEnd {
        // The engine counts the iteration in the metrics window of this time.
        self.vu.iteration.first_due = Some(clock::now());
        // A task may loop forever, and can then stop only at one of its own calls of `wait()`. So
        // Python must learn during the task that the engine wants to remove this VU.
        let end = tokio::select! {
            biased;
            end = user.next_end() => end,
            () = self.vu.until_leaving(), if self.kind == LoadKind::Looping => {
                self.is_dismissed = true;
                self.stop_user(user, StopMode::Graceful);
                user.next_end().await
            }
        };

        // With `unsent`, the engine counts the iteration as missing load. `limit` is a limit of
        // Hyperscale, such as the body size, that a response has exceeded.
        let TaskProblems { has_raised, has_failed_request, unsent, limit } = user.problems.take();
        self.vu.iteration.unsent = unsent;
        self.vu.iteration.limit = limit;
        // The engine counts an iteration without any request as idle.
        self.vu.iteration.has_requested = user.has_requested.take();
        // If the load generator could not send a request, the exception is not the target's fault.
        if has_raised && unsent.is_none() {
            // An exception fails the iteration in the same way as an `assert` in a test file.
            self.vu.note_failed(FailedBy::Rule);
        }

        // A user whose login was refused may notice that only in its next task. So `on_gone` still
        // needs the failure. `Done` means that the user has not ended.
        if matches!(end, TaskEnd::Done(_)) && self.vu.iteration.has_requested {
            self.had_failed_request = false;
        }
        self.had_failed_request |= has_failed_request;
        end
    }

    /// Decides whether the VU ends with its user, or starts a new user in its next iteration.
    fn on_gone(&mut self, UserExit { has_failed, has_sent }: UserExit) -> Flow {
        self.user = None;
        // A user that stops after a failed request has given up, so the rest of its load is missing.
        let has_failed = std::mem::take(&mut self.had_failed_request) || has_failed;

        // A ramp may want the VU back, and a rate needs a new user for each one that leaves.
        let is_replaced = self.kind == LoadKind::Arrivals && self.vu.position.is_in_iteration;
        if is_replaced && !has_sent {
            self.vu.iteration.unsent.get_or_insert(LoadCause::TaskSkipped);
        }
        if std::mem::take(&mut self.is_dismissed) || is_replaced {
            return Flow::Next;
        }

        // `has_stopped` marks the rest of the VU's load as skipped on purpose, and not as missing.
        // A rate comes from the command line, so the file cannot mean to leave some of it out.
        self.vu.has_stopped = !has_failed && self.kind != LoadKind::Arrivals;
        Flow::EndVu
    }
}

impl Behavior for UserVu {
    async fn start(&mut self) -> Flow {
        let user = self.host.start_user(&self.class, self.vu.declare_wait());
        self.user = Some(Rc::clone(&user));

        match self.await_end(&user).await {
            TaskEnd::Done(_) => {
                if self.had_failed_request && !self.vu.position.is_in_iteration {
                    self.vu.note_failed_setup_request();
                }
                Flow::Next
            }
            TaskEnd::Gone(exit) => self.on_gone(exit),
        }
    }

    async fn iterate(&mut self) -> Flow {
        let flow = if self.user.is_none() { self.start().await } else { Flow::Next };
        let Some(user) = self.user.clone() else { return flow };

        if self.kind == LoadKind::Arrivals {
            self.host.ping(&self.class); // Its reply measures how late the task starts.
        }
        self.host.send(ToPython::Grant, user.number, &[]);
        match self.await_end(&user).await {
            TaskEnd::Done(wait) if wait.is_zero() || self.kind == LoadKind::Arrivals => {}
            TaskEnd::Done(wait) => self.vu.final_think_time(wait).await,
            TaskEnd::Gone(exit) => return self.on_gone(exit),
        }
        Flow::Next
    }
}

impl Drop for UserVu {
    fn drop(&mut self) {
        if let Some(user) = &self.user {
            self.stop_user(user, StopMode::Forced);
        }
    }
}

impl Deref for UserVu {
    type Target = Vu;

    fn deref(&self) -> &Vu {
        &self.vu
    }
}

impl DerefMut for UserVu {
    fn deref_mut(&mut self) -> &mut Vu {
        &mut self.vu
    }
}
