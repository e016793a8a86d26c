//! Reads lines from a peer that may never end them.

use std::io;

use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, BufReader};

/// Maximum length of a line of text for people.
pub(super) const TEXT_BYTES_MAX: usize = 4 << 10;
/// Maximum length of a line with a plan or the result of `setup()`.
pub(super) const DATA_BYTES_MAX: usize = 32 << 20;

/// Splits a stream into lines. A line that exceeds the limit is returned in pieces.
pub(super) struct Lines<R> {
    reader: BufReader<R>,
    partial: Vec<u8>,
    bytes_max: usize,
}

impl<R: AsyncRead + Unpin> Lines<R> {
    pub(super) fn new(reader: R, bytes_max: usize) -> Self {
        Self { reader: BufReader::new(reader), partial: Vec::new(), bytes_max }
    }

    /// Returns the next line without its ending. Cancelling the call loses no data.
    pub(super) async fn next_line(&mut self) -> io::Result<Option<String>> {
        let mut line = self.next_line_with_ending().await?;
        if let Some(line) = &mut line {
            line.truncate(line.trim_end().len());
        }
        Ok(line)
    }

    /// Like [`Self::next_line`], but keeps the white space at the end.
    pub(super) async fn next_line_with_ending(&mut self) -> io::Result<Option<String>> {
        let room = self.bytes_max - self.partial.len();
        (&mut self.reader).take(room as u64).read_until(b'\n', &mut self.partial).await?;

        let line = std::mem::take(&mut self.partial);
        Ok((!line.is_empty()).then(|| String::from_utf8_lossy(&line).into_owned()))
    }

    /// Returns the rest of the stream.
    pub(super) fn into_reader(self) -> BufReader<R> {
        self.reader
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn long_lines_are_split_and_invalid_bytes_are_replaced() {
        let mut lines = Lines::new(b"abcdef\r\n\n\xff".as_slice(), 4);

        let mut found = Vec::new();
        while let Some(line) = lines.next_line().await.unwrap() {
            found.push(line);
        }

        assert_eq!(found, ["abcd", "ef", "", "\u{fffd}"]);
    }
}
