use super::super::scan::scan;
use super::*;

const SCALARS: [&str; 12] =
    ["0", "7", "1200", "0.5", "12.250", "-0", "-1.5e+3", "2E7", "0.1e-2", "true", "false", "null"];
const IN_STRINGS: [&str; 10] =
    ["a", "é", "\\\\", "\\\"", "\\n", "\\u00e9", "{[", "]}", ",: ", "0123456789.0123456789"];
const NOISE: [&str; 24] = [
    "", "\"", "\\", ",", ":", "[", "]", "{", "}", "0", "1", ".", "e", "-", " ", "\n", "\0", "\x0c",
    "\"\"", "\"a\":", "[]", "true", "\\\"", "\x1b",
];

fn string(random: &mut fastrand::Rng) -> String {
    let count = if random.u8(..8) == 0 { random.usize(..40) } else { random.usize(..3) };
    let parts: String = (0..count).map(|_| random.choice(IN_STRINGS).unwrap()).collect();
    format!("\"{parts}{}\"", "x".repeat(if random.u8(..20) == 0 { 150 } else { 0 }))
}

fn padded(random: &mut fastrand::Rng, text: &str) -> String {
    let mut blanks = || match random.u8(..40) {
        0 => " ".repeat(random.usize(..140)),
        1..6 => random.choice([" ", "\n\t", "\r\n"]).unwrap().to_owned(),
        _ => String::new(),
    };
    format!("{}{text}{}", blanks(), blanks())
}

fn value(random: &mut fastrand::Rng, depth: usize) -> String {
    let kind = random.usize(if depth == 0 { 3..5 } else { 0..if depth > 3 { 3 } else { 5 } });
    let members = |random: &mut fastrand::Rng| {
        let count = random.usize(..5);
        let member = |_| {
            let name = string(random);
            let name = if kind == 4 { padded(random, &name) + ":" } else { String::new() };
            name + &value(random, depth + 1)
        };
        (0..count).map(member).collect::<Vec<_>>()
    };
    let text = match kind {
        0 if random.u8(..30) == 0 => format!("1{0}.{0}1", "0".repeat(random.usize(..140))),
        0 | 1 => random.choice(SCALARS).unwrap().to_owned(),
        2 => string(random),
        3 => format!("[{}]", members(random).join(",")),
        _ => format!("{{{}}}", members(random).join(",")),
    };
    padded(random, &text)
}

#[test]
fn blocks_and_single_bytes_give_the_same_index() {
    let cases =
        std::env::var("HYPERSCALE_FUZZ_CASES").map_or(20_000, |cases| cases.parse().unwrap());
    let (mut random, mut valid) = (fastrand::Rng::with_seed(1), 0);
    for _ in 0..cases {
        let mut text = " ".repeat(random.usize(..BLOCK_BYTES)) + &value(&mut random, 0);
        for _ in 0..random.usize(..3) {
            let at = text.floor_char_boundary(random.usize(..=text.len()));
            let end = text.ceil_char_boundary(at + random.usize(..3));
            text.replace_range(at..end, random.choice(NOISE).unwrap());
        }
        let mut expected = Vec::new();
        let is_valid = scan(text.as_bytes(), &mut expected).is_ok() && !expected.is_empty();
        let expected = is_valid.then_some(expected);

        assert_eq!(spans(text.as_bytes()), expected, "{text:?}");
        assert_eq!(super::super::fastest_spans(text.as_bytes()), expected, "{text:?}");
        valid += usize::from(is_valid);
    }
    assert!((cases / 4..cases * 3 / 4).contains(&valid), "{valid}");
}

#[test]
fn the_deepest_nesting_is_that_of_single_bytes() {
    let nested = |depth| "[".repeat(depth) + &"]".repeat(depth);

    assert_eq!(spans(nested(DEPTH_MAX).as_bytes()).map(|all| all.len()), Some(DEPTH_MAX));
    assert_eq!(spans(nested(DEPTH_MAX + 1).as_bytes()), None);
}
