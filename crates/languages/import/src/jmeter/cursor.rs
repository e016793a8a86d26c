//! Cursors: variables that count how often a data set, a counter, or a controller has been reached.
//!
//! A cursor starts at -1 and advances before each use, so its first value is 0. A cursor that all
//! threads share takes its values from `sequence()`.
//!
//! JMeter can also share a cursor between thread groups, but each workflow has its own sequences.
//! So a later group adds an *offset*: the number of values that the earlier groups will use, if
//! that can be computed.

use super::Reader;
use super::scope::Scope;
use super::steps::assign;
use super::tree::Element;
use crate::expression::{string_literal, variable};

/// The value of a cursor that has never advanced.
pub(super) const BEFORE_FIRST: &str = "-1";

/// Which threads advance the same cursor.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Sharing {
    PerThread,
    PerGroup,
    AllThreads,
}

impl Sharing {
    /// Returns the sharing of an element that has only a checkbox such as "Per User".
    pub(super) const fn per_thread_if(is_per_thread: bool) -> Self {
        if is_per_thread { Self::PerThread } else { Self::AllThreads }
    }
}

impl Reader<'_, '_, '_> {
    /// Adds a pending step that advances a cursor, and returns an expression for the cursor.
    pub(super) fn advance_cursor(&mut self, cursor: &str, sharing: Sharing) -> String {
        self.set_initial_value(cursor, BEFORE_FIRST);

        let next = if sharing != Sharing::PerThread && self.group.threads > 1 {
            // The name appears in the test file, so a data set's `shareMode.all` becomes `of all`.
            let sequence = cursor.replace('\n', " ").replace(" shareMode.", " of ");
            format!("sequence({})", string_literal(&sequence))
        } else {
            format!("{} + 1", variable(cursor))
        };
        self.pending_steps.push(assign(cursor, &next));
        variable(cursor)
    }

    /// Like [`Self::advance_cursor`], for a cursor that starts from 0 in each thread group.
    pub(super) fn advance_cursor_without_offset(
        &mut self,
        cursor: &str,
        sharing: Sharing,
        element: &Element,
    ) -> String {
        if sharing == Sharing::AllThreads && self.cursor_offsets.contains_key(cursor) {
            self.note_difference(element, "each thread group counts for itself");
        }
        self.mark_cursor_unpredictable(cursor);
        self.advance_cursor(cursor, sharing)
    }

    /// Records that this thread group advances a cursor an unknown number of times.
    pub(super) fn mark_cursor_unpredictable(&mut self, cursor: &str) {
        self.group.cursor_advances.insert(cursor.to_owned(), None);
    }

    /// Records that each pass of a scope advances a cursor, and returns the cursor's offset. Only a
    /// cursor that all thread groups share has an offset other than 0.
    pub(super) fn register_cursor_use(
        &mut self,
        cursor: &str,
        sharing: Sharing,
        scope: &Scope<'_>,
        element: &Element,
    ) -> u64 {
        if sharing != Sharing::AllThreads {
            return 0;
        }

        let advances = self.group.cursor_advances.entry(cursor.to_owned()).or_insert(Some(0));
        *advances = if scope.is_in_loop_or_branch { None } else { advances.map(|count| count + 1) };

        // The entry is missing if no earlier group uses the cursor, and `None` if the use varies.
        let offset = self.cursor_offsets.get(cursor).copied().unwrap_or(Some(0));
        if offset.is_none() {
            let message = "a thread group starts at the first row or number, not where others are";
            self.note_difference(element, message);
        }
        offset.unwrap_or(0)
    }

    /// Adds the values that the current thread group uses to the offsets for later groups.
    pub(super) fn update_cursor_offsets(&mut self) {
        for (cursor, advances) in std::mem::take(&mut self.group.cursor_advances) {
            let offset = self.cursor_offsets.entry(cursor).or_insert(Some(0));
            *offset = match (*offset, advances, self.group.iterations) {
                (Some(earlier), Some(advances), Some(iterations)) => {
                    Some(earlier + advances * iterations * self.group.threads)
                }
                _ => None,
            };
        }
    }
}
