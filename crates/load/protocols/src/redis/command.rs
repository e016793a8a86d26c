//! Commands, with what they mean for the state of a connection and for a cluster.

use hyperscale_protocol::contract::Mark;

/// Commands that get a confirmation for each channel instead of a reply. Each of the last three
/// undoes one of the first three.
pub(super) const CONFIRMED: [&str; 6] =
    ["subscribe", "psubscribe", "ssubscribe", "unsubscribe", "punsubscribe", "sunsubscribe"];
pub(super) const SLOTS: usize = 16_384;

/// Their first argument is not a key. For one that is missing here, a node redirects or answers.
const WITHOUT_KEY: [&str; 28] = [
    "acl",
    "auth",
    "client",
    "cluster",
    "command",
    "config",
    "debug",
    "echo",
    "flushall",
    "flushdb",
    "function",
    "hello",
    "info",
    "keys",
    "latency",
    "ping",
    "psubscribe",
    "publish",
    "pubsub",
    "punsubscribe",
    "scan",
    "script",
    "select",
    "slowlog",
    "subscribe",
    "unsubscribe",
    "wait",
    "waitaof",
];

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Kind {
    Multi,
    Watch,
    Exec,
    Discard,
    Unwatch,
    Reset,
    /// It can fail after a part of its work.
    Script,
    /// It concerns the earlier writes of its connection.
    Wait,
    /// It changes the setting of this name, which a new connection must have too.
    Setting(String),
    /// The word with which its confirmations begin, and the number of channels that get one.
    Confirmed(&'static str, usize),
    Other,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) struct Command {
    pub(super) bytes: Vec<u8>,
    pub(super) kind: Kind,
    /// That of its first key.
    pub(super) slot: Option<u16>,
}

/// CRC-16/XMODEM of a key, or of its hash tag.
fn slot(key: &[u8]) -> u16 {
    let tag = key.iter().position(|byte| *byte == b'{').and_then(|open| {
        let rest = &key[open + 1..];
        rest.iter().position(|byte| *byte == b'}').filter(|end| *end > 0).map(|end| &rest[..end])
    });
    let shift = |sum: u16, _| sum << 1 ^ if sum & 0x8000 == 0 { 0 } else { 0x1021 };
    tag.unwrap_or(key).iter().fold(0, |sum, byte| (0..8).fold(sum ^ u16::from(*byte) << 8, shift))
        & 0x3fff
}

fn first_key<W: AsRef<[u8]>>(name: &str, words: &[W]) -> Option<usize> {
    match name {
        "eval" | "evalsha" | "eval_ro" | "evalsha_ro" | "fcall" | "fcall_ro" | "blmpop"
        | "bzmpop" => (words.get(2)?.as_ref() != b"0").then_some(3),
        "bitop" | "lmpop" | "memory" | "object" | "sintercard" | "xgroup" | "xinfo" | "zdiff"
        | "zinter" | "zintercard" | "zmpop" | "zunion" => Some(2),
        "xread" | "xreadgroup" => {
            Some(1 + words.iter().position(|word| word.as_ref().eq_ignore_ascii_case(b"streams"))?)
        }
        _ => (!WITHOUT_KEY.contains(&name)).then_some(1),
    }
}

impl Command {
    pub(super) fn new<W: AsRef<[u8]>>(words: &[W]) -> Self {
        let mut bytes = format!("*{}\r\n", words.len()).into_bytes();
        for word in words.iter().map(W::as_ref) {
            bytes.extend_from_slice(format!("${}\r\n", word.len()).as_bytes());
            bytes.extend_from_slice(word);
            bytes.extend_from_slice(b"\r\n");
        }
        let word = |at: usize| {
            String::from_utf8_lossy(words.get(at).map_or(&[], W::as_ref)).to_ascii_lowercase()
        };
        let name = word(0);
        let kind = match &*name {
            "multi" => Kind::Multi,
            "watch" => Kind::Watch,
            "exec" => Kind::Exec,
            "discard" => Kind::Discard,
            "unwatch" => Kind::Unwatch,
            "reset" => Kind::Reset,
            "eval" | "evalsha" | "fcall" => Kind::Script,
            "wait" | "waitaof" => Kind::Wait,
            "auth" | "select" | "hello" if words.len() > 1 => Kind::Setting(name.clone()),
            "readonly" | "readwrite" => Kind::Setting("readonly".to_owned()),
            "client" => match &*word(1) {
                "setinfo" => Kind::Setting(word(2)),
                setting @ ("setname" | "tracking" | "no-evict" | "no-touch") => {
                    Kind::Setting(setting.to_owned())
                }
                _ => Kind::Other,
            },
            _ => (CONFIRMED.into_iter().find(|known| *known == name))
                .map_or(Kind::Other, |word| Kind::Confirmed(word, words.len() - 1)),
        };
        let key = first_key(&name, words).and_then(|at| words.get(at));
        Self { bytes, kind, slot: key.map(|key| slot(key.as_ref())) }
    }

    pub(super) const fn mark(&self) -> Option<Mark> {
        match self.kind {
            Kind::Multi | Kind::Watch => Some(Mark::Join),
            Kind::Exec => Some(Mark::Commit),
            Kind::Discard | Kind::Unwatch | Kind::Reset => Some(Mark::Rollback),
            Kind::Setting(_) | Kind::Confirmed(..) | Kind::Script | Kind::Wait | Kind::Other => {
                None
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_are_those_of_the_cluster_specification() {
        assert_eq!(slot(b"123456789"), 0x31c3);
        assert_eq!(slot(b"{user1000}.following"), slot(b"user1000"));
        assert_eq!(slot(b"foo{{bar}}zap"), slot(b"{bar"));
        assert_ne!(slot(b"foo{}{bar}"), slot(b"bar"));
        for words in [
            &["GET", "k"][..],
            &["EVAL", "a", "1", "k"],
            &["XREAD", "COUNT", "1", "STREAMS", "k", "0"],
        ] {
            assert_eq!(Command::new(words).slot, Some(slot(b"k")));
        }
        assert_eq!(Command::new(&["EVAL", "a", "0", "k"]).slot, None);
    }
}
