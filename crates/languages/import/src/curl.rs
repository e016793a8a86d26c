//! curl commands, handwritten or copied from a browser, for a POSIX shell, `cmd.exe` or PowerShell.

mod body;
mod cmd;
mod connection;
mod glob;
mod options;
mod posix;
mod powershell;
mod shell;
mod transfer;

use std::collections::BTreeMap;

use hyperscale_plan::CaptureFrom;

use self::body::Files;
use self::shell::{Command, Script, Shell};
use self::transfer::Transfer;
use crate::capture::{Capture, Otherwise};
use crate::model::{Test, Workflow};
use crate::step::{Step, each_step};
use crate::text::Text;
use crate::yaml::Yaml;

/// Commands that change nothing that curl sends.
const HARMLESS: [&str; 7] = ["", "echo", "@echo", "printf", "set", "pause", "Write-Host"];

/// Words that change which commands run.
const CONTROL: [&str; 13] = [
    "case", "do", "done", "elif", "else", "exit", "fi", "for", "function", "if", "then", "until",
    "while",
];

/// Whether a line has a command that sends a request.
pub(crate) fn is_command(line: &str) -> bool {
    let programs = ["curl", "curl.exe", "invoke-webrequest", "invoke-restmethod", "iwr", "irm"];
    line.split(['(', '|', '`', ';', '&', '=']).any(|part| {
        let first = part.trim_start_matches(['$', ' ', '\t']).split_whitespace().next();
        first
            .and_then(|it| it.rsplit('/').next())
            .is_some_and(|it| programs.iter().any(|name| name.eq_ignore_ascii_case(it)))
    })
}

/// The jar of a VU, which stands for one cookie file.
#[derive(Default)]
struct Jar {
    file: Option<String>,
    is_used: bool,
    /// Set if it can have cookies that were not written to the file.
    is_ahead: bool,
}

#[derive(Default)]
struct Reader {
    steps: Vec<Step>,
    jar: Jar,
    transfers: usize,
    /// How many of them set each key of `defaults`.
    shared: BTreeMap<&'static str, usize>,
}

impl Reader {
    /// Prepares the jar. Returns false if the transfer keeps no cookies.
    fn open_jar(&mut self, files: &mut Files<'_, '_>, transfer: &Transfer) -> bool {
        let (read, written) = &transfer.jars;
        if read.is_empty() && written.is_none() {
            return false;
        }
        let is_known = self.jar.file.as_ref().is_some_and(|file| read.contains(file));
        let is_new = |file: &String| {
            file.is_empty()
                || (Some(file) == written.as_ref()
                    && (files.test.options.read_file)(file).is_none()
                    && self.jar.file.is_none())
        };
        if read.iter().any(|file| Some(file) != self.jar.file.as_ref() && !is_new(file)) {
            files
                .test
                .report
                .note_difference(files.place, "only the cookie file that was written last is read");
        } else if is_known && self.jar.is_ahead {
            files.test.report.note_difference(
                files.place,
                "the cookies of earlier commands without --cookie-jar are sent too",
            );
        }
        if !is_known && self.jar.is_used {
            self.steps.push(Step::Plain { action: "clear", value: Yaml::plain("cookies") });
        }
        let file = written.clone().or(self.jar.file.take().filter(|_| is_known));
        self.jar = Jar { file, is_used: true, is_ahead: written.is_none() };
        true
    }

    fn curl(&mut self, files: &mut Files<'_, '_>, command: &Command) -> Result<(), String> {
        let options = options::parse(command.words[1..].to_vec())?;
        if let Some(it) = options.iter().find(|it| {
            it.name.ends_with("unix-socket") || ["help", "version", "manual"].contains(&it.name)
        }) {
            return Err(format!("--{} sends nothing over the network", it.name));
        }
        let (first, mut has_next) = (self.steps.len(), false);
        for options in options.split(|it| it.name == "next") {
            let mut transfer = Transfer::new(files, options.to_vec());
            if has_next && transfer.jars != (Vec::new(), None) {
                files.test.report.note_difference(
                    files.place,
                    "after --next, cookies are read as in a new command",
                );
            }
            let has_jar = self.open_jar(files, &transfer);
            (self.transfers, has_next) = (self.transfers + 1, true);
            transfer.shared.iter().for_each(|key| *self.shared.entry(key).or_default() += 1);
            for mut request in transfer.requests(files) {
                request.keys.extend((!has_jar).then(|| ("cookies", Yaml::plain(false))));
                self.steps.extend(files.test.admit_request(request).map(Step::from));
            }
        }
        if let Some((name, path)) = &command.output
            && let Some(request) = self.steps[first..].last_mut().and_then(Step::http_request)
        {
            request.captures.push(match path {
                Some(path) => Capture::new(name, CaptureFrom::Json(path.clone()))?,
                None => Capture::value(name, "body.trim()".to_owned(), Otherwise::Fail),
            });
        }
        Ok(())
    }

    fn command(&mut self, test: &mut Test<'_>, command: &Command, earlier: &[Command]) {
        let place = &format!("line {}", command.line);
        let argument = command.words.get(1);
        match (command.program(), &command.output) {
            ("curl", _) => {
                let files = &mut Files { test, place, input: command.input.as_ref(), earlier };
                if let Err(why) = self.curl(files, command) {
                    test.report.leave_out_request(place, &why);
                }
            }
            ("=", Some((name, _))) => {
                self.steps.extend(
                    argument.map(|it| Step::Set { variable: name.clone(), value: it.expression() }),
                );
            }
            ("sleep" | "Start-Sleep", _)
                if let Some(time) =
                    argument.map(Text::literal_prefix).and_then(connection::millis) =>
            {
                self.steps.push(Step::Plain { action: "pause", value: Yaml::millis(time) });
            }
            ("cat", _) if command.writes.is_some() => {}
            (program, _) if CONTROL.contains(&program) || program.ends_with("()") => {
                let what = "loops, conditions, functions, and `exit` are not translated: each command on a line of its own runs once";
                test.report.count_element(place, Err(what.to_owned()));
            }
            (program, _)
                if HARMLESS.contains(&program)
                    && command.words.first().is_none_or(|it| it.as_literal().is_some()) => {}
            _ => test
                .report
                .count_element(place, Err("a command that is not curl is left out".to_owned())),
        }
    }
}

pub(crate) fn read(text: &str, test: &mut Test<'_>) -> Result<(), String> {
    let text = text.replace("\r\n", "\n");
    let mut script = Script {
        test,
        rest: &text,
        line: 1,
        values: BTreeMap::new(),
        arrays: BTreeMap::new(),
        commands: Vec::new(),
    };
    match Shell::of(&text) {
        Shell::Posix => script.read_posix()?,
        Shell::Cmd => script.read_cmd(),
        Shell::Pwsh => script.read_powershell()?,
    }
    let (commands, mut reader) = (script.commands, Reader::default());
    commands.iter().enumerate().for_each(|(at, it)| reader.command(test, it, &commands[..at]));
    for (key, _) in reader.shared.iter().filter(|(_, count)| **count < reader.transfers) {
        let what = format!("`{key}` applies to all requests, although only some commands set it");
        match *key {
            "proxy" => test.report.note_target("", &what),
            "connect_timeout" | "dns" | "version" => test.report.remark("", &what),
            _ => test.report.note_difference("", &what),
        }
    }
    if !reader.jar.is_used {
        test.http.push(("cookies", Yaml::plain(false)));
        each_step(&mut reader.steps, &mut |step| {
            step.http_request()
                .into_iter()
                .for_each(|it| it.keys.retain(|(key, _)| *key != "cookies"));
        });
    }
    test.workflows.push(Workflow::single_iteration("main", reader.steps));
    test.http.extend([("redirects", Yaml::plain(0)), ("compression", Yaml::plain(false))]);
    Ok(())
}
