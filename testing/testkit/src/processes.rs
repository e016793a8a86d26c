//! Helpers for tests of real processes. Each such test starts by creating a [`World`].

#![expect(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a test that cannot go on has failed"
)]
#![expect(missing_docs, reason = "helpers whose names say it all")]

mod account;
mod http;
mod length;
mod link;
mod nodes;
mod ports;
mod process;
mod receiver;
mod recorder;
mod small_cluster;
mod stalls;
mod summary;
mod times;
mod tokens;
mod turns;
mod world;

pub use account::{adds_up, missing};
pub use http::{get_json, http, try_http};
pub use length::{is_long, is_nightly, is_soak};
pub use link::{Link, LinkState};
pub use nodes::{Control, Target, TargetCounters};
pub use ports::free_addresses;
pub use process::{Ended, Lines, Process, WITHIN, now, until};
pub use receiver::{Received, Receiver, http_response};
pub use recorder::Recorder;
pub use small_cluster::{LEASE, SmallCluster, pass};
pub use stalls::StallWatch;
pub use summary::{assert_kept, is_whole, outcomes, read_json, sums_up};
pub use times::record_time;
pub use tokens::{authorization_line, local_token};
pub use world::World;
