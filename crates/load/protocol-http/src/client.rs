//! The per-core and per-VU state of HTTP and all other protocols.

use std::any::Any;
use std::cell::RefCell;
use std::rc::Rc;

use hyperscale_model::Outcome;
use hyperscale_net::{Dialer, Failure, SCRATCH_BYTES, SlowLink};
use hyperscale_plan::{LoadKind, NetSettings, ProtocolSettings, Secrets, Slice};
use hyperscale_protocol::contract::LateResults;
use hyperscale_protocol::{
    Answer, AnyCall, Context, CoreStates, Files, OpenSessions, PluginRule, Registry, Shared,
    VuContext,
};

use crate::http::connection_set::IdleLimits;
use crate::http::jar::Jar;
use crate::http::session::{HttpClient, Session};
use crate::http::settings::{Cookies, HttpSettings, HttpSettingsError};
use crate::http::turns::{Turn, Turns};

/// The default of `min_connections`. It divides evenly among the usual numbers of replicas.
const MIN_CONNECTIONS_DEFAULT: u32 = 36;

/// The protocols of a core; all but HTTP are started at their first call.
#[derive(Debug)]
pub struct Protocols {
    pub(crate) http: HttpClient,
    pub(crate) secrets: Secrets,
    others: CoreStates,
}

impl Protocols {
    /// Creates the state of a core with the settings of a test.
    ///
    /// # Errors
    /// If the settings are invalid.
    pub fn new(
        shared: Shared,
        settings: &ProtocolSettings,
        secrets: &Secrets,
    ) -> Result<Self, HttpSettingsError> {
        Ok(Self::with_settings(shared, &HttpSettings::read(settings)?, secrets))
    }

    /// Creates the state for single requests of a client, to which no worker rules apply.
    #[must_use]
    pub fn of_client(net: &NetSettings, http: &HttpSettings, secrets: &Secrets) -> Self {
        let dialer = Rc::new(Dialer::new("client".to_owned(), net, secrets, &Rc::default()));
        let scratch = Rc::new(RefCell::new(vec![0; SCRATCH_BYTES].into_boxed_slice()));
        Self::with_settings(
            Shared { dialer, scratch, run: 0, late: LateResults::default() },
            http,
            secrets,
        )
    }

    /// Creates the same protocols with other trusted CAs. See [`Dialer::trusting`].
    #[must_use]
    pub fn trusting(&self, authorities: Option<String>) -> Self {
        let dialer = Rc::new(self.dialer().trusting(authorities));
        let shared = Shared { dialer, ..self.others.shared.clone() };
        let trusting = Self::with_settings(shared, &self.http.settings, &self.secrets);

        if let Some(turns) = self.http.turns.get() {
            trusting.http.turns.get_or_init(|| Turns::new(turns.count));
        }
        trusting
    }

    /// Creates protocols for requests that are not load. They have the test's network settings, but
    /// not its HTTP settings.
    #[must_use]
    pub fn apart_from_load(&self) -> Self {
        let dialer = Rc::new(self.dialer().apart_from_load());
        let shared = Shared { dialer, ..self.others.shared.clone() };
        Self::with_settings(shared, &HttpSettings::default(), &self.secrets)
    }

    /// The secrets of the test.
    #[must_use]
    pub const fn secrets(&self) -> &Secrets {
        &self.secrets
    }

    fn with_settings(shared: Shared, http: &HttpSettings, secrets: &Secrets) -> Self {
        let http = HttpClient::new(http, secrets, &shared.dialer, &shared.scratch);
        Self { http, secrets: secrets.clone(), others: CoreStates::new(shared) }
    }

    /// Executes a call of a protocol other than HTTP.
    ///
    /// # Errors
    /// If no complete response arrives.
    pub fn call<'a>(
        &'a self,
        call: &'a dyn AnyCall,
        sessions: &'a mut Sessions,
        answer: &'a mut Answer<'_>,
    ) -> impl Future<Output = Result<Outcome, Failure>> + 'a {
        let Sessions { http, others } = sessions;
        let has_cookies = self.http.settings.cookies != Cookies::Off;
        let vu = VuContext {
            network: &http.network,
            secrets: &self.secrets,
            http_client: &self.http,
            http_connections: http.connections(&self.http),
            cookies: has_cookies.then_some(&http.cookies as &dyn Any),
            token: http.token.as_deref(),
        };
        call.call(&self.others, others, vu, answer)
    }

    /// Lets the iterations of an arrival rate take turns on connections, unless the test has a pool.
    /// `slice` is this core's share of the load, which may have `vus_max` VUs in all.
    pub fn spread_iterations(&self, slice: &Slice, vus_max: u32) {
        if self.http.pool.is_some() {
            return;
        }
        // A test may limit its VUs because the server accepts only a few connections.
        let default = MIN_CONNECTIONS_DEFAULT.min(vus_max);
        let in_all = self.http.settings.min_connections.unwrap_or(default);

        let on_core = usize::try_from(slice.count(in_all.into())).unwrap_or(1).max(1);
        self.http.turns.get_or_init(|| Turns::new(on_core));
    }

    /// Whether the test sets the number of connections of its arrival rates.
    #[must_use]
    pub const fn has_min_connections(&self) -> bool {
        self.http.settings.min_connections.is_some()
    }

    /// Closes the connections that belong to no VU.
    pub fn close_shared_connections(&self) {
        if let Some(pool) = &self.http.pool {
            pool.connections.close();
        }
        if let Some(turns) = self.http.turns.get() {
            turns.close();
        }
    }

    /// Makes each VU close the connections that its parallel requests leave beyond these limits.
    pub fn limit_idle_connections(&self, limits: IdleLimits) {
        self.http.idle_limits.set(limits);
    }

    /// The dialer, which opens the connections of all protocols.
    #[must_use]
    pub fn dialer(&self) -> &Dialer {
        &self.others.shared.dialer
    }

    /// Results that became known only after their calls had ended.
    #[must_use]
    pub const fn late(&self) -> &LateResults {
        &self.others.shared.late
    }

    /// The context for preparing steps.
    #[must_use]
    pub fn context<'a>(
        &'a self,
        protocols: Registry,
        blobs: &'a Files,
        plugins: &'a [PluginRule],
    ) -> Context<'a> {
        let compression = self.http.settings.compression;
        let credential_origins = self.dialer().credential_origins();
        Context { protocols, blobs, compression, plugins, credential_origins }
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
}

/// The protocol state of a VU.
#[derive(Debug, Default)]
pub struct Sessions {
    pub(crate) http: Session,
    /// The sessions of all protocols but HTTP.
    pub others: OpenSessions,
}

impl Sessions {
    /// The name under which the setup of a test publishes its cookies. No variable can have it.
    pub const PUBLISHED_COOKIES: &'static str = "(cookies)";

    /// The sessions of a VU that has only the cookies of [`Self::export_cookies`]. Returns `None` if
    /// that text is malformed.
    #[must_use]
    pub fn with_cookies(exported: &str) -> Option<Self> {
        let mut sessions = Self::default();
        sessions.http.cookies = Jar::import(exported)?;
        Some(sessions)
    }

    /// The VU's cookies as text for another worker, or `None` if it has none.
    #[must_use]
    pub fn export_cookies(&self) -> Option<String> {
        self.http.cookies.export()
    }

    /// Closes the VU's HTTP connections, unless a pool has them.
    pub fn close_connections(&self) {
        self.http.own_connections.close_http();
        if let Some(turn) = &self.http.turn {
            turn.connections.close_http();
        }
    }

    /// Returns sessions that have only the VU's HTTP and gRPC connections, so that these can outlive
    /// the VU.
    #[must_use]
    pub fn keep_connections(&self) -> Box<Self> {
        let mut kept = Box::<Self>::default();
        kept.adopt_connections(self);
        kept
    }

    /// Continues with the connections of an earlier VU.
    pub fn adopt_connections(&mut self, earlier: &Self) {
        self.http.own_connections = Rc::clone(&earlier.http.own_connections);
    }

    /// Takes the connections whose turn it is, if the load has turns and the VU has none yet.
    #[inline]
    pub fn begin_turn(&mut self, protocols: &Protocols) {
        if let Some(turns) = protocols.http.turns.get() {
            self.http.turn.get_or_insert_with(|| turns.next());
        }
    }

    /// Passes the connections of the VU's turn on to a later iteration.
    #[inline]
    pub fn end_turn(&mut self) {
        self.http.turn = None;
    }

    /// Saves the current cookies as the initial cookies of per-iteration jars.
    pub fn save_initial_cookies(&mut self) {
        self.http.initial_cookies.get_or_insert_default().reset_to(Some(&self.http.cookies));
    }

    /// Starts with copies of another VU's cookies, also in each per-iteration jar.
    pub fn inherit_cookies(&mut self, other: &Self) {
        self.http.cookies.reset_to(Some(&other.http.cookies));
        self.save_initial_cookies();
    }

    /// Resets the jar to the cookies that [`Self::save_initial_cookies`] saved.
    pub fn renew_cookies(&mut self) {
        self.http.cookies.reset_to(self.http.initial_cookies.as_ref());
    }

    /// Empties the jar.
    pub fn clear_cookies(&mut self) {
        self.http.cookies.reset_to(None);
    }

    /// The cookie jar that requests use. Scripts can replace it.
    pub const fn jar(&mut self) -> &mut Jar {
        &mut self.http.cookies
    }

    /// The value of one of the VU's cookies.
    #[must_use]
    pub fn cookie(&self, name: &str) -> Option<String> {
        self.http.cookies.value(name)
    }

    /// The `authorization` header of requests with OAuth.
    pub const fn authorization(&mut self) -> &mut Option<Rc<str>> {
        &mut self.http.token
    }

    /// The bandwidth limit of the connections that the VU opens.
    pub const fn link(&mut self) -> &mut Option<SlowLink> {
        &mut self.http.network.link
    }

    /// Makes all connections of the VU with this number come from one local address.
    pub fn keep_local_address(&mut self, vu: u64) {
        // The conversion fails only beyond four billion VUs. Such a VU has no fixed address.
        self.http.network.source = u32::try_from(vu).ok();
    }

    /// Shares this VU's cookies and connections with a parallel branch.
    pub fn share_with(&self, branch: &mut Self) {
        branch.http.own_connections = Rc::clone(&self.http.own_connections);
        branch.http.turn = self.http.turn.as_ref().map(Turn::for_branch);
        branch.http.cookies = self.http.cookies.clone();
    }
}
