//! The commands of PowerShell. `Invoke-WebRequest` becomes the curl command that does the same.

use super::shell::{Command, Script, is_name_char};
use crate::text::Text;

/// A word. For one with brackets, `text` is its code and `values` are the strings within them.
#[derive(Debug, Default)]
struct Word {
    text: Text,
    values: Vec<Text>,
    /// The name of the variable with which it begins.
    variable: Option<String>,
}

/// The settings of a `WebRequestSession`, as arguments of curl.
type Session = Vec<Text>;

/// Headers that Chrome writes for the pseudo-headers of HTTP/2.
const PSEUDO_HEADERS: [&str; 4] = ["authority", "method", "path", "scheme"];

impl Script<'_, '_> {
    /// The name of the variable after a `$`, in capitals.
    fn variable_name(&mut self) -> String {
        let is_braced = self.has("{");
        if self.rest.get(..4).is_some_and(|it| it.eq_ignore_ascii_case("env:")) {
            self.take(4);
        }
        let name = self.take_while(is_name_char).to_uppercase();
        _ = is_braced && self.has("}");
        name
    }

    fn dollar(&mut self) -> Text {
        let mut units = Vec::new();
        while self.has(if units.is_empty() { "([char]" } else { "$([char]" }) {
            units.push(self.take_while(|c| c.is_ascii_digit()).parse().unwrap_or(0xfffd));
            self.has(")");
        }
        if !units.is_empty() {
            return String::from_utf16_lossy(&units).as_str().into();
        }
        if self.peek() == Some('(') {
            self.note(self.line, "`$(…)` is sent as it is written");
        }
        match &*self.variable_name() {
            "" => "$".into(),
            name => self.value(name),
        }
    }

    fn backtick(&mut self) -> String {
        match self.next() {
            Some('u') if self.has("{") => {
                let code = u32::from_str_radix(self.take_while(|c| c.is_ascii_hexdigit()), 16);
                self.has("}");
                code.ok().and_then(char::from_u32).unwrap_or('\u{fffd}').into()
            }
            Some(c) if let Some(at) = "0abtnvfre".find(c) => {
                char::from([0, 7, 8, 9, 10, 11, 12, 13, 27][at]).into()
            }
            other => other.map(String::from).unwrap_or_default(),
        }
    }

    /// The text after an opening quote.
    fn string(&mut self, quote: char) -> Result<Text, String> {
        let (line, mut text) = (self.line, Text::default());
        loop {
            match self.quoted(line)? {
                c if c == quote && self.peek() != Some(quote) => return Ok(text),
                c if c == quote => text.push_char(self.quoted(line)?),
                '`' if quote == '"' => text.push_str(&self.backtick()),
                '$' if quote == '"' => text = text.and(self.dollar()),
                c => text.push_char(c),
            }
        }
    }

    /// Reads up to the bracket that closes the one before.
    fn brackets(&mut self, word: &mut Word, is_table: bool) -> Result<(), String> {
        let (line, mut depth) = (self.line, 1_usize);
        while depth > 0 {
            if is_table && self.peek().is_some_and(is_name_char) {
                word.values.push(self.take_while(|c| is_name_char(c) || c == '-').into());
            }
            match self.quoted(line)? {
                quote @ ('"' | '\'') => word.values.push(self.string(quote)?),
                '$' => word.values.push(self.dollar()),
                c => {
                    depth = depth + usize::from("({".contains(c)) - usize::from(")}".contains(c));
                    word.text.push_char(c);
                }
            }
        }
        Ok(())
    }

    fn powershell_word(&mut self) -> Result<Word, String> {
        let mut word = Word::default();
        if let Some(name) = self.rest.strip_prefix('$') {
            let name = name.split(|c| !is_name_char(c) && !".:".contains(c)).next();
            word.variable = name.map(|it| it.to_uppercase().trim_start_matches("ENV:").to_owned());
        }
        let is_one_string = self.rest.starts_with(['"', '\'']);
        while let Some(c) = self.peek().filter(|c| !" \t\n;|>&".contains(*c)) {
            if c == '=' && word.variable.is_some() && !word.text.has_any_of(&['/', '?']) {
                break;
            }
            self.next();
            match c {
                '"' | '\'' => word.text = word.text.and(self.string(c)?),
                '`' if self.has_line_end() => break,
                '`' => word.text.push_str(&self.backtick()),
                '$' => word.text = word.text.and(self.dollar()),
                '@' if self.rest.starts_with("'\n") || self.rest.starts_with("\"\n") => {
                    let end = format!("\n{}@", &self.take(2)[..1]);
                    let content = self.take(self.rest.find(&end).unwrap_or(self.rest.len()));
                    if end.contains('"') && content.contains(['$', '`']) {
                        self.note(self.line, "a here-string is sent as it is written");
                    }
                    self.has(&end);
                    word.text.push_str(content);
                }
                '@' if self.has("{") => {
                    word.text.push_str("@{");
                    self.brackets(&mut word, true)?;
                }
                '(' => {
                    word.text.push_char(c);
                    self.brackets(&mut word, false)?;
                }
                c => word.text.push_char(c),
            }
            if is_one_string {
                break;
            }
        }
        Ok(word)
    }

    fn statement(&mut self) -> Result<Vec<Word>, String> {
        let mut words = Vec::new();
        loop {
            self.take_while(|c| c == ' ' || c == '\t');
            match self.peek() {
                Some('#' | '|' | '>') => _ = self.take_while(|c| c != '\n' && c != ';'),
                _ if self.rest.starts_with("2>") => _ = self.next(),
                Some('`') if self.rest[1..].trim_start_matches([' ', '\t']).starts_with('\n') => {
                    self.take_while(|c| c != '\n');
                    self.next();
                }
                Some('=') if words.len() == 1 => {
                    words.push(Word { text: self.take(1).into(), ..Word::default() })
                }
                None | Some('\n' | ';' | '&') => return Ok(words),
                Some(_) => words.push(self.powershell_word()?),
            }
        }
    }

    /// The arguments of curl for those of `Invoke-WebRequest`.
    fn web_request(words: &[Word], session: &Session) -> Result<Vec<Text>, String> {
        let mut all: Vec<Text> = ["curl", "--globoff", "--follow"].map(Text::from).into();
        let mut words = words.iter();
        while let Some(word) = words.next() {
            let name = word.text.literal_prefix().to_lowercase();
            let mut value = || words.next().ok_or_else(|| format!("{name} lacks its value"));
            let (option, value) = match &*name {
                "-usebasicparsing" | "-skiphttperrorcheck" | "-skipheadervalidation" => continue,
                "-skipcertificatecheck" => ("--insecure", None),
                "-uri" => ("--url", Some(value()?.text.clone())),
                "-method" => (
                    "--request",
                    Some(value()?.text.literal_prefix().to_uppercase().as_str().into()),
                ),
                "-useragent" => ("--user-agent", Some(value()?.text.clone())),
                "-timeoutsec" => ("--max-time", Some(value()?.text.clone())),
                "-outfile" => ("--output", Some(value()?.text.clone())),
                "-contenttype" => {
                    ("--header", Some(Text::from("content-type: ").and(value()?.text.clone())))
                }
                "-body" => {
                    let body = value()?;
                    let is_text = body.text.literal_prefix().contains("UTF8.GetBytes(")
                        && body.values.len() == 1;
                    let text = if is_text { &body.values[0] } else { &body.text };
                    if !is_text
                        && (!body.values.is_empty() || body.text.literal_prefix().starts_with("@{"))
                    {
                        return Err("-Body is not a string".to_owned());
                    }
                    ("--data-raw", Some(text.clone()))
                }
                "-websession" => {
                    all.extend(value().map(|_| session.iter().cloned())?);
                    continue;
                }
                "-headers" => {
                    let table = Some(value()?).filter(|it| {
                        it.text.literal_prefix().starts_with("@{")
                            && it.values.len().is_multiple_of(2)
                    });
                    for pair in table.ok_or("-Headers is not a table of strings")?.values.chunks(2)
                    {
                        if !PSEUDO_HEADERS.contains(&pair[0].literal_prefix()) {
                            all.extend([
                                "--header".into(),
                                pair[0].clone().and(": ").and(pair[1].clone()),
                            ]);
                        }
                    }
                    continue;
                }
                _ if name.starts_with('-') => return Err(format!("{name} is not translated")),
                _ => ("--url", Some(word.text.clone())),
            };
            all.extend([option.into()].into_iter().chain(value));
        }
        Ok(all)
    }

    /// Before version 7.3, the quotes in an argument need backslashes, which curl does not get.
    fn argument(&mut self, line: usize, word: Text) -> Text {
        let all = word.to_template();
        if !all.contains("\\\"") || all.replace("\\\"", "").contains('"') {
            return word;
        }
        self.note(
            line,
            "`\\\"` is read as a quote, as in Windows PowerShell; version 7.3 sends the backslash",
        );
        word.map_literals(|fixed| fixed.replace("\\\"", "\"").as_str().into())
    }

    pub(super) fn read_powershell(&mut self) -> Result<(), String> {
        let mut session = Session::new();
        while !self.rest.is_empty() {
            let (line, mut words) = (self.line, self.statement()?);
            self.next();
            let name = words.first().and_then(|it| it.variable.clone()).unwrap_or_default();
            let is_assignment =
                !name.is_empty() && words.get(1).is_some_and(|it| it.text.literal_prefix() == "=");
            words.drain(..if is_assignment { 2 } else { 0 });
            let first = words.first().map_or("", |it| it.text.literal_prefix()).to_lowercase();
            match (&*first, &words[..]) {
                ("new-object", [_, kind]) if kind.text.literal_prefix().ends_with("Session") => {
                    session.clear()
                }
                (_, [agent]) if name.ends_with(".USERAGENT") => {
                    session.extend(["--user-agent".into(), agent.text.clone()]);
                }
                (_, [add]) if name.ends_with(".COOKIES.ADD") && add.values.len() > 1 => {
                    session
                        .extend(["--cookie".into(), Text::joined(add.values[..2].to_vec(), "=")]);
                }
                (_, [value]) if is_assignment && value.values.is_empty() => {
                    self.assign(&name, value.text.clone());
                }
                ("invoke-webrequest" | "invoke-restmethod" | "iwr" | "irm", [_, rest @ ..]) => {
                    match Self::web_request(rest, &session) {
                        Ok(words) => {
                            self.commands.push(Command { line, words, ..Command::default() })
                        }
                        Err(why) => self.test.report.leave_out_request(
                            &format!("line {line}"),
                            &format!("{why}; copy the request as cURL"),
                        ),
                    }
                }
                _ => {
                    if words
                        .iter()
                        .any(|it| !it.values.is_empty() || it.text.literal_prefix() == "--%")
                    {
                        self.note(line, "brackets and `--%` of PowerShell are not translated");
                    }
                    let words = words.into_iter().map(|it| self.argument(line, it.text)).collect();
                    self.commands.push(Command { line, words, ..Command::default() });
                }
            }
        }
        Ok(())
    }
}
