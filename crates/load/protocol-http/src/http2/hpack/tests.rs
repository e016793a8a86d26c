use super::*;

/// RFC 7541, appendix C.6: three responses with Huffman coding and a table of 256 bytes.
#[test]
fn the_responses_of_the_rfc_are_decoded() {
    let hex = |text: &str| -> Vec<u8> {
        let digits: Vec<u8> = text.bytes().filter(|b| *b != b' ').collect();
        digits
            .chunks(2)
            .map(|two| u8::from_str_radix(std::str::from_utf8(two).unwrap(), 16).unwrap())
            .collect()
    };
    let mut decoder = Decoder::new();
    decoder.table.resize(256);
    let mut lines = Vec::new();
    for block in [
        "4882 6402 5885 aec3 771a 4b61 96d0 7abe 9410 54d4 44a8 2005 9504 0b81 66e0 82a6 2d1b ff6e 919d 29ad 1718 63c7 8f0b 97c8 e9ae 82ae 43d3",
        "4883 640e ffc1 c0bf",
        "88c1 6196 d07a be94 1054 d444 a820 0595 040b 8166 e084 a62d 1bff c05a 839b d9ab 77ad 94e7 821d d7f2 e6c7 b335 dfdf cd5b 3960 d5af 2708 7f36 72c1 ab27 0fb5 291f 9587 3160 65c0 03ed 4ee5 b106 3d50 07",
    ] {
        decoder
            .decode(&hex(block), |name, value| {
                lines.push(format!(
                    "{}={}",
                    String::from_utf8_lossy(name),
                    String::from_utf8_lossy(value)
                ));
            })
            .unwrap();
    }
    assert_eq!(lines[0], ":status=302");
    assert_eq!(lines[3], "location=https://www.example.com");
    assert_eq!(lines[4], ":status=307");
    assert_eq!(lines[7], "location=https://www.example.com");
    assert_eq!(lines[8], ":status=200");
    assert_eq!(lines[13], "set-cookie=foo=ASDJKHQKBZXOQWEOPIUAXQWEOIU; max-age=3600; version=1");
}

proptest::proptest! {
    #[test]
    fn skipped_blocks_leave_the_same_fields_and_table(
        runs in proptest::collection::vec((0usize..7, 1usize..300), 1..8),
    ) {
        let blocks: [&[u8]; 7] = [
            b"\x88\x76\x05nginx\x61\x03now", // Adds two entries.
            b"\x40\x00\x00", // Adds the smallest entry.
            b"\x88\xbe", // Reads the newest entry.
            b"\x7e\x01x", // Adds an entry with the name of that one.
            b"\xbf\x41\x01y", // Reads, and then adds.
            b"\x3f\x45\x41\x01z", // Shrinks the table.
            b"\x88",
        ];
        let fields = |decoder: &mut Decoder, block: &[u8]| {
            let mut all = Vec::new();
            let read = decoder.decode(block, |name, value| all.push([name, value].join(&0)));
            read.map(|()| all)
        };
        let (mut skipping, mut plain, mut last) = (Decoder::new(), Decoder::new(), Ok(Vec::new()));
        let sent = runs.iter().flat_map(|&(at, times)| std::iter::repeat_n(blocks[at], times));
        for block in [blocks[0]].into_iter().chain(sent).chain([&b"\x89"[..]]) {
            if !skipping.skip_repeated(block) {
                last = fields(&mut skipping, block);
            }
            proptest::prop_assert_eq!(&last, &fields(&mut plain, block));
        }
        for index in 62..200 {
            proptest::prop_assert_eq!(skipping.table.get(index), plain.table.get(index));
        }
    }
}
