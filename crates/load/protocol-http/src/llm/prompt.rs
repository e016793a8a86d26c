//! Prompts of a chosen length that miss every prefix cache.

/// Common words, each of which is one token after a blank.
const WORDS: [&str; 128] = [
    "time", "year", "people", "way", "day", "man", "thing", "woman", "life", "child", "world",
    "school", "state", "family", "group", "country", "problem", "hand", "part", "place", "case",
    "week", "company", "system", "program", "question", "work", "number", "night", "point", "home",
    "water", "room", "mother", "area", "money", "story", "fact", "month", "right", "study", "book",
    "eye", "job", "word", "business", "issue", "side", "kind", "head", "house", "service",
    "friend", "father", "power", "hour", "game", "line", "end", "member", "law", "car", "city",
    "name", "team", "minute", "idea", "body", "back", "face", "level", "office", "door", "health",
    "person", "art", "war", "history", "party", "result", "change", "morning", "reason", "girl",
    "air", "force", "food", "road", "tree", "fire", "light", "music", "paper", "table", "river",
    "field", "green", "small", "large", "early", "young", "old", "good", "new", "long", "great",
    "little", "high", "open", "read", "walk", "run", "move", "live", "bring", "write", "sit",
    "stand", "pay", "meet", "learn", "lead", "watch", "follow", "stop", "speak", "grow", "build",
];

/// Random words, then the text. They ignore the test's seed, or a second run would hit the cache.
pub(super) fn with_words(count: u32, text: Option<&str>) -> String {
    let words = (0..count).map(|_| WORDS[fastrand::usize(..WORDS.len())]);
    words.chain(text).collect::<Vec<_>>().join(" ")
}
