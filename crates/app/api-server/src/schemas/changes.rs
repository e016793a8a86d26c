//! Schemas for changes of the cluster: its voters, and backups of its history.

use super::{
    Named, any_object, count, job_id, list, named, node_id, optional, or_null, strict, text,
};

pub(super) fn schemas() -> [Named; 3] {
    let resize = [
        ("datacenter", or_null(text("Datacenter whose managers are meant; the gates if absent."))),
        ("voters", count("Number of voters, from 1 to 7.")),
        (
            "nodes",
            list(
                node_id("Node ID"),
                "Nodes that shall vote. For fewer voters than now, all that keep their vote.",
            ),
        ),
    ];
    let archive = [
        ("runs", list(any_object("A stored result with its checksum."), "Finished runs.")),
        ("marks", list(any_object("A note or baseline."), "Notes and baselines of these runs.")),
        ("damaged", list(job_id(), "Runs that are left out because their results are damaged.")),
        ("next", or_null(text("Job ID after which the next part begins; null in the last one."))),
    ];
    let restored = [
        ("added", count("Runs that were added.")),
        ("known", count("Runs that the history had already.")),
        ("expired", count("Runs that the retention of the history does not keep.")),
    ];
    [
        strict(optional(named("Resize", "Voters of a ledger.", resize), &["datacenter", "nodes"])),
        strict(optional(named("Archive", "Part of a backup.", archive), &["damaged", "next"])),
        named("Restored", "Outcome of restoring a part of a backup.", restored),
    ]
}
