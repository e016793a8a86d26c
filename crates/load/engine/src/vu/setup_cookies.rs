//! Passes the cookies of a test's setup to all later VUs, as one of the setup's published values.

use hyperscale_plan::expr::Value;
use hyperscale_protocol_http::Sessions;

use crate::error::PrepareError;
use crate::vu::Vu;
use crate::work::Work;

/// Returns sessions with the cookies that the setup has published, if it has received any.
pub(crate) fn of_setup(work: &Work) -> Result<Option<Sessions>, PrepareError> {
    let published =
        work.context.layers.values().find_map(|layer| layer.get(Sessions::PUBLISHED_COOKIES));
    match published {
        None => Ok(None),
        Some(Value::Text(text)) => {
            Sessions::with_cookies(text).map(Some).ok_or(PrepareError::SetupCookies)
        }
        Some(_) => Err(PrepareError::SetupCookies),
    }
}

impl Vu {
    /// Gives a new user its own copy of the setup's cookies.
    pub(super) fn inherit_setup_cookies(&mut self) {
        if let Some(of_setup) = &self.run.setup_cookies {
            self.net.sessions.inherit_cookies(of_setup);
        }
    }

    /// Passes the VU's variables on to other workflows, and also its cookies if the plan says so.
    pub(super) fn publish(&mut self) {
        let published = &self.run.workflow().publish;
        if let Some(cookies) =
            published.iter().find(|value| value.name == Sessions::PUBLISHED_COOKIES)
            && let Some(local) = self.locals.get_mut(cookies.local.get())
        {
            *local = self.net.sessions.export_cookies().map(|text| Value::text(&text));
        }
        self.run.publish(&self.locals);
    }
}
