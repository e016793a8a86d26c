//! Reads the metrics of the target's servers during a test.
//!
//! The engine calls [`new_scraper`] for each endpoint of a test, and decides when to scrape. There are
//! three kinds of scrapers, which all produce the same [`Reading`](hyperscale_metrics::Reading)s:
//!
//! - `exporter` downloads one server's metrics. `exposition` parses them, and `tracker` remembers
//!   the previous scrape, to derive rates and to hold back the series that never change.
//! - `prometheus` queries Prometheus, for servers that a worker cannot reach.
//! - `database` reads the statement statistics and the lock waits of PostgreSQL or MySQL.
//!
//! The first two pass their samples to `measures`, which applies the table of `rules`. This crate
//! draws no conclusions: findings and thresholds belong to `results` and `metrics`.

mod database;
mod endpoint;
mod exporter;
mod exposition;
mod measures;
mod prometheus;
mod rules;
mod tracker;

use hyperscale_plan::{Scrape, ScrapeKind};
use hyperscale_protocol::Scraper;
use hyperscale_protocol_http::Protocols;

use crate::database::DatabaseScraper;
use crate::endpoint::Endpoint;
use crate::exporter::ExporterScraper;
use crate::prometheus::PrometheusScraper;

/// Creates the scraper of an endpoint, with the network settings of `protocols`. Its readings carry
/// the name `server`.
#[must_use]
pub fn new_scraper(scrape: &Scrape, server: &str, protocols: &Protocols) -> Box<dyn Scraper> {
    let endpoint = Endpoint::new(scrape, server, protocols);
    match &scrape.kind {
        ScrapeKind::Exporter => Box::new(ExporterScraper::new(endpoint)),
        ScrapeKind::Prometheus(queries) => Box::new(PrometheusScraper::new(endpoint, queries)),
        ScrapeKind::Database => Box::new(DatabaseScraper::new(endpoint)),
    }
}
