//! What held a load thread back.

use serde::{Deserialize, Serialize};

/// Shares of a window in which a load thread could not send load, in thousandths.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Strain {
    /// It ran the init code of new VUs.
    pub init: u16,
}

impl Strain {
    /// Keeps the worse of two threads or windows.
    pub fn join(&mut self, other: Self) {
        self.init = self.init.max(other.init);
    }
}
