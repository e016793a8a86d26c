//! Typed positions in the lists of a plan.

use serde::{Deserialize, Serialize};

macro_rules! index {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(
            Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
        )]
        #[serde(transparent)]
        pub struct $name(pub u16);

        impl $name {
            /// The index as a position in a slice.
            #[must_use]
            pub const fn get(self) -> usize {
                self.0 as usize
            }
        }
    };
}

index! {
    /// Index in [`Plan::data`](crate::Plan::data).
    DataIndex
}
index! {
    /// Index in [`Plan::metrics`](crate::Plan::metrics).
    MetricIndex
}
index! {
    /// Index of a variable of a VU.
    LocalIndex
}
index! {
    /// Index in [`Plan::scripts`](crate::Plan::scripts).
    ScriptIndex
}
