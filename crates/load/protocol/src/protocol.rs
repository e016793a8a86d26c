//! The trait between the engine and a protocol.
//!
//! A protocol has three types, with different lifetimes:
//!
//! - `Core`: state that the VUs of a core share, such as connections or a compiled schema;
//! - `Session`: per-VU state, such as sockets and subscriptions;
//! - `Call`: a prepared step of the test.
//!
//! A call may be dropped at any moment, because its VU was stopped or it timed out. Work between
//! calls runs in a [`BackgroundTask`] that the session owns, so messages are timestamped when they
//! arrive, not when a step reads them.
//!
//! The [contract](crate::contract) defines the state of a session after a failure.

use std::any::Any;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use hyperscale_model::{BlobHash, Outcome};
use hyperscale_net::{Dialer, Failure, SCRATCH_BYTES, TlsOverride, VuNetwork};
use hyperscale_plan::{NetSettings, Secrets};
use serde_json::Value;
use url::Url;

use crate::answer::Answer;
use crate::contract::{LateResults, Marks, Transactional};
use crate::prepare_error::PrepareError;
use crate::script::CountedAs;
use crate::spec::Spec;
use crate::stream_token::StreamToken;

/// Files attached to a plan.
pub type Files = BTreeMap<BlobHash, bytes::Bytes>;

/// Resources that all protocols of a core share.
#[derive(Debug, Clone)]
pub struct Shared {
    /// Opens connections.
    pub dialer: Rc<Dialer>,
    /// A buffer for reading.
    pub scratch: Rc<RefCell<Box<[u8]>>>,
    /// A number that identifies the job, and is the same on all its workers.
    pub run: u64,
    /// Collects results that become known after their call has returned.
    pub late: LateResults,
}

impl Shared {
    /// Creates the resources for a client that runs outside of any test, such as an output.
    #[must_use]
    pub fn standalone(owner: &str, tls: Option<&TlsOverride>) -> Self {
        let settings = NetSettings::default();
        let secrets = Secrets::default();
        let dialer = Rc::new(Dialer::new(owner.to_owned(), &settings, &secrets, &Rc::default()));
        let scratch = Rc::new(RefCell::new(vec![0; SCRATCH_BYTES].into()));
        Self { dialer: dialer.with_tls(tls), scratch, run: 0, late: LateResults::default() }
    }
}

/// Resources that all protocols of a VU share.
#[derive(Debug, Clone, Copy)]
pub struct VuContext<'a> {
    /// Its TLS session tickets and its bandwidth limit.
    pub network: &'a VuNetwork,
    /// The secrets of the test.
    pub secrets: &'a Secrets,
    /// The core's HTTP client, for protocols on top of HTTP. Only their crate knows the type.
    pub http_client: &'a dyn Any,
    /// The connections that the VU uses now for those protocols, also type-erased.
    pub http_connections: &'a dyn Any,
    /// The VU's cookie jar, also type-erased; `None` if the test ignores cookies.
    pub cookies: Option<&'a dyn Any>,
    /// The `authorization` header for a step with OAuth.
    pub token: Option<&'a str>,
}

/// Prepares and executes the steps of one protocol.
pub trait Protocol: 'static {
    /// Its keys and metrics.
    const SPEC: Spec;
    /// The index of [`CALLS_UNKNOWN`](crate::contract::CALLS_UNKNOWN) in the protocol's metrics. If
    /// it is set, calls must keep [`Trace::effect`](crate::Trace::effect) up to date.
    const UNKNOWN: Option<usize> = None;
    /// State that the VUs of a core share.
    type Core;
    /// Per-VU state.
    type Session;
    /// A prepared step.
    type Call;

    /// Creates the state of a core, at its first call.
    fn core(shared: &Shared) -> Self::Core;

    /// Prepares a step from the values of its keys. Runs again whenever placeholders change them.
    ///
    /// # Errors
    /// If a value is missing or invalid.
    fn prepare(keys: &Value, files: &Files) -> Result<Self::Call, PrepareError>;

    /// Copies a call with a new JSON value for the key [`Spec::varying`]. With `None`, the step is
    /// prepared again.
    fn vary(_call: &Self::Call, _value: &str) -> Option<Self::Call> {
        None
    }

    /// Returns the CPU usage of the processes that send this protocol's load, such as browsers, in
    /// thousandths of the machine or of a quota in cores. `None` if the system does not report it.
    fn child_cpu_share(_quota: Option<f64>) -> Option<u16> {
        Some(0)
    }

    /// Creates the state of a VU, at its first call.
    fn session(core: &Rc<Self::Core>) -> Self::Session;

    /// Executes a step.
    fn call(
        session: &mut Self::Session,
        call: &Self::Call,
        vu: VuContext<'_>,
        answer: &mut Answer<'_>,
    ) -> impl Future<Output = Result<Outcome, Failure>>;

    /// Returns the transactional state that a call uses, and how the call affects a transaction.
    /// Returns `None` if the call cannot be part of a transaction.
    fn transaction<'a>(
        _session: &'a mut Self::Session,
        _call: &Self::Call,
    ) -> Option<(&'a mut dyn Transactional, Marks)> {
        None
    }

    /// Visits every state of a session that can have a transaction.
    fn transactions(_session: &mut Self::Session, _visit: &mut dyn FnMut(&mut dyn Transactional)) {}

    /// The keys of a minimal step that shows whether a server responds. The URL has one of the
    /// protocol's schemes.
    fn ping(_url: &Url) -> Option<Value> {
        None
    }

    /// Decides how the report counts a step that a script makes.
    #[must_use]
    fn counts(keys: &Value) -> CountedAs {
        CountedAs::titled(&Self::SPEC, keys)
    }

    /// Moves a connection that a script has numbered to another session of its VU.
    fn hand_over(_connection: u64, _from: &mut Self::Session, _to: &mut Self::Session) {}

    /// Runs after the VU's setup, whose steps are not repeated.
    fn end_setup(_session: &mut Self::Session) {}

    /// Returns the OAuth token of a broken stream that this call is going to reopen.
    fn reopening_token(_session: &Self::Session, _call: &Self::Call) -> Option<Rc<StreamToken>> {
        None
    }

    /// Runs after each iteration of the VU. The flag is false if the iteration failed or was
    /// cancelled before its last step.
    fn end_iteration(_session: &mut Self::Session, _is_complete: bool) {}

    /// Closes a session gracefully, if there is time.
    fn close(_session: &mut Self::Session) -> impl Future<Output = ()> {
        std::future::ready(())
    }
}

/// A background task that runs between the calls of a session. It is aborted on drop.
#[derive(Debug)]
pub struct BackgroundTask(tokio::task::JoinHandle<()>);

impl BackgroundTask {
    /// Starts the task.
    pub fn new(work: impl Future<Output = ()> + 'static) -> Self {
        Self(tokio::task::spawn_local(work))
    }
}

impl Drop for BackgroundTask {
    fn drop(&mut self) {
        self.0.abort();
    }
}
