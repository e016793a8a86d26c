use super::CallEnd::{Accepted, NoResponse, Rejected};
use super::Mark::{Begin, Commit, Implicit, Join, Rollback};
use super::*;

struct Server {
    client: TransactionState,
    status: Status,
}

impl Transactional for Server {
    fn guard(&mut self) -> &mut TransactionState {
        &mut self.client
    }

    fn drop_closed(&mut self) {}

    fn status(&self) -> Status {
        self.status
    }

    fn roll_back(&mut self) {
        self.status = Status::None;
    }
}

impl Server {
    fn new() -> Self {
        Self { client: TransactionState::default(), status: Status::None }
    }

    /// A call that ends as given if it is sent. Returns whether it was, and its binding.
    fn call(&mut self, marks: &[Mark], end: CallEnd, after: Status) -> (bool, StateDependency) {
        let (marks, trace) = (marks.iter().copied().map(Some).collect(), Trace::default());
        let is_sent = before_call(self, marks, &trace).is_ok();
        if is_sent {
            self.status = after;
            after_call(self, marks, end, &trace, &LateResults::default());
        }
        (is_sent, trace.binding.get())
    }

    fn begun() -> Self {
        let mut server = Self::new();
        assert_eq!(server.call(&[Begin], Accepted, Status::Open), (true, StateDependency::Free));
        server
    }
}

#[test]
fn a_statement_can_be_repeated_only_while_its_transaction_can_commit() {
    for (end, after, binding) in [
        (Rejected, Status::Open, StateDependency::Free),
        (Rejected, Status::Failed, StateDependency::State),
        (Rejected, Status::None, StateDependency::State),
        (NoResponse, Status::None, StateDependency::State),
    ] {
        assert_eq!(Server::begun().call(&[], end, after), (true, binding));
    }
    assert_eq!(Server::begun().call(&[Commit], Rejected, Status::None).1, StateDependency::Commit);
}

#[test]
fn the_rest_of_a_lost_transaction_is_not_sent() {
    for (marks, is_sent) in [(Join, false), (Commit, false), (Begin, true), (Rollback, true)] {
        let mut server = Server::begun();
        server.call(&[], NoResponse, Status::None);
        assert!(!server.call(&[], Accepted, Status::None).0);
        assert_eq!(server.call(&[marks], Accepted, Status::None).0, is_sent);
        assert_eq!(server.call(&[], Accepted, Status::None).0, marks != Join);
    }
}

#[test]
fn a_whole_transaction_in_one_call_is_rolled_back_at_its_error() {
    let mut server = Server::new();
    assert_eq!(
        server.call(&[Begin, Commit], Rejected, Status::Open),
        (true, StateDependency::Free)
    );
    assert_eq!(server.status, Status::None);
    assert!(server.call(&[], Accepted, Status::None).0);
}

#[test]
fn a_commit_of_what_an_earlier_iteration_has_left_fails_once() {
    for (status, is_sent) in [(Status::Open, false), (Status::Empty, true)] {
        let mut server = Server::new();
        server.call(&[Implicit], Accepted, status);
        abandon(&mut server, Ending::Unfinished);
        assert_eq!(server.status, Status::None);
        assert!(server.call(&[Implicit], Accepted, Status::Open).0);
        assert_eq!(server.call(&[Commit], Accepted, Status::None).0, is_sent);
        assert!(server.call(&[Commit], Accepted, Status::None).0);
    }
}
