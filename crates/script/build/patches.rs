//! Our changes to QuickJS, grouped by purpose. `docs/internals/quickjs.md` gives the gain of each
//! group, and explains how to upgrade QuickJS.

mod compatibility;
mod interrupts;
mod isolation;
mod speed;

use crate::patch::Group;

/// The groups, in the order in which they are applied. A group's definitions can use those of the
/// groups before it.
pub(crate) const GROUPS: &[Group] = &[
    speed::JSON_PARSE,
    speed::PLAIN_DATA,
    speed::SHAPE_CACHE,
    speed::SPARE_ARENAS,
    speed::INLINING,
    speed::CONTEXT_RELEASE,
    speed::REGEX_PREFIX,
    isolation::COPY_ON_WRITE,
    isolation::MEMORY_LIMITS,
    speed::SPARE_ACCESSORS,
    compatibility::METHOD_NAMES,
    compatibility::MANY_ARGUMENTS,
    compatibility::TIME_ZONE,
    compatibility::LOCAL_TIME,
    compatibility::OLDER_GLIBC,
    interrupts::TIMED_POLLS,
    interrupts::ARRAY_POLLS,
    interrupts::STRING_POLLS,
    interrupts::COMBINING_MARKS,
];
