//! Encodes a command, and finds its hash slot and its effect on the state of a connection.

use hyperscale_protocol::contract::Mark;

/// Each command that subscribes, with the command that undoes it.
pub(super) const SUBSCRIPTION_COMMANDS: [(&str, &str); 3] =
    [("subscribe", "unsubscribe"), ("psubscribe", "punsubscribe"), ("ssubscribe", "sunsubscribe")];
/// The number of hash slots in a cluster.
pub(super) const SLOTS: u16 = 16_384;
/// The polynomial of CRC-16/XMODEM, with which a cluster hashes keys.
const CRC_POLYNOMIAL: u16 = 0x1021;

/// Commands whose first argument is not a key. The list need not be complete: a node that gets
/// such a command by mistake either runs or redirects it.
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

/// Commands that a replica can serve. Any other command goes to the primary.
const READS: &str = "bitcount bitfield_ro bitpos dump eval_ro evalsha_ro exists expiretime \
    fcall_ro geodist geohash geopos georadius_ro georadiusbymember_ro geosearch get getbit \
    getrange hexists hexpiretime hget hgetall hkeys hlen hmget hpexpiretime hpttl hrandfield \
    hscan hstrlen httl hvals json.get json.mget lcs lindex llen lpos lrange memory mget object \
    pexpiretime pfcount pttl scard sdiff sinter sintercard sismember smembers smismember sort_ro \
    srandmember sscan strlen substr sunion touch ttl type xinfo xlen xpending xrange xread \
    xrevrange zcard zcount zdiff zinter zintercard zlexcount zmscore zrandmember zrange \
    zrangebylex zrangebyscore zrank zrevrange zrevrangebylex zrevrangebyscore zrevrank zscan \
    zscore zunion";
/// How the names of blocking commands begin, such as `BLPOP` and `XREADGROUP`.
const BLOCKING_PREFIXES: [&[u8]; 5] = [b"bl", b"br", b"bz", b"wait", b"xread"];

/// The commands that the client must treat specially.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Kind {
    Multi,
    Watch,
    Exec,
    Discard,
    Unwatch,
    Reset,
    /// A script or a function, which can fail after a part of its work.
    Script,
    /// Waits until the earlier writes of the same connection are replicated or persisted.
    Wait,
    /// Changes the connection setting with this name, which a new connection must get too.
    Setting(String),
    /// Subscribes or unsubscribes. Instead of one reply, the server sends a confirmation for each
    /// channel, which begins with the name of the command.
    Subscription {
        name: &'static str,
        channels: usize,
    },
    /// Manages one node, like `SHUTDOWN`, so it must never run on another node instead.
    Admin,
    Other,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) struct Command {
    /// The command as it is sent.
    pub(super) bytes: Vec<u8>,
    pub(super) kind: Kind,
    /// The hash slot of the first key, or `None` if there is no key.
    pub(super) slot: Option<u16>,
}

impl Command {
    /// Encodes a name and its arguments as a RESP array of bulk strings.
    pub(super) fn new<W: AsRef<[u8]>>(words: &[W]) -> Self {
        let mut bytes = format!("*{}\r\n", words.len()).into_bytes();
        for word in words.iter().map(W::as_ref) {
            bytes.extend_from_slice(format!("${}\r\n", word.len()).as_bytes());
            bytes.extend_from_slice(word);
            bytes.extend_from_slice(b"\r\n");
        }

        let name = lowercase_word(words, 0);
        let key = first_key_index(&name, words).and_then(|index| words.get(index));
        Self { bytes, kind: classify(&name, words), slot: key.map(|key| slot(key.as_ref())) }
    }

    /// The name as the test has written it. It follows the lengths of the array and of the name.
    pub(super) fn name(&self) -> &[u8] {
        self.bytes.split(|byte| *byte == b'\n').nth(2).unwrap_or_default().trim_ascii_end()
    }

    pub(super) fn is_read(&self) -> bool {
        let name = self.name();
        READS.split(' ').any(|read| name.eq_ignore_ascii_case(read.as_bytes()))
    }

    /// Whether a healthy server may take a long time to reply.
    pub(super) fn may_block(&self) -> bool {
        let name = self.name();
        BLOCKING_PREFIXES.iter().any(|prefix| {
            name.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix))
        })
    }

    pub(super) fn can_log_in(&self) -> bool {
        matches!(&self.kind, Kind::Setting(name) if name == "auth" || name == "hello")
    }

    /// How the command affects a transaction.
    pub(super) const fn mark(&self) -> Option<Mark> {
        match self.kind {
            Kind::Multi | Kind::Watch => Some(Mark::Join),
            Kind::Exec => Some(Mark::Commit),
            Kind::Discard | Kind::Unwatch | Kind::Reset => Some(Mark::Rollback),
            Kind::Setting(_)
            | Kind::Subscription { .. }
            | Kind::Script
            | Kind::Wait
            | Kind::Admin
            | Kind::Other => None,
        }
    }
}

/// Returns an empty string if there is no such word.
fn lowercase_word<W: AsRef<[u8]>>(words: &[W], index: usize) -> String {
    String::from_utf8_lossy(words.get(index).map_or(&[], W::as_ref)).to_ascii_lowercase()
}

/// Finds the kind of a command. `name` is the first of its `words`, in lower case. The client
/// replays only the latest `Setting` of each name on a new connection.
fn classify<W: AsRef<[u8]>>(name: &str, words: &[W]) -> Kind {
    match name {
        "multi" => Kind::Multi,
        "watch" => Kind::Watch,
        "exec" => Kind::Exec,
        "discard" => Kind::Discard,
        "unwatch" => Kind::Unwatch,
        "reset" => Kind::Reset,
        // The `_ro` variants are omitted, because they cannot change data before they fail.
        "eval" | "evalsha" | "fcall" => Kind::Script,
        "wait" | "waitaof" => Kind::Wait,

        "bgrewriteaof" | "bgsave" | "config" | "debug" | "failover" | "flushall" | "flushdb"
        | "module" | "replicaof" | "save" | "shutdown" | "slaveof" => Kind::Admin,
        "acl" | "cluster" => match &*lowercase_word(words, 1) {
            "info" | "keyslot" | "nodes" | "shards" | "slots" | "whoami" => Kind::Other,
            _ => Kind::Admin,
        },
        "function" | "script" => match &*lowercase_word(words, 1) {
            "delete" | "flush" | "kill" => Kind::Admin,
            _ => Kind::Other,
        },

        // Without an argument, these commands change nothing.
        "auth" | "select" | "hello" if words.len() > 1 => Kind::Setting(name.to_owned()),
        // These two undo each other, so they are one setting.
        "readonly" | "readwrite" => Kind::Setting("readonly".to_owned()),
        "client" => match &*lowercase_word(words, 1) {
            "kill" | "pause" | "unblock" | "unpause" => Kind::Admin,
            // Each attribute, such as `lib-name`, is a setting of its own.
            "setinfo" => Kind::Setting(lowercase_word(words, 2)),
            setting @ ("setname" | "tracking" | "no-evict" | "no-touch") => {
                Kind::Setting(setting.to_owned())
            }
            _ => Kind::Other,
        },

        _ => match subscription_command(name.as_bytes()) {
            Some(name) => Kind::Subscription { name, channels: words.len() - 1 },
            None => Kind::Other,
        },
    }
}

/// Looks up a lowercase word among the [`SUBSCRIPTION_COMMANDS`].
pub(super) fn subscription_command(word: &[u8]) -> Option<&'static str> {
    for (subscribe, unsubscribe) in SUBSCRIPTION_COMMANDS {
        if word == subscribe.as_bytes() {
            return Some(subscribe);
        }
        if word == unsubscribe.as_bytes() {
            return Some(unsubscribe);
        }
    }
    None
}

fn first_key_index<W: AsRef<[u8]>>(name: &str, words: &[W]) -> Option<usize> {
    match name {
        // The second argument is the number of keys that follow.
        "eval" | "evalsha" | "eval_ro" | "evalsha_ro" | "fcall" | "fcall_ro" | "blmpop"
        | "bzmpop" => (words.get(2)?.as_ref() != b"0").then_some(3),
        // A subcommand or the number of keys comes first.
        "bitop" | "lmpop" | "memory" | "object" | "sintercard" | "xgroup" | "xinfo" | "zdiff"
        | "zinter" | "zintercard" | "zmpop" | "zunion" => Some(2),
        "xread" | "xreadgroup" => {
            Some(1 + words.iter().position(|word| word.as_ref().eq_ignore_ascii_case(b"streams"))?)
        }
        _ => (!WITHOUT_KEY.contains(&name)).then_some(1),
    }
}

/// The hash slot of a key, as the Redis Cluster specification defines it.
fn slot(key: &[u8]) -> u16 {
    let mut crc: u16 = 0;
    for byte in hash_tag(key).unwrap_or(key) {
        crc ^= u16::from(*byte) << 8;
        for _ in 0..8 {
            let feedback = if crc & 0x8000 == 0 { 0 } else { CRC_POLYNOMIAL };
            crc = (crc << 1) ^ feedback;
        }
    }
    crc % SLOTS
}

/// The text in the first braces of a key, unless it is empty. Keys with equal tags share a slot.
fn hash_tag(key: &[u8]) -> Option<&[u8]> {
    let open = key.iter().position(|byte| *byte == b'{')?;
    let rest = &key[open + 1..];
    let length = rest.iter().position(|byte| *byte == b'}')?;
    (length > 0).then(|| &rest[..length])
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
