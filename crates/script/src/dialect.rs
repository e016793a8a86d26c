//! The two behaviors that a script can have. [`Difference`](crate::Difference) lists how they
//! differ.

use serde::{Deserialize, Serialize};

/// Whether a script or a command line behaves as in Hyperscale or as in k6. A bundle stores it as
/// a flag.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(from = "bool", into = "bool")]
pub enum Dialect {
    /// The behavior of `hyperscale run`, which accepts more than k6 where the meaning is plain.
    #[default]
    Own,
    /// The behavior of k6.
    K6,
}

impl Dialect {
    pub(crate) fn is_own(&self) -> bool {
        *self == Self::Own
    }
}

impl From<bool> for Dialect {
    fn from(is_k6: bool) -> Self {
        if is_k6 { Self::K6 } else { Self::Own }
    }
}

impl From<Dialect> for bool {
    fn from(dialect: Dialect) -> Self {
        dialect == Dialect::K6
    }
}
