use bytes::BytesMut;
use proptest::prelude::*;

use crate::broker::state::{ConnectionState, Inbox};
use crate::mqtt::filter::{matches, overlap};
use crate::mqtt::options::Version;
use crate::mqtt::{find_overlap, reader};

#[test]
fn topics_fit_their_filters() {
    for (filter, topic) in
        [("a/+/c", "a//c"), ("a/#", "a"), ("$share/g/é/+", "é/b"), ("$SYS/#", "$SYS/a")]
    {
        assert!(matches(filter, topic), "{filter}");
    }
    assert!(!matches("a/+", "a"));
    assert!(!matches("a", "a/b"));

    assert!(overlap("a/+", "$share/g/+/b"));
    assert!(overlap("a", "a/#"));
    assert!(!overlap("a/+", "a"));
    assert!(!overlap("a/#", "b/#"));
}

proptest! {
    #[test]
    fn a_whole_packet_is_taken_or_refused(
        packet_type: u8,
        body in prop::collection::vec(prop_oneof![0..12_u8, any::<u8>()], 0..24),
    ) {
        for version in [Version::V3, Version::V5] {
            let mut input = BytesMut::new();
            input.extend([packet_type, u8::try_from(body.len()).unwrap()]);
            input.extend(&body);

            let result = reader::read(version, &mut input, &mut ConnectionState::default());

            prop_assert!(result.is_err() || input.is_empty());
        }
    }
}

#[test]
fn a_refused_filter_neither_blocks_another_nor_takes_its_messages() {
    let mut state = ConnectionState::default();
    state.inboxes.resize_with(2, Inbox::default);
    state.inboxes[0].topic = "#".to_owned();
    state.inboxes[0].is_refused = true;
    state.inboxes[1].topic = "a".to_owned();
    state.inboxes[1].resubscribes = true;
    let mut publish_to_a = BytesMut::from(&[0x30, 4, 0, 1, b'a', b'!'][..]);

    reader::read(Version::V3, &mut publish_to_a, &mut state).unwrap();

    assert!(state.pop(1).is_some());
    assert!(find_overlap(&state.inboxes, "a", 1).is_none());
    assert!(find_overlap(&state.inboxes, "#", 0).is_some());
}
