//! Searches a folder for the files that look like tests, without running any of them.
//!
//! A folder of tests also has modules, data, and the configuration of other tools. Only the text of a
//! script can tell them apart, because loading a script would run its code.

use std::collections::BTreeSet;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use hyperscale_locust::is_locustfile;
use hyperscale_runner::exit::Failure;
use hyperscale_system::paths::canonicalize;
use regex::Regex;

/// A bundle has its exports at its end, but no test is larger than this.
const FILE_BYTES_MAX: u64 = 64 << 20;
/// Folders of installed or generated code. Python's virtual environments have any name.
const LIBRARY_FOLDERS: [&str; 2] = ["node_modules", "__pycache__"];

type Pattern = LazyLock<Option<Regex>>;

static DEFAULT_FUNCTION: Pattern = LazyLock::new(|| {
    let forms = [
        r"\bexport\s+default\s+(async\b|function\b|\(|\w+\s*=>)",
        r"\bexport\s*\{[^}]*\bdefault\b",
        r"\bexports\.default\s*=",
        r"\bmodule\.exports\s*=\s*(async\b|function\b|\()",
        // A name could be that of any value, so the script must also use k6.
        r#"(?s)['"]k6['"/].*\bexport\s+default\s+\w+\s*(;|\n|$)"#,
    ];
    Regex::new(&forms.join("|")).ok()
});
static NAMED_FUNCTION: Pattern = LazyLock::new(|| {
    Regex::new(r"\bexport\s+(async\s+)?function\b|\bexport\s*[{*]|\bexport\s+default\b|=>").ok()
});
static OPTIONS: Pattern = LazyLock::new(|| {
    let forms = r"\bexport\s+(const|let|var)\s+options\b|\bexport\s*\{[^}]*\boptions\b|\bexports\.options\b";
    Regex::new(forms).ok()
});
static USER_CLASS: Pattern =
    LazyLock::new(|| Regex::new(r"(?m)^class\s+\w+\([^)]*User\b[^)]*\)").ok());

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Language {
    Yaml,
    Script,
    Python,
}

/// A file that looks like a test.
pub(super) struct Candidate {
    pub(super) path: PathBuf,
    pub(super) language: Language,
    /// Whether it is meant to run by itself, even if another file uses it too.
    is_standalone: bool,
}

/// The files of a folder and its subfolders.
#[derive(Default)]
pub(super) struct Folder {
    /// Sorted by path.
    pub(super) files: Vec<Candidate>,
    /// The files that others import, include, or call.
    used: BTreeSet<PathBuf>,
    /// Symbolic links can form a cycle.
    visited_folders: BTreeSet<PathBuf>,
}

impl Folder {
    pub(super) fn read(path: &Path) -> Result<Self, Failure> {
        let mut folder = Self::default();
        folder.search(path, path)?;
        Ok(folder)
    }

    /// Whether a file only runs as a part of another one.
    pub(super) fn has_as_module(&self, file: &Candidate) -> bool {
        !file.is_standalone && self.used.contains(&identity(&file.path))
    }

    fn search(&mut self, folder: &Path, root: &Path) -> Result<(), Failure> {
        if !self.visited_folders.insert(identity(folder)) {
            return Ok(());
        }

        let entries =
            visible_entries(folder).map_err(|error| Failure::cannot_read(folder, &error))?;
        for path in entries {
            if path.is_dir() {
                if !has_libraries(&path) {
                    self.search(&path, root)?;
                }
            } else if let Some(language) = language_of(&path) {
                let text = read_text(&path).map_err(|error| Failure::cannot_read(&path, &error))?;
                self.note_used_files(&path, language, &text);
                self.files.extend(Candidate::of(path, language, &text, folder == root));
            }
        }
        Ok(())
    }

    /// Notes each word outside of comments that is the path of a file beside `path`.
    fn note_used_files(&mut self, path: &Path, language: Language, text: &str) {
        let is_comment = |line: &str| ["#", "//", "/*", "*"].iter().any(|c| line.starts_with(c));
        let lines = text.lines().map(str::trim_start).filter(|line| !is_comment(line));

        let own = identity(path);
        for name in lines.flat_map(|line| file_names(line, language)) {
            let named = path.with_file_name(name);
            if named.is_file() && identity(&named) != own {
                self.used.insert(identity(&named));
            }
        }
    }
}

impl Candidate {
    /// `is_at_top` says that the file is directly in the folder that the user has named.
    fn of(path: PathBuf, language: Language, text: &str, is_at_top: bool) -> Option<Self> {
        let has = |pattern: &Pattern| pattern.as_ref().is_some_and(|regex| regex.is_match(text));

        let is_standalone = match language {
            Language::Yaml => is_at_top,
            // The first entry of k6's archives has this name.
            Language::Script if path.extension()? == "tar" => text.starts_with("metadata.json"),
            Language::Script => has(&OPTIONS) && has(&NAMED_FUNCTION),
            Language::Python => path.file_name()?.as_encoded_bytes().starts_with(b"locustfile"),
        };
        let may_be_test = match language {
            // Subfolders often have data and schemas, which must not count as broken tests.
            Language::Yaml => text.contains("workflow") || text.contains("include:"),
            Language::Script => path.extension()? != "tar" && has(&DEFAULT_FUNCTION),
            Language::Python => has(&USER_CLASS) && text.contains("locust"),
        };
        (is_standalone || may_be_test).then_some(Self { path, language, is_standalone })
    }
}

/// The same path for all spellings of a file.
pub(super) fn identity(path: &Path) -> PathBuf {
    canonicalize(path).unwrap_or_else(|_missing| path.to_owned())
}

fn language_of(path: &Path) -> Option<Language> {
    let ending = path.extension()?.to_ascii_lowercase();
    let name = path.display().to_string();
    if ending == "yaml" || ending == "yml" {
        Some(Language::Yaml)
    } else if hyperscale_loader::is_script(&name) {
        Some(Language::Script)
    } else {
        is_locustfile(&name).then_some(Language::Python)
    }
}

/// Returns the relative paths that a line may refer to.
fn file_names(line: &str, language: Language) -> Vec<String> {
    let words = line.split(|c: char| c.is_whitespace() || "\"'`,;()[]{}#".contains(c));
    match language {
        Language::Yaml => {
            words.filter(|word| language_of(Path::new(word)).is_some()).map(str::to_owned).collect()
        }
        Language::Script => words
            .filter(|word| word.starts_with("./") || word.starts_with("../"))
            .flat_map(|word| ["", ".js", ".ts"].map(|ending| format!("{word}{ending}")))
            .collect(),
        Language::Python if line.starts_with("from ") || line.starts_with("import ") => {
            words.map(|word| format!("{}.py", word.trim_matches('.').replace('.', "/"))).collect()
        }
        Language::Python => Vec::new(),
    }
}

fn has_libraries(folder: &Path) -> bool {
    LIBRARY_FOLDERS.iter().any(|name| folder.ends_with(name)) || folder.join("pyvenv.cfg").exists()
}

fn read_text(path: &Path) -> std::io::Result<String> {
    let mut bytes = Vec::new();
    std::fs::File::open(path)?.take(FILE_BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(hyperscale_charset::decode_lossy(&bytes).with_line_feeds().to_string())
}

/// Returns the sorted entries of a folder, except for hidden ones.
fn visible_entries(folder: &Path) -> std::io::Result<Vec<PathBuf>> {
    let mut paths = Vec::new();
    for entry in std::fs::read_dir(folder)? {
        let entry = entry?;
        if !entry.file_name().as_encoded_bytes().starts_with(b".") {
            paths.push(entry.path());
        }
    }
    paths.sort();
    Ok(paths)
}
