//! Reads curl commands, handwritten or copied from a browser.
//!
//! The input is a script for a POSIX shell, `cmd.exe`, or PowerShell, and is read in two stages:
//!
//! 1. `shell` recognizes the shell. Its parser (`posix`, `cmd`, or `powershell`) resolves quotes
//!    and variables, and gives a list of [`Command`]s.
//! 2. The commands become steps. For a curl command, `options` parses the arguments, and `transfer`
//!    builds the requests. A [`Transfer`] is one set of options with its URLs; a command has
//!    several if it uses `--next`.

mod certificates;
mod cmd;
mod command;
mod connection;
mod context;
mod cookies;
mod error;
mod form;
mod glob;
mod options;
mod posix;
mod powershell;
mod scanner;
mod shell;
mod transfer;

use std::collections::BTreeMap;

use hyperscale_plan::CaptureFrom;

use self::command::{ASSIGNMENT_PROGRAM, Command, OutputVariable};
use self::context::CommandContext;
use self::cookies::CookieJar;
use self::error::CommandError;
pub(crate) use self::error::CurlError;
use self::options::{CurlOption, seconds_as_millis};
use self::scanner::Scanner;
use self::shell::Shell;
use self::transfer::Transfer;
use crate::capture::{Capture, Otherwise, UnsupportedPattern};
use crate::model::{Test, Workflow};
use crate::report::Report;
use crate::step::{Step, each_step};
use crate::yaml::Yaml;

/// Programs and cmdlets that send a request.
const HTTP_CLIENTS: [&str; 6] =
    ["curl", "curl.exe", "invoke-webrequest", "invoke-restmethod", "iwr", "irm"];

/// Programs that change nothing that curl sends. The empty name is that of an empty command.
const HARMLESS_PROGRAMS: [&str; 7] = ["", "echo", "@echo", "printf", "set", "pause", "Write-Host"];

/// Keywords that change which commands run.
const CONTROL_KEYWORDS: [&str; 13] = [
    "case", "do", "done", "elif", "else", "exit", "fi", "for", "function", "if", "then", "until",
    "while",
];

/// Whether a line has a command that sends a request.
pub(crate) fn is_command(line: &str) -> bool {
    line.split(['(', '|', '`', ';', '&', '=']).any(|command| {
        let without_prompt = command.trim_start_matches(['$', ' ', '\t']);
        let path = without_prompt.split_whitespace().next().unwrap_or_default();
        let program = path.rsplit('/').next().unwrap_or_default();
        HTTP_CLIENTS.iter().any(|client| client.eq_ignore_ascii_case(program))
    })
}

/// Adds a workflow that runs each command of the script once.
pub(crate) fn read(text: &str, test: &mut Test<'_>) -> Result<(), CurlError> {
    let commands = parse_script(text, test)?;

    let mut reader = Reader::default();
    for (index, command) in commands.iter().enumerate() {
        reader.add_command(test, command, &commands[..index]);
    }
    reader.note_partly_used_settings(&mut test.report);
    if !reader.jar.is_used() {
        disable_cookies_by_default(test, &mut reader.steps);
    }

    test.workflows.push(Workflow::single_iteration("main", reader.steps));
    // curl follows redirects and asks for compression only if an option says so.
    test.http.extend([("redirects", Yaml::plain(0)), ("compression", Yaml::plain(false))]);
    Ok(())
}

fn parse_script(text: &str, test: &mut Test<'_>) -> Result<Vec<Command>, CurlError> {
    let text = text.replace("\r\n", "\n");
    let mut scanner = Scanner::new(test, &text);

    match Shell::detect(&text) {
        Shell::Posix => scanner.read_posix_script()?,
        Shell::Cmd => cmd::read_script(&mut scanner),
        Shell::Pwsh => powershell::read_script(&mut scanner)?,
    }
    Ok(scanner.commands)
}

/// Turns commands into steps.
#[derive(Default)]
struct Reader {
    steps: Vec<Step>,
    jar: CookieJar,
    transfer_count: usize,
    /// For each setting that applies to the whole test, the number of transfers that ask for it.
    transfers_by_setting: BTreeMap<&'static str, usize>,
}

impl Reader {
    /// Adds the steps for a command, or notes that it is not translated.
    fn add_command(&mut self, test: &mut Test<'_>, command: &Command, earlier: &[Command]) {
        let place = &format!("line {}", command.line);
        let argument = command.words.get(1);

        // The name has no directory or `.exe`, and `Invoke-WebRequest` has already become `curl`.
        match command.program() {
            "curl" => {
                let stdin = command.stdin.as_ref();
                let mut context = CommandContext { test, place, stdin, earlier_commands: earlier };
                if let Err(error) = self.add_curl_command(&mut context, command) {
                    test.report.leave_out_request(place, &error.to_string());
                }
            }
            // The parser makes up this command for a variable that the test must set while it runs.
            ASSIGNMENT_PROGRAM if let Some(output) = &command.output_variable => {
                if let Some(value) = argument {
                    let variable = output.name.clone();
                    self.steps.push(Step::Set { variable, value: value.expression() });
                }
            }
            "sleep" | "Start-Sleep"
                if let Some(seconds) = argument
                    && let Some(millis) = seconds_as_millis(seconds.literal_prefix()) =>
            {
                self.steps.push(Step::Plain { action: "pause", value: Yaml::millis(millis) });
            }
            // A curl command that sends the file looks up its content in the earlier commands.
            "cat" if command.output_file.is_some() => {}
            _ => note_other_command(&mut test.report, place, command),
        }
    }

    /// Adds the requests of a curl command. If the script stores the command's output in a
    /// variable, the last request captures it.
    fn add_curl_command(
        &mut self,
        context: &mut CommandContext<'_, '_>,
        command: &Command,
    ) -> Result<(), CommandError> {
        let options = options::parse(command.words[1..].to_vec())?;
        if let Some(option) = options.iter().find(|option| prevents_network_request(option)) {
            return Err(CommandError::NoNetworkRequest { option: option.name });
        }

        let first_step = self.steps.len();
        for (index, options) in options.split(|option| option.name == "next").enumerate() {
            // This also reports unsupported options, and adds those for connections to the test's
            // defaults. The cookie files are those of `--cookie` and `--cookie-jar`.
            let transfer = Transfer::new(context, options.to_vec());
            // Each transfer with cookie files opens the VU's jar anew, which can clear its cookies.
            if index > 0 && !transfer.cookie_files.is_empty() {
                context.note_difference("after --next, cookies are read as in a new command");
            }
            self.add_transfer(context, transfer);
        }

        if let Some(output) = &command.output_variable
            && let Some(request) = self.steps[first_step..].last_mut().and_then(Step::http_request)
        {
            request.captures.push(output_capture(output)?);
        }
        Ok(())
    }

    fn add_transfer(&mut self, context: &mut CommandContext<'_, '_>, transfer: Transfer) {
        // curl stores cookies only if it is given a cookie file.
        let stores_cookies = !transfer.cookie_files.is_empty();
        if stores_cookies {
            self.steps.extend(self.jar.open(context, &transfer.cookie_files));
        }

        self.transfer_count += 1;
        for key in &transfer.shared_settings {
            *self.transfers_by_setting.entry(key).or_default() += 1;
        }

        for mut request in transfer.into_requests(context) {
            if !stores_cookies {
                request.keys.push(("cookies", Yaml::plain(false)));
            }
            self.steps.extend(context.test.admit_request(request).map(Step::from));
        }
    }

    /// Notes the settings that apply to the whole test although some transfers lack them.
    fn note_partly_used_settings(&self, report: &mut Report) {
        for (&key, &count) in &self.transfers_by_setting {
            if count >= self.transfer_count {
                continue;
            }

            let message =
                format!("`{key}` applies to all requests, although only some commands set it");
            match key {
                "proxy" => report.note_target("", &message),
                "connect_timeout" | "dns" | "version" => report.remark("", &message),
                _ => report.note_difference("", &message),
            }
        }
    }
}

fn prevents_network_request(option: &CurlOption) -> bool {
    option.name.ends_with("unix-socket") || matches!(option.name, "help" | "version" | "manual")
}

fn output_capture(output: &OutputVariable) -> Result<Capture, UnsupportedPattern> {
    match &output.json_path {
        Some(path) => Capture::new(&output.name, CaptureFrom::Json(path.clone())),
        // The shell removes the line breaks at the end of the output.
        None => Ok(Capture::value(&output.name, "body.trim()".to_owned(), Otherwise::Fail)),
    }
}

/// Notes a command that has no step, unless it cannot affect any request.
fn note_other_command(report: &mut Report, place: &str, command: &Command) {
    let program = command.program();
    let defines_function = program.ends_with("()");
    if CONTROL_KEYWORDS.contains(&program) || defines_function {
        let message = "loops, conditions, functions, and `exit` are not translated: each command \
            on a line of its own runs once";
        report.count_untranslated_element(place, message);
        return;
    }

    let is_program_variable = command.words.first().is_some_and(|word| word.as_literal().is_none());
    if is_program_variable || !HARMLESS_PROGRAMS.contains(&program) {
        report.count_untranslated_element(place, "a command that is not curl is left out");
    }
}

/// Replaces the `cookies: false` of every request with one default.
fn disable_cookies_by_default(test: &mut Test<'_>, steps: &mut [Step]) {
    test.http.push(("cookies", Yaml::plain(false)));
    each_step(steps, &mut |step| {
        if let Some(request) = step.http_request() {
            request.keys.retain(|(key, _)| *key != "cookies");
        }
    });
}
