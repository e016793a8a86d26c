//! The commands of `cmd.exe`. It reads carets and variables; the program then splits its command
//! line into words, by the rules of Microsoft's C library.

use super::shell::{Command, Script, is_name_char, percent_name};
use crate::text::{Piece, Text};

/// `is_copied` is for the commands of browsers, which double every backslash.
fn words(line: &Text, is_copied: bool) -> Vec<Text> {
    let (mut all, mut word, mut is_quoted) = (Vec::new(), None::<Text>, false);
    for piece in line.pieces() {
        let Piece::Literal(fixed) = piece else {
            word.get_or_insert_default().push(piece.clone());
            continue;
        };
        let mut chars = fixed.chars().peekable();
        while let Some(c) = chars.next() {
            if !is_quoted && (c == ' ' || c == '\t') {
                all.extend(word.take());
                continue;
            }
            let word = word.get_or_insert_default();
            match c {
                '\\' => {
                    let count = 1 + std::iter::from_fn(|| chars.next_if_eq(&'\\')).count();
                    let is_quote_next = chars.peek() == Some(&'"');
                    let kept = match () {
                        () if is_quote_next => count / 2,
                        () if is_copied => count.div_ceil(2),
                        () => count,
                    };
                    word.push_str(&"\\".repeat(kept));
                    if count % 2 == 1 && chars.next_if_eq(&'"').is_some() {
                        word.push_char('"');
                    }
                }
                '"' if is_quoted && chars.next_if_eq(&'"').is_some() => word.push_char('"'),
                '"' => is_quoted = !is_quoted,
                c => word.push_char(c),
            }
        }
    }
    all.extend(word);
    all
}

impl Script<'_, '_> {
    /// The command line up to a line break or an operator, and whether carets protect its quotes.
    fn command_line(&mut self) -> (Text, bool) {
        let (mut text, mut is_quoted, mut is_copied) = (Text::default(), false, false);
        while let Some(c) =
            self.peek().filter(|c| *c != '\n' && (is_quoted || !"&|><".contains(*c)))
        {
            self.next();
            let assigned = self.rest.find(|c| !is_name_char(c)).map(|end| self.rest.split_at(end));
            let assigned = assigned.filter(|(name, after)| {
                after.starts_with('%') && self.values.contains_key(&name.to_uppercase())
            });
            match c {
                '%' if let Some(name) = assigned.map(|it| it.0).or(percent_name(self.rest)) => {
                    self.take(name.len() + 1);
                    text = text.and(self.value(&name.to_uppercase()));
                }
                '^' if !is_quoted => {
                    // The character after an escaped line break is literal.
                    self.has_line_end();
                    is_copied |= self.peek() == Some('"');
                    self.next().into_iter().for_each(|c| text.push_char(c));
                }
                c => {
                    is_quoted ^= c == '"';
                    text.push_char(c);
                }
            }
        }
        (text, is_copied)
    }

    pub(super) fn read_cmd(&mut self) {
        let mut sign = "";
        while !self.rest.is_empty() {
            let (line, (text, is_copied)) = (self.line, self.command_line());
            let (mut words, before) = (words(&text, is_copied), sign);
            sign = self.take_while(|c| "&|><".contains(c));
            if sign.starts_with('>') {
                words.pop_if(|last| matches!(last.as_literal(), Some("1" | "2")));
            }
            let first = words
                .first()
                .map_or("", Text::literal_prefix)
                .trim_start_matches('@')
                .to_lowercase();
            match &*first {
                _ if before.starts_with('>') => {
                    let file = words.first().map(|it| it.literal_prefix().to_owned());
                    self.commands.push(Command { line, writes: file, ..Command::default() });
                }
                _ if first.starts_with("::") => {}
                "rem" => {}
                _ if before == "|" && !first.starts_with("curl") => {}
                "set"
                    if let (name, Some(value)) =
                        Text::joined(words[1..].to_vec(), " ").split_once('=') =>
                {
                    self.assign(&name.literal_prefix().to_uppercase(), value);
                }
                _ => self.commands.push(Command { line, words, ..Command::default() }),
            }
            if sign.is_empty() {
                self.next();
            }
        }
    }
}
