//! Collects the reason for the end of a session from the standard error of `ssh`.
//!
//! That stream has the log of `ssh`, the server's banner, and the errors of programs on the host.

use std::time::Duration;

use hyperscale_system::pipe::Receiver;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::failure::LOGIN_REFUSED;
use super::lines::{Lines, TEXT_BYTES_MAX};
use super::protocol::MARKER;

/// Time to read the rest of standard error, which a master connection of `ssh` can keep open.
const READ_TIMEOUT: Duration = Duration::from_millis(500);
const LINES_KEPT: usize = 6;

/// Reads the standard error of one `ssh` process.
pub(super) struct MessageReader {
    messages: watch::Receiver<LastMessages>,
    /// Has one task, which ends when this is dropped.
    task: JoinSet<()>,
}

impl MessageReader {
    pub(super) fn start(stderr: Receiver) -> Self {
        let (sender, messages) = watch::channel(LastMessages::default());
        let mut task = JoinSet::new();
        task.spawn(async move {
            let mut stderr = Lines::new(stderr, TEXT_BYTES_MAX);
            while let Ok(Some(line)) = stderr.next_line_with_ending().await {
                tracing::info!(line = line.trim_end(), "message from ssh");
                sender.send_modify(|messages| messages.add_line(&line));
            }
        });
        Self { messages, task }
    }

    /// Returns the last messages on one line.
    pub(super) async fn finish(mut self) -> String {
        // After a timeout, the lines so far are still the best explanation.
        drop(timeout(READ_TIMEOUT, self.task.join_next()).await);
        self.messages.borrow().text()
    }
}

#[derive(Default)]
struct LastMessages(Vec<Message>);

struct Message {
    text: String,
    is_from_ssh: bool,
}

impl LastMessages {
    fn add_line(&mut self, line: &str) {
        // `bootstrap.sh` prints this first. Whatever came before it has not prevented the login.
        if line.starts_with(MARKER) {
            return self.0.clear();
        }

        // `ssh` ends its own lines like this, because the terminal may be in raw mode.
        let is_from_ssh = line.ends_with("\r\n");
        // A refused login explains itself. The banner before it could only hide the reason.
        if is_from_ssh && line.contains(LOGIN_REFUSED) {
            self.0.retain(|message| message.is_from_ssh);
        }

        let text = line.trim().trim_start_matches("hyperscale: ").trim_end_matches('.');
        if !text.is_empty() {
            self.0.push(Message { text: text.to_owned(), is_from_ssh });
        }
        if self.0.len() > LINES_KEPT {
            self.0.remove(0);
        }
    }

    fn text(&self) -> String {
        let texts: Vec<&str> = self.0.iter().map(|message| message.text.as_str()).collect();
        texts.join("; ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reason(stderr: &str) -> String {
        let mut messages = LastMessages::default();
        for line in stderr.split_inclusive('\n') {
            messages.add_line(line);
        }
        messages.text()
    }

    #[test]
    fn the_messages_of_a_successful_login_do_not_explain_a_later_failure() {
        let stderr = format!(
            "Warning: Permanently added 'a' to the list of known hosts.\r\n\
             Authorized use only\n\
             {MARKER}logged in\n\
             Timeout, server a not responding.\r\n"
        );

        assert_eq!(reason(&stderr), "Timeout, server a not responding");
    }

    #[test]
    fn a_refused_login_is_shown_without_the_banner() {
        let stderr = "Authorized use only\n\
                      Load key \"id\": bad permissions\r\n\
                      ann@a: Permission denied (publickey).\r\n";

        assert_eq!(
            reason(stderr),
            "Load key \"id\": bad permissions; ann@a: Permission denied (publickey)"
        );
    }

    #[test]
    fn a_banner_can_be_the_reason_why_a_server_closes_the_connection() {
        let stderr = "Your account has expired.\nConnection closed by 10.0.0.7 port 22\r\n";

        assert_eq!(
            reason(stderr),
            "Your account has expired; Connection closed by 10.0.0.7 port 22"
        );
    }
}
