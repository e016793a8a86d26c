//! The commands of a POSIX shell, with the `$'…'` of bash.

use super::shell::{Command, Input, Script, is_name_char};
use crate::expression::variable;
use crate::text::Text;

/// Maximum nesting of `$(…)`.
const DEPTH_MAX: usize = 8;

/// The JSONPath for a filter of `jq -r` such as `.data.items[0].id`.
fn jq_path(command: &Command) -> Option<String> {
    let words: Vec<&str> = command.words.iter().map(Text::as_literal).collect::<Option<_>>()?;
    let (["jq", "-r", filter] | ["jq", filter, "-r"]) = words[..] else { return None };
    let is_path = filter.chars().all(|c| is_name_char(c) || ".[]".contains(c));
    (is_path && filter.starts_with('.') && !filter.contains("[]"))
        .then(|| format!("${}", filter.trim_end_matches('.').replace(".[", "[")))
}

/// What a command writes, if that is known.
pub(super) fn output_of(command: &Command) -> Option<Input> {
    let (first, rest) = command.words.get(1..)?.split_first().unzip();
    match (command.program(), first.map(Text::literal_prefix), rest.unwrap_or_default()) {
        ("echo", Some("-n"), rest) => Some(Input::Text(Text::joined(rest.to_vec(), " "))),
        ("echo", Some(start), _) if !start.starts_with('-') => {
            Some(Input::Text(Text::joined(command.words[1..].to_vec(), " ").and("\n")))
        }
        ("cat", None, _) => command.input.clone(),
        ("cat", Some(file), []) => Some(Input::File(file.to_owned())),
        ("uuidgen", None, _) => Some(Input::Text(Text::placeholder("uuid()".to_owned()))),
        ("date", Some("+%s"), []) => {
            Some(Input::Text(Text::placeholder("(now / 1000)".to_owned())))
        }
        _ => None,
    }
}

impl Script<'_, '_> {
    /// The value of `$(…)`, or of a command in backticks.
    fn substitution(&mut self, end: char, depth: usize) -> Result<Text, String> {
        let line = self.line;
        if depth == DEPTH_MAX {
            return Err(format!("line {line} nests `$(…)` more than {DEPTH_MAX} times"));
        }
        let mut all = self.pipeline(Some(end), depth + 1)?;
        let is_whole = self.peek() == Some(end);
        while self.peek() != Some(end) {
            self.quoted(line)?;
            self.pipeline(Some(end), depth + 1)?;
        }
        self.next();
        let name = format!("output\n{}", self.rest.len());
        let (path, output) = (all.get(1).and_then(jq_path), all.first().and_then(output_of));
        let content = match output.filter(|_| is_whole && all.len() == 1) {
            Some(Input::Text(text)) => Some(text),
            Some(Input::File(file)) if self.commands.iter().any(|it| it.may_write(&file)) => None,
            Some(Input::File(file)) => (self.test.options.read_file)(&file)
                .and_then(|it| Some(String::from_utf8(it).ok()?.as_str().into())),
            None => None,
        };
        if let Some(text) = content {
            let Some(fixed) = text.as_literal() else {
                let words = vec![Text::from("="), text.trimmed()];
                let output = Some((name.clone(), None));
                self.commands.push(Command { line, words, output, ..Command::default() });
                return Ok(Text::placeholder(variable(&name)));
            };
            return Ok(fixed.trim_end_matches('\n').into());
        }
        let is_curl = all.first().is_some_and(|it| it.program() == "curl");
        if is_whole && is_curl && all.len() == 1 + usize::from(path.is_some()) {
            all.truncate(1);
            all[0].output = Some((name.clone(), path));
            self.commands.append(&mut all);
            return Ok(Text::placeholder(variable(&name)));
        }
        self.commands.extend(all.into_iter().filter(|it| it.program() == "curl"));
        self.note(line, "a value that another program computes is read from the environment");
        Ok(Text::placeholder(variable(&format!("line {line}"))))
    }

    /// The value after a `$`.
    fn expansion(&mut self, depth: usize) -> Result<Text, String> {
        if self.has("(") {
            return self.substitution(')', depth);
        }
        let (line, is_braced) = (self.line, self.has("{"));
        let name = self.take_while(is_name_char);
        if is_braced {
            let change = self.take_while(|c| c != '}');
            self.quoted(line)?;
            match change.strip_prefix(":-").filter(|it| !it.contains(['$', '"', '\'', '`'])) {
                Some(default) if !self.values.contains_key(name) => {
                    return Ok(Text::placeholder(self.test.declare_env(name, Some(default))));
                }
                None if !change.is_empty() => self.note(line, "`${…}` is read as a plain variable"),
                _ => {}
            }
        }
        Ok(match name {
            "" => "$".into(),
            "RANDOM" => Text::placeholder("random_int(0, 32767)".to_owned()),
            _ => self.value(name),
        })
    }

    fn number(&mut self, most: usize, radix: u32) -> Option<u32> {
        let digits = self.rest.chars().take(most).take_while(|c| c.is_digit(radix)).count();
        u32::from_str_radix(self.take(digits), radix).ok()
    }

    /// The text of `$'…'`.
    fn escaped(&mut self) -> Result<String, String> {
        let (line, mut bytes) = (self.line, Vec::new());
        loop {
            let c = match self.quoted(line)? {
                '\'' => break,
                '\\' if self.peek().is_some_and(|c| c.is_digit(8) || c == 'x') => {
                    let byte = if self.has("x") { self.number(2, 16) } else { self.number(3, 8) };
                    bytes.extend(byte.map(|it| it.to_le_bytes()[0]));
                    continue;
                }
                '\\' => match self.quoted(line)? {
                    'u' => self.code_point(),
                    'U' => self.number(8, 16).and_then(char::from_u32).unwrap_or('\u{fffd}'),
                    c @ ('\\' | '\'' | '"' | '?') => c,
                    c if let Some(at) = "abtnvfre".find(c) => {
                        char::from([7, 8, 9, 10, 11, 12, 13, 27][at])
                    }
                    c => {
                        bytes.push(b'\\');
                        c
                    }
                },
                c => c,
            };
            bytes.extend(c.encode_utf8(&mut [0; 4]).bytes());
        }
        String::from_utf8(bytes).or_else(|error| {
            // Firefox writes the characters up to U+00FF as `\xNN`, although it has sent UTF-8.
            let chunks = || error.as_bytes().utf8_chunks();
            if chunks()
                .any(|it| it.invalid().iter().any(|byte| *byte < 0xa0) || it.valid().contains('\0'))
            {
                return Err(format!(
                    "line {line} has binary data; put it into a file, and use --data-binary @FILE"
                ));
            }
            self.note(line, "bytes that are not UTF-8 are read as Latin-1, and sent as UTF-8");
            let latin = |bytes: &[u8]| bytes.iter().copied().map(char::from).collect::<String>();
            Ok(chunks().map(|it| it.valid().to_owned() + &latin(it.invalid())).collect())
        })
    }

    /// The character after `\u`. Firefox writes one beyond U+FFFF as its two halves.
    fn code_point(&mut self) -> char {
        let first = self.number(4, 16).unwrap_or(0xfffd);
        let second =
            ((0xd800..0xdc00).contains(&first) && self.has("\\u")).then(|| self.number(4, 16));
        let units =
            [first].into_iter().chain(second.flatten()).filter_map(|it| u16::try_from(it).ok());
        char::decode_utf16(units).flatten().next().unwrap_or('\u{fffd}')
    }

    /// Text with variables, up to a double quote; without `is_quoted`, to the end.
    fn expanded(&mut self, is_quoted: bool, depth: usize) -> Result<Text, String> {
        let (line, mut text) = (self.line, Text::default());
        while is_quoted || !self.rest.is_empty() {
            match self.quoted(line)? {
                '"' if is_quoted => break,
                '$' => text = text.and(self.expansion(depth)?),
                '`' => text = text.and(self.substitution('`', depth)?),
                '\\' if self.has("\n") => {}
                '\\' if self
                    .peek()
                    .is_some_and(|c| "\\$`".contains(c) || (is_quoted && c == '"')) =>
                {
                    text.push_char(self.quoted(line)?);
                }
                c => text.push_char(c),
            }
        }
        Ok(text)
    }

    /// The next word. An unquoted variable can make it several, or none.
    fn word(&mut self, end: Option<char>, depth: usize) -> Result<Vec<Text>, String> {
        let (line, mut all, mut word) = (self.line, Vec::new(), None::<Text>);
        let is_assignment = self.rest.trim_start_matches(is_name_char).starts_with('=');
        let (mut is_in_braces, mut has_comma) = (false, false);
        while let Some(c) = self.peek().filter(|c| !" \t\n;&|<>".contains(*c) && Some(*c) != end) {
            self.next();
            let piece = match c {
                '\\' if self.has_line_end() => continue,
                '\\' => self.next().map(String::from).unwrap_or_default().as_str().into(),
                '\'' => {
                    let content = self.take_while(|c| c != '\'');
                    self.quoted(line)?;
                    content.into()
                }
                '"' => self.expanded(true, depth)?,
                '$' if self.has("'") => self.escaped()?.as_str().into(),
                '$' | '`' => {
                    let value = if c == '$' {
                        self.expansion(depth)
                    } else {
                        self.substitution('`', depth)
                    }?;
                    let most = if is_assignment { 1 } else { usize::MAX };
                    for (at, part) in value.split(' ', most).into_iter().enumerate() {
                        all.extend(word.take_if(|_| at > 0));
                        if !part.is_empty() {
                            word = Some(word.unwrap_or_default().and(part));
                        }
                    }
                    continue;
                }
                _ => {
                    is_in_braces |= c == '{';
                    has_comma |= is_in_braces && c == ',';
                    if c == '}'
                        && has_comma
                        && !word.as_ref().is_some_and(|it| it.literal_prefix().starts_with("http"))
                    {
                        self.note(line, "braces without quotes are not expanded");
                    }
                    word.get_or_insert_default().push_char(c);
                    continue;
                }
            };
            word = Some(word.unwrap_or_default().and(piece));
        }
        all.extend(word);
        Ok(all)
    }

    /// The text of a here-document, which follows the line.
    fn document(
        &mut self,
        (mark, is_literal): &(String, bool),
        depth: usize,
    ) -> Result<Text, String> {
        let lines = self.rest.split_inclusive('\n').take_while(|line| line.trim() != mark);
        let content = self.take(lines.map(str::len).sum());
        self.take_while(|c| c != '\n');
        if *is_literal {
            return Ok(content.into());
        }
        let after = (std::mem::replace(&mut self.rest, content), self.line);
        let text = self.expanded(false, depth);
        (self.rest, self.line) = after;
        text
    }

    /// Reads `NAME=(…)` or `"${NAME[@]}"`. Returns false if neither comes next.
    fn array(&mut self, words: &mut Vec<Text>, depth: usize) -> Result<bool, String> {
        let used = self
            .rest
            .strip_prefix("\"${")
            .map(|it| it.split_at(it.find(|c| !is_name_char(c)).unwrap_or(0)));
        if let Some((name, _)) = used.filter(|it| it.1.starts_with("[@]}\""))
            && let Some(all) = self.arrays.get(name)
        {
            words.extend_from_slice(all);
            self.take(name.len() + "\"${[@]}\"".len());
            return Ok(true);
        }
        if !self.rest.trim_start_matches(is_name_char).starts_with("=(") {
            return Ok(false);
        }
        let (line, name, mut all) = (self.line, self.take_while(is_name_char), Vec::new());
        self.take(2);
        while !self.has(")") {
            match self.peek().filter(|c| !" \t\n;&|<>".contains(*c)) {
                Some(_) => all.extend(self.word(Some(')'), depth)?),
                None => _ = self.quoted(line)?,
            }
        }
        self.arrays.insert(name.to_owned(), all);
        Ok(true)
    }

    /// Commands that pipes join. It stops before the character that ends them.
    fn pipeline(&mut self, end: Option<char>, depth: usize) -> Result<Vec<Command>, String> {
        let (mut all, mut command, mut document) = (Vec::new(), Command::default(), None);
        loop {
            self.take_while(|c| c == ' ' || c == '\t');
            if command.words.is_empty() {
                command.line = self.line;
            }
            let after_stream = self.rest.trim_start_matches(['1', '2', '&']);
            match self.peek() {
                Some('#') => _ = self.take_while(|c| c != '\n'),
                _ if after_stream.starts_with(['<', '>']) => {
                    let is_error = self.take(self.rest.len() - after_stream.len()) == "2";
                    let sign = self.take_while(|c| "<>&-".contains(c));
                    self.take_while(|c| c == ' ');
                    let is_literal = self.rest.starts_with(['\'', '"', '\\']);
                    let word = Text::joined(self.word(end, depth)?, " ");
                    match sign {
                        "<" => command.input = Some(Input::File(word.literal_prefix().to_owned())),
                        ">" | ">>" if !is_error => {
                            command.writes = Some(word.literal_prefix().to_owned())
                        }
                        "<<<" => command.input = Some(Input::Text(word.and("\n"))),
                        "<<" | "<<-" => {
                            document =
                                Some((all.len(), (word.literal_prefix().to_owned(), is_literal)));
                        }
                        _ => {}
                    }
                }
                _ if self.array(&mut command.words, depth)? => {}
                Some('|') if !self.rest.starts_with("||") => {
                    self.next();
                    self.take_while(char::is_whitespace);
                    all.push(std::mem::take(&mut command));
                }
                Some(c) if !"\n;&|".contains(c) && Some(c) != end => {
                    command.words.extend(self.word(end, depth)?);
                }
                _ => break,
            }
        }
        all.push(command);
        if let Some((at, mark)) = document.filter(|_| self.has("\n")) {
            all[at].input = Some(Input::Text(self.document(&mark, depth)?));
            if end == Some(')') {
                self.take_while(char::is_whitespace);
            }
        }
        Ok(all)
    }

    /// Takes the assignments from the start of a command.
    fn assignments(&mut self, words: &mut Vec<Text>) {
        let prefixes = ["$", "export", "local", "readonly", "time"];
        let is_prefix = |it: &&Text| it.as_literal().is_some_and(|it| prefixes.contains(&it));
        words.drain(..words.iter().take_while(is_prefix).count());
        let assignment = |word: &Text| {
            let (name, value) = word.split_once('=');
            let name =
                name.as_literal().filter(|it| !it.is_empty() && it.chars().all(is_name_char))?;
            Some((name.to_owned(), value?))
        };
        let all: Vec<_> = words.iter().map_while(assignment).collect();
        if all.iter().any(|(name, _)| name.to_lowercase().ends_with("_proxy")) {
            self.test
                .report
                .note_target("", "variables for a proxy are not read; set `defaults.net.proxy`");
        }
        words.drain(..all.len());
        for (name, mut value) in all.into_iter().filter(|_| words.is_empty()) {
            if value.expression().contains("random_int(") {
                let own = format!("{name}\n{}", self.rest.len());
                let words = vec![
                    "=".into(),
                    std::mem::replace(&mut value, Text::placeholder(variable(&own))),
                ];
                self.commands.push(Command {
                    line: self.line,
                    words,
                    output: Some((own, None)),
                    ..Command::default()
                });
            }
            self.assign(&name, value);
        }
    }

    pub(super) fn read_posix(&mut self) -> Result<(), String> {
        let (mut is_fallback, mut end) = (false, None);
        while !self.rest.is_empty() {
            let (mut input, mut is_piped) = (None, false);
            self.take_while(|c| c == ' ' || c == '\t');
            if self.has("(") {
                self.note(self.line, "variables that a subshell sets stay set after it");
                end = Some(')');
            }
            let all = self.pipeline(end, 0)?;
            end.take_if(|_| self.peek() == Some(')'));
            let count = all.len();
            for (at, mut command) in all.into_iter().enumerate() {
                self.assignments(&mut command.words);
                command.input = command.input.or(input);
                input = output_of(&command).filter(|_| at + 1 < count);
                let has_curl = command.words.iter().any(|it| it.as_literal() == Some("curl"));
                if is_fallback && has_curl {
                    self.note(command.line, "left out: a command after `||`");
                } else if has_curl || !(is_piped || is_fallback || input.is_some()) {
                    self.commands.push(command);
                }
                is_piped = true;
            }
            is_fallback = self.has("||");
            if !is_fallback {
                self.next();
            }
        }
        Ok(())
    }
}
