//! The HTTP client of a core: the test's settings, and the resources that its VUs share.

use std::cell::{Cell, OnceCell, RefCell};
use std::rc::Rc;

use hyperscale_model::Outcome;
use hyperscale_net::{Dialer, Failure, Origin};
use hyperscale_plan::Secrets;
use hyperscale_protocol::{Trace, VuContext};

use crate::http::connection_set::IdleLimits;
use crate::http::multiplexed::Connector;
use crate::http::pool::Pool;
use crate::http::request::PreparedRequest;
use crate::http::settings::{Connections, HttpSettings, HttpVersion};
use crate::http::traceparent;
use crate::http::traceparent::Tracer;
use crate::http::turns::Turns;

/// The HTTP state that the VUs of a core share.
#[derive(Debug)]
pub(crate) struct HttpClient {
    pub(crate) settings: HttpSettings,
    pub(super) secrets: Secrets,
    pub(super) dialer: Rc<Dialer>,
    /// Present if the VUs share their connections.
    pub(crate) pool: Option<Pool>,
    /// Present if the iterations of an arrival rate take turns on connections.
    pub(crate) turns: OnceCell<Rc<Turns>>,
    pub(crate) idle_limits: Cell<IdleLimits>,
    /// The read buffer of all connections.
    pub(super) scratch: Rc<RefCell<Box<[u8]>>>,
    /// Numbers constant requests, so that HTTP/2 connections can cache their encoded headers.
    pub(super) next_request_index: Cell<usize>,
    /// Present if the test sends `traceparent` headers.
    tracer: Option<Tracer>,
}

impl HttpClient {
    #[must_use]
    pub(crate) fn new(
        settings: &HttpSettings,
        secrets: &Secrets,
        dialer: &Rc<Dialer>,
        scratch: &Rc<RefCell<Box<[u8]>>>,
    ) -> Self {
        Self {
            settings: settings.clone(),
            secrets: secrets.clone(),
            dialer: Rc::clone(dialer),
            pool: match settings.connections {
                Connections::PerVu => None,
                Connections::Pool { size } => Some(Pool::new(size)),
            },
            turns: OnceCell::new(),
            idle_limits: Cell::new(IdleLimits::NONE),
            scratch: Rc::clone(scratch),
            next_request_index: Cell::new(0),
            tracer: settings.traces.map(Tracer::new),
        }
    }

    /// A client with the same settings and no connections.
    pub(crate) fn without_connections(&self) -> Self {
        Self::new(&self.settings, &self.secrets, &self.dialer, &self.scratch)
    }

    /// The client of a VU's core.
    pub(crate) fn of<'a>(vu: VuContext<'a>) -> Result<&'a Self, Failure> {
        let http = vu.http_client.downcast_ref();
        http.ok_or_else(|| Failure::new(Outcome::Protocol, "there is no HTTP client"))
    }

    /// Returns the `traceparent` header to add to a request, and records its trace ID in `trace`.
    /// Redirects keep that ID. Returns `None` if tracing is off or the step sets the header itself.
    #[inline]
    pub(super) fn traceparent(
        &self,
        prepared: &PreparedRequest,
        trace: &Trace,
    ) -> Option<Box<str>> {
        Self::traceparent_of(self.tracer.as_ref()?, prepared, trace)
    }

    #[inline(never)]
    fn traceparent_of(
        tracer: &Tracer,
        prepared: &PreparedRequest,
        trace: &Trace,
    ) -> Option<Box<str>> {
        if let Some(own) = prepared.header(traceparent::NAME) {
            trace.rare().id.set(traceparent::parse(own));
            return None;
        }
        let id = trace.id().unwrap_or_else(|| tracer.begin());
        trace.rare().id.set(Some(id));
        Some(tracer.header(id).into())
    }

    pub(super) fn connector(&self) -> Connector<'_> {
        Connector { settings: &self.settings, dialer: &self.dialer, scratch: &self.scratch }
    }

    /// Whether HTTP/2 or HTTP/3 may be used with an origin.
    pub(super) const fn may_multiplex(&self, origin: &Origin) -> bool {
        match self.settings.version {
            HttpVersion::V1 => false,
            HttpVersion::Auto => origin.is_tls,
            HttpVersion::V2 | HttpVersion::V3 => true,
        }
    }
}
