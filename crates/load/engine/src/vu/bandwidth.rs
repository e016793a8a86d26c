//! Gives a VU the bandwidth limit of its workflow.

use hyperscale_net::SlowLink;
use hyperscale_plan::Bandwidth;

use crate::run::Run;
use crate::vu::Vu;

impl Run {
    /// The limit of each VU, if the workflow has one.
    pub(crate) fn bandwidth(&self) -> Option<Bandwidth> {
        self.plan().net.bandwidth.as_ref()?.of_workflow(&self.workflow().name)
    }
}

impl Vu {
    /// Applies the limit, if there is one, to the VU's connections and to its default timeout.
    pub(super) fn limit_bandwidth(&mut self) {
        let Some(bandwidth) = self.run.bandwidth() else { return };

        // A VU that returns after a ramp-down keeps the link of its open connections, and a helper
        // takes the link of its owner.
        let known = self.net.sessions.link().take().or_else(|| self.control.link.take());
        let link = known.unwrap_or_else(|| SlowLink::new(bandwidth));

        let limits = self.run.plan().net.bandwidth.as_ref();
        if let Some(timeout) = limits.and_then(|limits| limits.implied_timeout) {
            self.watchdog.extend_while_saturated(timeout, link.clone());
        }
        *self.control.link.borrow_mut() = Some(link.clone());
        *self.net.sessions.link() = Some(link);
    }
}
