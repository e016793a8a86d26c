//! Writes an imported test with its files and secrets, reports what was translated, and replays it.

mod deletions;
mod verifying;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use hyperscale_import::{
    Accounts, Count, Format, INPUT_BYTES_MAX, Imported, Options, Replay, Replayed, Report,
    SCHEMA_FILE, STACK_BYTES,
};
use hyperscale_plan::Plan;
use hyperscale_results::{count, plain, pluralize};
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_system::files::{OutputFile, Readers, check_names, is_device, read_input};
use hyperscale_system::paths::{canonicalize, is_share_or_device, with_slashes};
use hyperscale_system::shell;

use self::verifying::Mode;
use crate::console::print::say;
use crate::input::source;

/// Flags of the commands that write an imported test.
#[derive(Debug, Clone, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
pub(crate) struct ImportFlags {
    /// Test file to create. Request bodies and secrets are saved in directories next to the file
    #[arg(short = 'o', long = "out", value_name = "FILE")]
    pub(crate) test_file: PathBuf,
    /// Base URL to test. It replaces the most common origin in the imported requests
    #[arg(long, value_name = "URL")]
    pub(crate) target: Option<String>,
    /// Also keep the recorded requests to this host; repeatable
    #[arg(long = "host", value_name = "HOST")]
    pub(crate) hosts: Vec<String>,
    /// Let recorded pages load their styles, scripts and images
    #[arg(long)]
    pub(crate) resources: bool,
    /// Write recorded forms as plain requests with all their fields, and name steps after their URLs
    #[arg(long)]
    pub(crate) no_forms: bool,
    /// Overwrite an existing test file and its supporting files
    #[arg(long)]
    pub(crate) force: bool,
    /// Run the new test once to check it. A recording is repeated until two runs in a row find no
    /// more dynamic values to capture
    #[arg(long)]
    pub(crate) verify: bool,
    /// Let --verify also delete data that it did not create, and import the OpenAPI operations that
    /// delete a whole collection
    #[arg(long)]
    pub(crate) allow_deletes: bool,
    /// Fail, and write nothing, if the test would differ from the original
    #[arg(long)]
    pub(crate) strict: bool,
    /// Data file with the columns `user` and `password`. Each VU logs in with a different row
    #[arg(long, value_name = "FILE")]
    pub(crate) accounts: Option<PathBuf>,
    /// Let each VU of a recording log in once and stay logged in, instead of in each iteration
    #[arg(long)]
    pub(crate) login_once: bool,
    /// Keep the recorded length of pauses. By default, each varies from 50% to 150% of that length
    #[arg(long)]
    pub(crate) exact_pauses: bool,
    /// The files of the import. They stay its own when `--verify` reads and rewrites them.
    #[arg(skip)]
    claims: Arc<Mutex<Vec<OutputFile>>>,
}

/// The source of an import.
#[derive(Debug)]
pub(crate) struct Input<'a> {
    /// For messages.
    pub(crate) name: &'a str,
    pub(crate) bytes: Vec<u8>,
    /// The content of a Postman environment.
    pub(crate) environment: Option<String>,
    /// How to replay an access log.
    pub(crate) replay: Option<Replay>,
    /// Files that the input names are read only below it.
    pub(crate) directory: Option<&'a Path>,
}

pub(crate) fn directory_of(file: &Path) -> &Path {
    file.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

pub(crate) fn is_web_url(text: &str) -> bool {
    url::Url::parse(text).is_ok_and(|url| matches!(url.scheme(), "http" | "https"))
}

impl ImportFlags {
    /// Validates the flags before any work is done. `is_written` is false if the command only
    /// verifies an existing test file.
    pub(crate) fn check(&self, is_written: bool) -> Result<(), Failure> {
        let shown = self.test_file.display();
        if !self
            .test_file
            .extension()
            .is_some_and(|extension| extension == "yaml" || extension == "yml")
        {
            let message = format!("{shown} is not a valid name for a test file; end it with .yaml");
            return Err(Failure::invalid(message));
        }
        if let Some(target) = &self.target
            && !is_web_url(target)
        {
            let message =
                format!("--target `{target}` is not a URL; begin it with http:// or https://");
            return Err(Failure::invalid(message));
        }
        if !directory_of(&self.test_file).is_dir() {
            return Err(Failure::new(Exit::Io, format!("the directory of {shown} does not exist")));
        }

        read_accounts(self)?;
        if is_written { self.may_write(&self.test_file) } else { Ok(()) }
    }

    /// Fails if `path` is invalid. Without `--force`, it must not exist, even as a broken link.
    pub(crate) fn may_write(&self, path: &Path) -> Result<(), Failure> {
        check_names(path).map_err(|error| Failure::cannot_write(path, &error))?;

        if self.force || path.symlink_metadata().is_err() {
            return Ok(());
        }
        let message =
            format!("{} already exists; name another file, or add --force", path.display());
        Err(Failure::new(Exit::Io, message))
    }

    /// Claims a file of the test. Even `--force` does not allow an input of the import.
    pub(crate) fn claim(&self, path: &Path) -> Result<OutputFile, Failure> {
        let claim = OutputFile::claim(path, "the imported test")?;
        self.claims.lock().unwrap_or_else(PoisonError::into_inner).push(claim.clone());
        Ok(claim)
    }
}

/// Translates an input, writes the test, and verifies it if the flags say so.
pub(crate) async fn import_to_file(input: Input<'_>, flags: &ImportFlags) -> Result<Exit, Failure> {
    let imported = translate(&input, flags, &[])?;
    let differences = imported.report.differences();
    if flags.strict && !differences.is_empty() {
        let lines: String =
            differences.iter().map(|difference| format!("\n  - {}", plain(difference))).collect();
        let message = format!(
            "nothing was written, because the test would differ from {}:{lines}",
            input.name
        );
        return Err(Failure::invalid(message));
    }

    write(&imported, flags, None)?;
    let shown = flags.test_file.display().to_string();
    print_report(&imported, &shown);

    if flags.verify {
        return Box::pin(verifying::verify(&input, flags, imported, Mode::UpdateTest)).await;
    }
    print_next_steps(&imported, &flags.test_file)?;
    Ok(Exit::Passed)
}

/// Tells the user what to know before running a test that has not been verified.
fn print_next_steps(imported: &Imported, test_file: &Path) -> Result<(), Failure> {
    let shown = test_file.display().to_string();

    // This plan never runs. It is compiled only to find the steps that delete data.
    let mut test = source::compile_text(&imported.text, &shown, directory_of(test_file))?;
    let deleting = deletions::hold_back_deletions(&mut test.plan, imported.report.format).skipped;
    if !deleting.is_empty() {
        say(&format!(
            "warning: these steps can delete existing data when you run the test: {}",
            plain(&deleting.join(", "))
        ));
    }

    if imported.report.format == Format::Har {
        say("the captures are a guess from one session; --verify finds those that are missing");
    }
    say(&format!(
        "nothing was sent; try it with `hyperscale run {} --debug`",
        shell::quote(&shown)
    ));
    Ok(())
}

/// The file of `--accounts`.
struct AccountsFile {
    /// Relative to the directory of the test, which refers to the file by this path.
    path: String,
    bytes: Vec<u8>,
}

fn read_accounts(flags: &ImportFlags) -> Result<Option<AccountsFile>, Failure> {
    let Some(file) = &flags.accounts else { return Ok(None) };
    let unreadable = |error| Failure::cannot_read(file, &error);

    let path = relative_path(directory_of(&flags.test_file), file).map_err(unreadable)?;
    let bytes = read_input(file).map_err(unreadable)?;
    Ok(Some(AccountsFile { path: with_slashes(&path), bytes }))
}

/// Returns the path that leads from `directory` to `file`. Both must exist. If they are on
/// different drives, the path is absolute.
fn relative_path(directory: &Path, file: &Path) -> std::io::Result<PathBuf> {
    let directory = canonicalize(directory)?;
    let file = canonicalize(file)?;

    let shared = directory.iter().zip(&file).take_while(|(left, right)| left == right).count();
    if shared == 0 {
        return Ok(file);
    }

    let parents = directory.iter().skip(shared).map(|_| "..".as_ref());
    Ok(parents.chain(file.iter().skip(shared)).collect())
}

/// Runs the importer. `sessions` has the traffic of each run of `--verify` so far, from which the
/// importer learns which values to capture.
fn translate(
    input: &Input<'_>,
    flags: &ImportFlags,
    sessions: &[Vec<Replayed>],
) -> Result<Imported, Failure> {
    let accounts = read_accounts(flags)?;
    let run = || {
        // The importer names the directories `NAME.files` and `NAME.secrets` after this.
        let name = flags.test_file.file_stem().unwrap_or_default().to_string_lossy();
        let options = Options {
            name: &name,
            target: flags.target.as_deref(),
            hosts: &flags.hosts,
            has_resources: flags.resources,
            deletes_collections: flags.allow_deletes,
            recognizes_forms: !flags.no_forms,
            varies_pauses: !flags.exact_pauses,
            logs_in_once: flags.login_once,
            replay: input.replay,
            environment: input.environment.as_deref(),
            accounts: accounts
                .as_ref()
                .map(|AccountsFile { path, bytes }| Accounts { path, bytes }),
            sessions,
            read_file: &|path| read_below(input.directory?, path),
        };
        hyperscale_import::import(&input.bytes, &options)
    };

    // Deeply nested input needs a much larger stack than this thread has.
    let joined = std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().stack_size(STACK_BYTES).spawn_scoped(scope, run);
        thread.map(std::thread::ScopedJoinHandle::join)
    });
    let result = joined.map_err(|error| Failure::internal("cannot start a thread", &error))?;
    let result = result.map_err(|_panic| Failure::new(Exit::Internal, "the import panicked"))?;
    result.map_err(|why| Failure::invalid(format!("cannot import {}: {why}", input.name)))
}

/// Verifies an existing test against the input that it was made from, without changing it.
pub(crate) async fn verify_existing_test(
    input: Input<'_>,
    flags: &ImportFlags,
) -> Result<Exit, Failure> {
    let imported = translate(&input, flags, &[])?;

    // Steps are matched with the recording by their names. A test that was imported with
    // `--no-forms` has other names than the default import.
    if imported.report.format == Format::Har {
        let plain_flags = ImportFlags { no_forms: true, ..flags.clone() };
        let plain_import = translate(&input, &plain_flags, &[])?;
        let test = verifying::compile_test_file(flags)?;
        if shared_step_count(&test.plan, &plain_import) > shared_step_count(&test.plan, &imported) {
            let verification =
                verifying::verify(&input, &plain_flags, plain_import, Mode::KeepTest);
            return Box::pin(verification).await;
        }
    }

    Box::pin(verifying::verify(&input, flags, imported, Mode::KeepTest)).await
}

/// Counts the steps of a plan whose names also occur in an import.
fn shared_step_count(plan: &Plan, imported: &Imported) -> usize {
    let names: BTreeSet<&str> = imported.places.iter().map(|(name, _)| name.as_str()).collect();
    plan.steps.iter().filter(|step| names.contains(step.name.as_str())).count()
}

/// Reads a file only if it is below `directory` and not hidden: untrusted input must not copy
/// arbitrary local files into a test. The import report names the files that are not read.
fn read_below(directory: &Path, path: &str) -> Option<Vec<u8>> {
    // Merely resolving such a path would make Windows log in to another machine.
    if is_share_or_device(Path::new(path)) {
        return None;
    }

    let root = canonicalize(directory).ok()?;
    let file = canonicalize(directory.join(path)).ok()?;
    let relative = file.strip_prefix(root).ok()?;

    let is_hidden = relative.iter().any(|part| part.as_encoded_bytes().starts_with(b"."));
    let metadata = file.metadata().ok()?;
    if is_hidden || !metadata.is_file() || metadata.len() > INPUT_BYTES_MAX as u64 {
        return None;
    }
    read_input(file).ok()
}

/// Writes a test with its supporting files. It replaces `earlier`, the version that this command
/// has written before, even without `--force`. There is an earlier version when `--verify` updates
/// the test after a run.
fn write(
    imported: &Imported,
    flags: &ImportFlags,
    earlier: Option<&Imported>,
) -> Result<(), Failure> {
    if let Some(earlier) = earlier {
        for path in earlier.files.keys().chain(earlier.secrets.keys()) {
            std::fs::remove_file(directory_of(&flags.test_file).join(path)).map_err(|error| {
                Failure::caused(Exit::Io, &format!("cannot replace {path}"), &error)
            })?;
        }
    }

    // All paths are checked first, so that a conflict does not leave half of a new test behind.
    let files = files_to_write(imported, &flags.test_file);
    let mut claims = Vec::new();
    for NewFile { path, .. } in &files {
        let is_from_earlier =
            earlier.is_some() && (*path == flags.test_file || path.ends_with(".gitignore"));
        if !is_from_earlier {
            flags.may_write(path)?;
        }
        claims.push(flags.claim(path)?);
    }

    for (file, claim) in files.iter().zip(&claims) {
        write_file(claim, file.content, file.readers)?;
    }
    // The first line of the test file points editors to this JSON schema.
    write_schema_beside(&flags.test_file)
}

struct NewFile<'a> {
    path: PathBuf,
    content: &'a [u8],
    readers: Readers,
}

/// Lists the files of a test in the order of writing, so that Git ignores secrets before they
/// exist.
fn files_to_write<'a>(imported: &'a Imported, test_file: &Path) -> Vec<NewFile<'a>> {
    let directory = directory_of(test_file);
    let mut files = Vec::new();

    if let Some(secret) = imported.secrets.keys().next() {
        let path = directory.join(secret).with_file_name(".gitignore");
        files.push(NewFile { path, content: b"*\n", readers: Readers::OnlyOwner });
    }
    for (path, content) in &imported.files {
        files.push(NewFile { path: directory.join(path), content, readers: Readers::Usual });
    }
    for (path, secret) in &imported.secrets {
        let content = secret.as_bytes();
        files.push(NewFile { path: directory.join(path), content, readers: Readers::OnlyOwner });
    }

    let content = imported.text.as_bytes();
    files.push(NewFile { path: test_file.to_owned(), content, readers: Readers::Usual });
    files
}

/// Writes the schema that the first line of a test file names for editors, unless it exists.
pub(crate) fn write_schema_beside(test: &Path) -> Result<(), Failure> {
    let path = directory_of(test).join(SCHEMA_FILE);
    if path.exists() {
        return Ok(());
    }

    let schema = hyperscale_yaml::json_schema(hyperscale_protocols::ALL);
    std::fs::write(&path, format!("{schema:#}\n"))
        .map_err(|error| Failure::cannot_write(&path, &error))
}

/// Writes a file, and creates its directory.
pub(crate) fn write_file(
    file: &OutputFile,
    content: &[u8],
    readers: Readers,
) -> Result<(), Failure> {
    let path = file.path();
    let write = || {
        if !is_device(path) {
            std::fs::create_dir_all(directory_of(path))?;
        }
        file.replace(content, readers)
    };
    write().map_err(|error| Failure::cannot_write(path, &error))
}

fn print_report(imported: &Imported, shown: &str) {
    let Report { format, requests, elements, captures, .. } = &imported.report;
    let mut parts = vec![translated_count(requests, "request")];
    if elements.found > 0 {
        parts.push(describe_elements(elements, *format));
    }
    if *captures > 0 {
        parts.push(format!("{} captured from responses", pluralize(*captures as u64, "value")));
    }
    if !imported.secrets.is_empty() {
        parts.push(pluralize(imported.secrets.len() as u64, "secret"));
    }
    say(&format!("created {shown} from {}: {}", format.description(), parts.join(", ")));

    for (heading, lines) in imported.report.brief_sections() {
        say(&format!("{heading}:"));
        for line in &lines {
            say(&format!("  - {}", plain(line)));
        }
    }
}

/// Says how much of the input, apart from its requests, has reached the test.
fn describe_elements(elements: &Count, format: Format) -> String {
    let noun = match format {
        Format::Har => "dynamic value",
        Format::Curl => "option",
        Format::OpenApi => "request input",
        Format::Postman => "collection element",
        Format::JMeter => "plan element",
        Format::AccessLog | Format::UrlList => "setting",
    };
    format!("{} translated", translated_count(elements, noun))
}

/// Returns a phrase such as "3 of 4 requests".
fn translated_count(items: &Count, noun: &str) -> String {
    format!("{} of {}", count(items.translated as u64), pluralize(items.found as u64, noun))
}
