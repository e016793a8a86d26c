//! Maps curl's cookie files to the cookie jar of a VU.
//!
//! curl commands pass cookies to each other through any number of files, but a VU has one jar. So
//! the jar represents the file that was written last, and is cleared for a command that does not
//! read that file.

use super::context::CommandContext;
use crate::step::Step;
use crate::yaml::Yaml;

/// The cookie files that a command names.
#[derive(Default)]
pub(super) struct CookieFiles {
    /// The files of `--cookie`.
    pub(super) read: Vec<String>,
    /// The file of `--cookie-jar`.
    pub(super) written: Option<String>,
}

impl CookieFiles {
    pub(super) fn is_empty(&self) -> bool {
        self.read.is_empty() && self.written.is_none()
    }
}

/// What the VU's jar contains after the commands so far.
#[derive(Default)]
pub(super) struct CookieJar {
    /// The file that the jar represents.
    file: Option<String>,
    is_used: bool,
    /// Whether the last command wrote no file. curl then forgets new cookies, but the jar does not.
    has_unsaved_cookies: bool,
}

impl CookieJar {
    pub(super) fn is_used(&self) -> bool {
        self.is_used
    }

    /// Prepares the jar for a command with cookie files, and reports where it cannot do the same as
    /// curl. Returns a step that clears the jar, if the command must not see its cookies.
    pub(super) fn open(
        &mut self,
        context: &mut CommandContext<'_, '_>,
        files: &CookieFiles,
    ) -> Option<Step> {
        let reads_jar = self.file.as_ref().is_some_and(|file| files.read.contains(file));
        if files.read.iter().any(|file| self.lacks_cookies_of(context, file, files)) {
            context.note_difference("only the cookie file that was written last is read");
        } else if reads_jar && self.has_unsaved_cookies {
            context.note_difference(
                "the cookies of earlier commands without --cookie-jar are sent too",
            );
        }

        let must_clear = self.is_used && !reads_jar;
        if files.written.is_some() || !reads_jar {
            self.file.clone_from(&files.written);
        }
        self.is_used = true;
        self.has_unsaved_cookies = files.written.is_none();

        must_clear.then(|| Step::Plain { action: "clear", value: Yaml::plain("cookies") })
    }

    /// Whether a file that a command reads may have cookies that are not in the jar.
    fn lacks_cookies_of(
        &self,
        context: &CommandContext<'_, '_>,
        file: &str,
        files: &CookieFiles,
    ) -> bool {
        // `--cookie ""` only turns cookies on.
        if file.is_empty() || self.file.as_deref() == Some(file) {
            return false;
        }

        // A script often gives `-b FILE -c FILE` to all commands, and the first creates the file.
        let is_created_now = files.written.as_deref() == Some(file)
            && (context.test.options.read_file)(file).is_none()
            && self.file.is_none();
        !is_created_now
    }
}
