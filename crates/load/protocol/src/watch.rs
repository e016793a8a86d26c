//! Streams that stay open between steps can end while no step reads them. Such an end is counted
//! once: by the first step that notices it, or else through the stream's [`Watch`].

use std::cell::RefCell;
use std::fmt;
use std::rc::Rc;

use hyperscale_net::Failure;

/// Reports the abnormal end of a stream that no step has noticed. The stream and the caller of the
/// step that opened it each have a clone.
#[derive(Clone)]
pub struct Watch(Rc<RefCell<State>>);

enum State {
    /// The step that opens the stream is still running, or the stream belongs to a script, which has
    /// its own metrics.
    Unarmed,
    /// No report is needed, because a step has taken over.
    Off,
    On {
        report: Box<dyn FnOnce(Failure)>,
        /// Whether the stream had already ended at the end of the previous iteration.
        had_ended: bool,
    },
    Reported,
}

impl fmt::Debug for Watch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watch").finish_non_exhaustive()
    }
}

impl Watch {
    pub(crate) fn off() -> Self {
        Self(Rc::new(RefCell::new(State::Unarmed)))
    }

    /// Sets the function that counts the end. It runs at most once, possibly while the stream is
    /// dropped.
    pub fn report_to(&self, report: impl FnOnce(Failure) + 'static) {
        // The step that opened the stream may already have failed because of its end.
        if !self.is_settled() {
            self.0.replace(State::On { report: Box::new(report), had_ended: false });
        }
    }

    /// Whether a step or this watch has dealt with the end of the stream.
    #[inline]
    pub fn is_settled(&self) -> bool {
        matches!(*self.0.borrow(), State::Off | State::Reported)
    }

    /// Whether the end has been counted through this watch.
    pub fn has_reported(&self) -> bool {
        matches!(*self.0.borrow(), State::Reported)
    }

    /// Disables the report, because a step has noticed the end or closes the stream itself.
    pub fn turn_off(&self) {
        self.hand_to_step(|| None);
    }

    /// Disables the report, and returns the abnormal end for the step to fail with, unless it has
    /// already been counted.
    pub fn hand_to_step(&self, end: impl FnOnce() -> Option<Failure>) -> Option<Failure> {
        self.take_report(end).map(|(_, failure)| failure)
    }

    /// Call when no step will use the stream again. `end` returns the failure of an abnormal end.
    pub fn finish(&self, end: impl FnOnce() -> Option<Failure>) {
        if let Some((report, failure)) = self.take_report(end) {
            self.0.replace(State::Reported);
            report(failure);
        }
    }

    /// Reports an end that went unnoticed for a whole iteration: the VU may run for hours.
    pub fn end_iteration(&self, end: impl FnOnce() -> Option<Failure>) {
        let mut state = self.0.borrow_mut();
        let State::On { had_ended, .. } = &mut *state else { return };

        // An end that is new in this iteration is left for a step of the next one to notice.
        let end = end();
        if std::mem::replace(had_ended, end.is_some()) && end.is_some() {
            drop(state);
            self.finish(|| end);
        }
    }

    /// Turns an active watch off. Returns its callback and the failure if the stream has failed.
    fn take_report(
        &self,
        end: impl FnOnce() -> Option<Failure>,
    ) -> Option<(impl FnOnce(Failure), Failure)> {
        match self.0.replace(State::Off) {
            State::On { report, .. } => Some((report, end()?)),
            State::Unarmed | State::Off => None,
            State::Reported => {
                self.0.replace(State::Reported);
                None
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;
    use crate::trace::Trace;
    use crate::wire::closed;

    fn watched() -> (Watch, Rc<Cell<u32>>) {
        let (trace, reports) = (Trace::default(), Rc::new(Cell::new(0)));
        let (watch, counted) = (trace.watch(), Rc::clone(&reports));
        trace.take_watch().unwrap().report_to(move |_| counted.set(counted.get() + 1));
        (watch, reports)
    }

    #[test]
    fn an_end_is_reported_after_a_whole_iteration_and_only_once() {
        let (watch, reports) = watched();
        watch.end_iteration(|| None);
        watch.end_iteration(|| Some(closed()));
        assert_eq!(reports.get(), 0, "a step of the next iteration may notice it");

        watch.end_iteration(|| Some(closed()));

        assert!(watch.hand_to_step(|| Some(closed())).is_none());
        watch.finish(|| Some(closed()));
        assert_eq!((reports.get(), watch.has_reported()), (1, true));
    }

    #[test]
    fn an_end_that_a_step_has_noticed_is_not_reported() {
        let (watch, reports) = watched();
        watch.end_iteration(|| Some(closed()));

        assert!(watch.hand_to_step(|| Some(closed())).is_some());

        watch.finish(|| Some(closed()));
        assert_eq!((reports.get(), watch.has_reported()), (0, false));
    }

    #[test]
    fn steps_of_scripts_get_no_end() {
        assert!(Trace::default().watch().hand_to_step(|| Some(closed())).is_none());
    }
}
