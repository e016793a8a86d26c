//! Window data that a core collects outside its recorder.

use std::cell::{Cell, RefCell};
use std::time::Instant;

use hyperscale_metrics::{CheckIndex, ErrorTable, Reading, RowBatch};

use crate::record::credentials::KnownCredentials;
use crate::record::examples::Examples;
use crate::record::open_requests::OpenRequests;
use crate::record::responses::Responses;
use crate::record::screenshots::SavedScreenshots;
use crate::record::slowest::Slowest;
use crate::record::waits::EndedWaits;
use crate::record::window::OpenWindow;

/// The checks of one try, each with whether it has passed.
pub(crate) type CheckResults = Vec<(CheckIndex, bool)>;

#[derive(Debug, Default)]
pub(crate) struct WindowExtras {
    /// The window into which the core counts, once it has started.
    pub(crate) window: Cell<Option<OpenWindow>>,
    pub(crate) open_requests: RefCell<OpenRequests>,
    pub(crate) responses: Responses,
    pub(crate) waits: RefCell<EndedWaits>,
    /// Present while a try is evaluated that may be repeated.
    pub(crate) held_checks: RefCell<Option<CheckResults>>,
    pub(crate) slowest: RefCell<Slowest>,
    pub(crate) examples: RefCell<Examples>,
    pub(crate) errors: RefCell<ErrorTable>,
    pub(crate) credentials: KnownCredentials,
    pub(crate) screenshots: RefCell<SavedScreenshots>,
    pub(crate) saved_rows: RefCell<Vec<RowBatch>>,
    /// Scraped since the last window.
    pub(crate) readings: RefCell<Vec<Reading>>,
    /// The end of the last window in which a request ended.
    pub(crate) requested_at: Cell<Option<Instant>>,
}
