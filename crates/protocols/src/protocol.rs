//! The seam between the engine and what it speaks.
//!
//! A protocol is one implementation of [`Protocol`] and one line in [`ALL`]. Three things live for
//! different times, and each has its type:
//!
//! - `Core`: what the VUs of a core share, such as connections or a compiled schema;
//! - `Session`: what a VU has of its own, such as sockets and subscriptions;
//! - `Call`: a step of the test, made ready.
//!
//! A call may be dropped at any moment: its VU was cut, or it took too long. What goes on between
//! calls runs in a task that the session owns ([`Pump`]), so messages get the time at which they
//! came, not the time at which a step looked.

use std::any::Any;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fmt;
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;

use hyperscale_model::{BlobHash, Outcome};
use hyperscale_net::{Dialer, Failure, OwnTls, SCRATCH_BYTES, Tickets};
use hyperscale_plan::{Call, LoadKind, NetSettings, ProtocolSettings, Secrets, units};
use serde_json::Value;
use serde_json::value::RawValue;
use url::Url;

use crate::answer::Answer;
use crate::context::{Context, PluginRule};
use crate::http;
use crate::http::{Cookies, Http, HttpCall, HttpSettings};
use crate::script::Counts;
use crate::spec::{MetricSpec, Spec};

/// All protocols but HTTP, whose steps have keys of their own.
pub static ALL: &[Registered] = &[
    of::<crate::websocket::WebSocket>(),
    of::<crate::grpc::Grpc>(),
    of::<crate::redis::Redis>(),
    of::<crate::tcp::Tcp>(),
    of::<crate::udp::Udp>(),
    of::<crate::llm::Llm>(),
    crate::sql::PROTOCOL,
    crate::kafka::PROTOCOL,
    of::<crate::broker::Brokered<crate::mqtt::Mqtt>>(),
    of::<crate::broker::Brokered<crate::nats::Nats>>(),
    crate::amqp::PROTOCOL,
    of::<crate::dialog::Dialog<crate::smtp::Smtp>>(),
    crate::ftp::PROTOCOL,
    crate::ssh::sftp::PROTOCOL,
    crate::ssh::scp::PROTOCOL,
    of::<crate::dns::Dns>(),
    of::<crate::browser::Browser>(),
    of::<crate::plugin::Plugin>(),
];

/// Files that travel with a plan.
pub type Files = BTreeMap<BlobHash, bytes::Bytes>;

/// What all protocols of a core share.
#[derive(Debug, Clone)]
pub struct Shared {
    /// Opens connections.
    pub dialer: Rc<Dialer>,
    /// A buffer for reading.
    pub scratch: Rc<RefCell<Box<[u8]>>>,
    /// A number that is the same on all workers of a job, and another for each job.
    pub run: u64,
}

/// What all protocols of a VU share.
#[derive(Debug, Clone, Copy)]
pub struct Vu<'a> {
    /// Its cookies, unless the test ignores cookies.
    pub(crate) jar: Option<&'a http::Jar>,
    pub(crate) tickets: &'a Tickets,
    /// For protocols on top of HTTP.
    pub(crate) http: &'a Http,
    pub(crate) secrets: &'a Secrets,
}

/// A protocol: how its steps are made ready and carried out.
pub trait Protocol: 'static {
    /// Its keys and metrics.
    const SPEC: Spec;
    /// What the VUs of a core share.
    type Core;
    /// What a VU has of its own.
    type Session;
    /// A step, ready to be carried out.
    type Call;

    /// Starts on a core.
    fn core(shared: &Shared) -> Self::Core;

    /// Makes a step ready from the values of its keys: again whenever placeholders have changed them.
    ///
    /// # Errors
    ///
    /// What is wrong with the values, in words.
    fn prepare(keys: &Value, files: &Files) -> Result<Self::Call, String>;

    /// The same step with another value, in JSON, of the key [`Spec::varying`]. With `None`, it is prepared anew.
    fn vary(_call: &Self::Call, _value: &str) -> Option<Self::Call> {
        None
    }

    /// Begins for a VU, at its first call.
    fn session(core: &Rc<Self::Core>) -> Self::Session;

    /// Carries a step out.
    fn call(
        session: &mut Self::Session,
        call: &Self::Call,
        vu: Vu<'_>,
        answer: &mut Answer<'_>,
    ) -> impl Future<Output = Result<Outcome, Failure>>;

    /// The keys of the smallest step that shows whether a server answers. The URL has one of its schemes.
    fn ping(_url: &Url) -> Option<Value> {
        None
    }

    /// How a step counts when a script takes it.
    #[must_use]
    fn counts(keys: &Value) -> Counts {
        Counts::titled(&Self::SPEC, keys)
    }

    /// Moves a connection that a script has numbered to another session of its VU.
    fn hand_over(_connection: u64, _from: &mut Self::Session, _to: &mut Self::Session) {}

    /// An iteration of its VU has ended. It is not whole if it failed or was cut before its last step.
    fn end_iteration(_session: &mut Self::Session, _is_whole: bool) {}

    /// Ends a session politely, if there is time.
    fn close(_session: &mut Self::Session) -> impl Future<Output = ()> {
        std::future::ready(())
    }
}

/// A task that goes on between the calls of a session, and ends with it.
#[derive(Debug)]
pub struct Pump(tokio::task::JoinHandle<()>);

impl Pump {
    /// Starts the task.
    pub fn new(work: impl Future<Output = ()> + 'static) -> Self {
        Self(tokio::task::spawn_local(work))
    }
}

impl Drop for Pump {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// A future that does not make the task of a VU larger.
type Boxed<'a, T> = Pin<Box<dyn Future<Output = T> + 'a>>;

type Prepare = fn(usize, &Value, &Files) -> Result<Rc<dyn AnyCall>, String>;

/// A protocol as it is registered: by its name, without its types.
#[derive(Debug)]
pub struct Registered {
    /// Its keys and metrics.
    pub spec: &'static Spec,
    /// The feature without which this build cannot carry out its steps.
    lacks: Option<&'static str>,
    prepare: Prepare,
    ping: fn(&Url) -> Option<Value>,
    pub(crate) counts: fn(&Value) -> Counts,
    start: fn(&Shared) -> Rc<dyn Any>,
}

/// The line with which a protocol is registered.
pub(crate) const fn of<P: Protocol>() -> Registered {
    Registered {
        spec: &P::SPEC,
        lacks: None,
        prepare: |slot, keys, files| {
            Ok(Rc::new(Typed::<P> { slot, call: P::prepare(keys, files)? }))
        },
        ping: P::ping,
        counts: P::counts,
        start: |shared| Rc::new(P::core(shared)),
    }
}

/// Defines `PROTOCOL`, the line of a protocol that needs a feature. The module's `SPEC` is in every build.
macro_rules! optional {
    ($feature:literal, $protocol:ty) => {
        #[cfg(feature = $feature)]
        pub(crate) const PROTOCOL: $crate::Registered = $crate::protocol::of::<$protocol>();
        #[cfg(not(feature = $feature))]
        pub(crate) const PROTOCOL: $crate::Registered =
            $crate::Registered::lacking(&SPEC, $feature);
    };
}
pub(crate) use optional;

/// What to do about a feature that this build lacks.
pub(crate) fn built_without(feature: &str) -> String {
    format!(
        "this build lacks the feature `{feature}`; use a package, or build with `cargo install \
         --locked --path crates/cli --features {feature}`"
    )
}

impl Registered {
    /// A protocol that this build knows only by its keys.
    #[must_use]
    pub const fn lacking(spec: &'static Spec, feature: &'static str) -> Self {
        Self {
            spec,
            lacks: Some(feature),
            prepare: |slot, _, _| Err(ALL[slot].lack().unwrap_or_default()),
            ping: |_| Some(Value::Null),
            counts: |_| Counts::Message,
            start: |_| Rc::new(()),
        }
    }

    /// Why this build cannot carry out its steps, if it cannot.
    #[must_use]
    pub fn lack(&self) -> Option<String> {
        self.lacks.map(built_without)
    }
}

/// The values of a step's keys as its protocol takes them, from their JSON.
///
/// # Errors
///
/// If the text is not that of an object.
pub fn read_keys(slot: usize, text: &str) -> serde_json::Result<Value> {
    let verbatim = ALL.get(slot).map_or(&[][..], |known| known.spec.verbatim);
    if verbatim.is_empty() {
        return serde_json::from_str(text);
    }
    let texts: BTreeMap<String, &RawValue> = serde_json::from_str(text)?;
    let values = texts.into_iter().map(|(name, value)| {
        let value = match value.get() {
            text if text != "null" && verbatim.contains(&name.as_str()) => text.into(),
            text => serde_json::from_str::<Value>(text)?,
        };
        Ok((name, value))
    });
    values.collect::<Result<_, _>>().map(Value::Object)
}

/// The place of a protocol in [`ALL`].
#[must_use]
pub fn find(name: &str) -> Option<usize> {
    ALL.iter().position(|known| known.spec.key.name == name)
}

/// Metrics that a call records beside those of all requests.
#[must_use]
pub fn metrics_of(call: &Call) -> &'static [MetricSpec] {
    match HttpCall::read(call) {
        Ok(Some(HttpCall { events: Some(_), .. })) => &http::METRICS,
        _ => find(&call.protocol).map_or(&[], |slot| ALL[slot].spec.metrics),
    }
}

/// The metrics of all protocols.
pub fn metrics() -> impl Iterator<Item = &'static MetricSpec> {
    http::METRICS.iter().chain(ALL.iter().flat_map(|known| known.spec.metrics))
}

/// Makes a step of a protocol ready.
///
/// # Errors
///
/// What is wrong with its values, in words.
pub fn prepare(slot: usize, keys: &Value, files: &Files) -> Result<Rc<dyn AnyCall>, String> {
    let known = ALL.get(slot).ok_or("unknown protocol")?;
    (known.prepare)(slot, keys, files)
}

/// A step that shows whether the server of a URL answers, unless no protocol here knows the URL.
///
/// # Errors
///
/// What the URL lacks, in words.
pub fn ping(url: &Url) -> Option<Result<Rc<dyn AnyCall>, String>> {
    let mut known =
        ALL.iter().enumerate().filter(|(_, it)| it.spec.schemes.contains(&url.scheme()));
    let (slot, keys) = known.find_map(|(slot, known)| Some((slot, (known.ping)(url)?)))?;
    Some(prepare(slot, &keys, &Files::new()))
}

/// The protocols of a core; all but HTTP are started at their first call.
#[derive(Debug)]
pub struct Protocols {
    pub(crate) http: Http,
    pub(crate) secrets: Secrets,
    shared: Shared,
    cores: RefCell<BTreeMap<usize, Rc<dyn Any>>>,
}

impl Protocols {
    /// With the settings of a test.
    ///
    /// # Errors
    ///
    /// If the settings are invalid.
    pub fn new(
        shared: Shared,
        settings: &ProtocolSettings,
        secrets: &Secrets,
    ) -> Result<Self, String> {
        Ok(Self::with(shared, &HttpSettings::read(settings)?, secrets))
    }

    /// For single requests of a client, to which no rules of a worker apply.
    #[must_use]
    pub fn of_client(net: &NetSettings, http: &HttpSettings, secrets: &Secrets) -> Self {
        let dialer = Rc::new(Dialer::new("client".to_owned(), net, secrets, &Rc::default()));
        let scratch = Rc::new(RefCell::new(vec![0; SCRATCH_BYTES].into_boxed_slice()));
        Self::with(Shared { dialer, scratch, run: 0 }, http, secrets)
    }

    pub(crate) fn with_default_settings(&self) -> Self {
        Self::with(self.shared.clone(), &HttpSettings::default(), &self.secrets)
    }

    fn with(shared: Shared, http: &HttpSettings, secrets: &Secrets) -> Self {
        let http = Http::new(http, secrets, &shared.dialer, &shared.scratch);
        Self { http, secrets: secrets.clone(), shared, cores: RefCell::default() }
    }

    /// Opens the connections of all protocols.
    #[must_use]
    pub fn dialer(&self) -> &Dialer {
        &self.shared.dialer
    }

    /// The context for preparing steps.
    #[must_use]
    pub fn context<'a>(&self, blobs: &'a Files, plugins: &'a [PluginRule]) -> Context<'a> {
        Context { blobs, compression: self.http.settings.compression, plugins }
    }

    /// Whether each iteration of such a load has its own cookie jar.
    #[must_use]
    pub fn renews_cookies(&self, load: LoadKind) -> bool {
        match self.http.settings.cookies {
            Cookies::Off | Cookies::PerVu => false,
            Cookies::PerIteration => true,
            Cookies::ByLoad => load == LoadKind::Arrivals,
        }
    }

    fn core<P: Protocol>(&self, slot: usize) -> Option<Rc<P::Core>> {
        let mut cores = self.cores.borrow_mut();
        let core = cores.entry(slot).or_insert_with(|| (ALL[slot].start)(&self.shared));
        Rc::clone(core).downcast().ok()
    }
}

/// What a VU has of its protocols.
#[derive(Debug, Default)]
pub struct Sessions {
    pub(crate) http: http::Session,
    /// Those of all others, each since its first call.
    #[expect(clippy::box_collection, reason = "most VUs have none, and there are millions")]
    others: Option<Box<BTreeMap<usize, Box<dyn AnySession>>>>,
}

impl Sessions {
    /// Ends all politely; `None` if nothing has to be said.
    pub fn close(&mut self) -> Option<impl Future<Output = ()>> {
        let others = self.others.as_mut()?;
        Some(async move {
            for session in others.values_mut() {
                session.close().await;
            }
        })
    }

    /// An iteration has ended; see [`Protocol::end_iteration`].
    pub fn end_iteration(&mut self, is_whole: bool) {
        let others = self.others.iter_mut().flat_map(|others| others.values_mut());
        others.for_each(|session| session.end_iteration(is_whole));
    }

    /// Forgets connections that can carry no other request.
    pub fn drop_broken(&mut self) {
        self.http.drop_broken();
    }

    /// Iterations with cookie jars of their own start with the cookies that there are now.
    pub fn keep_cookies(&mut self) {
        self.http.first_cookies.get_or_insert_default().reset_to(Some(&self.http.cookies));
    }

    /// An iteration with a cookie jar of its own begins.
    pub fn renew_cookies(&mut self) {
        self.http.cookies.reset_to(self.http.first_cookies.as_ref());
    }

    /// The cookie jar that requests use. Scripts put others in its place.
    pub const fn jar(&mut self) -> &mut http::Jar {
        &mut self.http.cookies
    }

    /// The value of one of its cookies.
    #[must_use]
    pub fn cookie(&self, name: &str) -> Option<String> {
        self.http.cookies.value(name)
    }

    /// The `authorization` header of requests with OAuth.
    pub const fn authorization(&mut self) -> &mut Option<Rc<str>> {
        &mut self.http.token
    }

    /// Exchanges the connections that carry one request at a time.
    pub fn swap_connections(&mut self, other: &mut Self) {
        self.http.swap_connections(&mut other.http);
    }

    /// Exchanges all that the two have of the protocol in a slot.
    pub fn swap_protocol(&mut self, slot: usize, other: &mut Self) {
        let [own, others] = [self, other].map(|it| it.others.get_or_insert_default());
        let (taken, given) = (own.remove(&slot), others.remove(&slot));
        own.extend(given.map(|session| (slot, session)));
        others.extend(taken.map(|session| (slot, session)));
    }

    /// Moves a connection that a script has numbered, if this has it.
    pub fn hand_over(&mut self, slot: usize, connection: u64, other: &mut Self) {
        let Some(own) = self.others.as_mut().and_then(|all| all.get_mut(&slot)) else { return };
        let others = other.others.get_or_insert_default();
        let other = others.entry(slot).or_insert_with(|| own.another());
        own.hand_over(connection, &mut **other);
    }

    /// A branch that runs beside this VU shares its cookies, and connections that carry several requests at once.
    pub fn lend_to(&self, branch: &mut Self) {
        branch.http.lanes = Rc::clone(&self.http.lanes);
        branch.http.cookies = self.http.cookies.clone();
    }
}

impl fmt::Debug for dyn AnySession {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("AnySession")
    }
}

trait AnySession: Any {
    fn close(&mut self) -> Boxed<'_, ()>;
    fn end_iteration(&mut self, is_whole: bool);
    /// A new one of the same protocol.
    fn another(&self) -> Box<dyn AnySession>;
    fn hand_over(&mut self, connection: u64, to: &mut dyn Any);
}

struct Session<P: Protocol>(P::Session, Rc<P::Core>);

impl<P: Protocol> AnySession for Session<P> {
    fn close(&mut self) -> Boxed<'_, ()> {
        Box::pin(P::close(&mut self.0))
    }

    fn end_iteration(&mut self, is_whole: bool) {
        P::end_iteration(&mut self.0, is_whole);
    }

    fn another(&self) -> Box<dyn AnySession> {
        Box::new(Self(P::session(&self.1), Rc::clone(&self.1)))
    }

    fn hand_over(&mut self, connection: u64, to: &mut dyn Any) {
        if let Some(to) = to.downcast_mut::<Self>() {
            P::hand_over(connection, &mut self.0, &mut to.0);
        }
    }
}

/// A step of any protocol but HTTP.
pub trait AnyCall {
    /// See [`Protocol::vary`].
    fn vary(&self, value: &str) -> Option<Rc<dyn AnyCall>>;

    /// Carries it out.
    fn call<'a>(
        &'a self,
        protocols: &'a Protocols,
        sessions: &'a mut Sessions,
        answer: &'a mut Answer<'_>,
    ) -> Boxed<'a, Result<Outcome, Failure>>;
}

impl fmt::Debug for dyn AnyCall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("AnyCall")
    }
}

/// A call with its protocol.
struct Typed<P: Protocol> {
    slot: usize,
    call: P::Call,
}

impl<P: Protocol> AnyCall for Typed<P> {
    fn vary(&self, value: &str) -> Option<Rc<dyn AnyCall>> {
        Some(Rc::new(Self { slot: self.slot, call: P::vary(&self.call, value)? }))
    }

    fn call<'a>(
        &'a self,
        protocols: &'a Protocols,
        sessions: &'a mut Sessions,
        answer: &'a mut Answer<'_>,
    ) -> Boxed<'a, Result<Outcome, Failure>> {
        Box::pin(async move {
            let lost = || Failure::new(Outcome::Protocol, "the protocol could not be started");
            let session = match sessions.others.get_or_insert_default().entry(self.slot) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(place) => {
                    let core = protocols.core::<P>(self.slot).ok_or_else(lost)?;
                    place.insert(Box::new(Session::<P>(P::session(&core), core)))
                }
            };
            let session: &mut dyn Any = &mut **session;
            let session = session.downcast_mut::<Session<P>>().ok_or_else(lost)?;
            let has_cookies = protocols.http.settings.cookies != Cookies::Off;
            let vu = Vu {
                jar: has_cookies.then_some(&sessions.http.cookies),
                tickets: &sessions.http.tickets,
                http: &protocols.http,
                secrets: &protocols.secrets,
            };
            P::call(&mut session.0, &self.call, vu, answer).await
        })
    }
}

/// The values of a call's keys, for [`Protocol::prepare`].
pub(crate) struct Keys<'a>(pub(crate) &'a Value);

impl<'a> Keys<'a> {
    /// Text, or what stands for it; `None` if the key is not there.
    pub(crate) fn text(&self, name: &str) -> Option<String> {
        match self.0.get(name)? {
            Value::Null => None,
            Value::String(text) => Some(text.clone()),
            other => Some(other.to_string()),
        }
    }

    pub(crate) fn is_set(&self, name: &str) -> bool {
        self.0.get(name).is_some_and(|value| *value == Value::Bool(true))
    }

    /// A whole number, which a placeholder may have made text.
    pub(crate) fn number<T: std::str::FromStr>(&self, name: &str) -> Result<Option<T>, String> {
        let invalid = |text: &str| format!("`{name}` cannot be `{}`", units::shorten(text));
        self.text(name).map(|text| text.parse().map_err(|_other| invalid(&text))).transpose()
    }

    /// A time such as `500ms`.
    pub(crate) fn duration(&self, name: &str) -> Result<Option<Duration>, String> {
        let read = self.text(name).map(|text| units::duration(&text)).transpose();
        read.map_err(|error| format!("invalid `{name}`: {error}"))
    }

    /// A key that is true unless it is set to false.
    pub(crate) fn is_on(&self, name: &str) -> bool {
        self.0.get(name).is_none_or(|value| *value != Value::Bool(false))
    }

    /// A message: `send` as text, or `base64`.
    pub(crate) fn message(&self) -> Result<Option<Vec<u8>>, String> {
        use base64::Engine as _;
        match (self.text("send"), self.text("base64")) {
            (Some(_), Some(_)) => Err("use either `send` or `base64`".to_owned()),
            (Some(text), None) => Ok(Some(text.into_bytes())),
            (None, Some(text)) => {
                let bytes = base64::engine::general_purpose::STANDARD.decode(text.trim());
                bytes.map(Some).map_err(|error| format!("invalid `base64`: {error}"))
            }
            (None, None) => Ok(None),
        }
    }

    /// The files of a key: name, hash and content of each.
    pub(crate) fn files(
        &self,
        name: &str,
        files: &Files,
    ) -> Result<Vec<(String, BlobHash, bytes::Bytes)>, String> {
        let entries = self.0.get(name).and_then(Value::as_array).into_iter().flatten();
        let files = entries.map(|entry| {
            let text = |at: usize| entry.get(at).and_then(Value::as_str);
            let hash = text(1).and_then(|hash| hash.parse::<BlobHash>().ok());
            let (path, hash) =
                text(0).zip(hash).ok_or_else(|| format!("`{name}` names no file"))?;
            let bytes = files.get(&hash).ok_or_else(|| format!("the file `{path}` is missing"))?;
            Ok((path.to_owned(), hash, bytes.clone()))
        });
        files.collect()
    }

    /// The certificates that a script gives a client in the key `tls`.
    pub(crate) fn own_tls(&self) -> Option<Rc<OwnTls>> {
        let tls = Keys(self.0.get("tls").filter(|tls| tls.is_object())?);
        let [ca, cert, key] =
            ["ca", "cert", "key"].map(|name| tls.text(name).filter(|it| !it.is_empty()));
        Some(Rc::new(OwnTls { ca, identity: cert.zip(key) }))
    }

    /// The pairs of a mapping.
    pub(crate) fn pairs(&self, name: &str) -> impl Iterator<Item = (&'a String, String)> {
        let pairs = self.0.get(name).and_then(Value::as_object).into_iter().flatten();
        pairs.map(|(name, value)| {
            (name, value.as_str().map_or_else(|| value.to_string(), str::to_owned))
        })
    }
}

/// The `host:port` of a URL.
pub(crate) fn address_of(url: &Url, port: u16) -> String {
    format!("{}:{}", url.host_str().unwrap_or_default(), url.port().unwrap_or(port))
}

/// `host:port`, or `[address]:port`.
pub(crate) fn host_and_port(text: &str) -> Result<(String, u16), String> {
    let parts = text.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
    match parts {
        Some((host, port)) if !host.is_empty() && !host.contains('/') => {
            Ok((host.trim_matches(['[', ']']).to_owned(), port))
        }
        _ => Err(format!("invalid address `{text}`; write `host:port`")),
    }
}
