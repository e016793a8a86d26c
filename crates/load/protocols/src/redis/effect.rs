//! Decides from a reply whether a command may have changed data, so that repeating it is unsafe.

use crate::redis::command::{Command, Kind};
use crate::redis::connection::Reply;

/// The prefixes of the errors that Redis returns instead of running a script. Any other error may
/// come from the script itself.
const ERRORS_BEFORE_SCRIPT: [&str; 13] = [
    "ASK ",
    "BUSY ",
    "CLUSTERDOWN ",
    "CROSSSLOT ",
    "ERR Function not found",
    "ERR wrong number",
    "LOADING ",
    "MASTERDOWN ",
    "MOVED ",
    "NOAUTH ",
    "NOPERM ",
    "NOSCRIPT ",
    "TRYAGAIN ",
];

/// Whether the server may have run any of these commands. Each command has one reply.
pub(super) fn any_has_effect(commands: &[Command], replies: &[Reply]) -> bool {
    commands.iter().zip(replies).any(|(command, reply)| has_effect(command, reply))
}

fn has_effect(command: &Command, reply: &Reply) -> bool {
    match command.kind {
        Kind::Multi | Kind::Watch | Kind::Discard | Kind::Unwatch => false,
        // Null means that the transaction was aborted, because a watched key had changed.
        Kind::Exec => !reply.is_refusal() && !reply.is_null(),
        // A script can fail halfway. An error with a source location shows that it has started.
        Kind::Script if let Some(error) = &reply.error => {
            ["user_script", "user_function"].iter().any(|location| error.contains(location))
                || !ERRORS_BEFORE_SCRIPT.iter().any(|prefix| error.starts_with(prefix))
        }
        _ => !reply.is_refusal() && !reply.is_queued,
    }
}
