//! Schemas for the letters of a locustfile's coordinator.

use super::{Named, count, list, named, node_id, reference, strict, text};

pub(super) fn schemas() -> [Named; 2] {
    let letter = [
        ("manager", node_id("Manager that relays it")),
        ("worker", node_id("Worker of the process")),
        ("core", count("Number of the core that the process belongs to.")),
        ("data", text("Up to 256 KiB, in Base64.")),
    ];
    let letters = [("letters", list(reference("Letter"), "Oldest first."))];
    [
        strict(named("Letters", "Letters in either direction.", letters)),
        strict(named("Letter", "A datagram, which may be lost or repeated.", letter)),
    ]
}
