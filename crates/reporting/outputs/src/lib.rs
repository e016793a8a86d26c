//! Streams the metrics of running tests to files and to metrics backends, such as InfluxDB.
//!
//! There are two families of outputs:
//!
//! - A live [`Output`] gets aggregated metrics. The [`Exporter`] of a job sums its chart windows
//!   into one batch per second (`live`), and each output encodes that batch (`destinations`).
//!   Counts are exact, and percentiles have an error of up to 6 %, as in charts. When late data
//!   updates a second, the second is sent again; backends that add up values get only the increase.
//! - A [`SampleOutput`] gets every measured value, mostly in one of k6's formats. A
//!   [`SampleWriter`] runs these outputs in the process that generates the load (`samples`).
//!
//! Both families share their transports and retries (`delivery`). They send from separate threads
//! and through bounded queues, so a slow backend never slows the load. It loses metrics instead,
//! and each loss is reported in a [`Delivery`] or a [`Loss`].
//!
//! This crate does not know the engine or the cluster: its callers pass in windows and samples.
//!
//! To add a live output, copy `destinations/influxdb.rs` and its tests.

mod delivery;
mod destinations;
mod exporter;
mod live;
mod output;
mod samples;

pub use hyperscale_plan::redact_credentials;

pub use crate::delivery::endpoint::EndpointError;
pub use crate::exporter::{Delivery, Exporter};
pub use crate::output::{InvalidDestination, Output};
pub use crate::samples::SampleOutput;
pub use crate::samples::error::{SettingsError, StartError};
pub use crate::samples::loss::{Loss, LossCause};
pub use crate::samples::variables::Variables;
pub use crate::samples::writer::{SampleWriter, WriterContext};

#[cfg(test)]
mod tests;
