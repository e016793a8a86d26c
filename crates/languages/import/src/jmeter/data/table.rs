//! Reads the file of a CSV Data Set as JMeter does.

use hyperscale_charset::{Encoding, decode_as};
use hyperscale_data_files::split_leniently;

use super::DataError;
use crate::jmeter::Reader;
use crate::jmeter::tree::Element;
use crate::model::UNKNOWN_VALUE;

type Row = Vec<String>;

/// The content of a data file.
pub(super) struct Table {
    /// The variable for each column. Rows can have more cells than this, or fewer.
    pub(super) variables: Vec<String>,
    /// The rows without the header.
    pub(super) rows: Vec<Row>,
}

/// The settings of a data set that describe its file.
struct FileFormat {
    delimiter: String,
    /// Empty if the first line of the file has the names.
    variables: Vec<String>,
    encoding: Encoding,
    allows_quotes: bool,
    has_header: bool,
}

impl Reader<'_, '_, '_> {
    /// Reads a data set's file. A missing file is replaced with one row for the user to fill in.
    pub(super) fn read_table(
        &mut self,
        data_set: &Element,
        file: &str,
    ) -> Result<Table, DataError> {
        let format = self.read_file_format(data_set)?;
        let Some(bytes) = (self.test.options.read_file)(file) else {
            let message =
                "a data file is not beside the plan; fill in its stand-in, below the header row";
            self.note_difference(data_set, message);
            // `DataSources::declare` later writes the table as a CSV file, with a header row.
            return stand_in(file, format.variables);
        };
        let mut table = format.parse(file, &bytes)?;

        let row_count = table.rows.len();
        table.rows.retain(|row| row.iter().any(|cell| !cell.is_empty()));
        if table.rows.len() < row_count {
            let message = "empty lines of a data file are skipped; JMeter takes them for its end";
            self.note_difference(data_set, message);
        }
        if table.rows.iter().any(|row| row.len() < table.variables.len()) {
            let message = "a column that a row lacks is empty; in JMeter, its variable stays";
            self.note_difference(data_set, message);
        }

        if table.rows.is_empty() {
            return Err(DataError::NoRows { file: file.to_owned() });
        }
        Ok(table)
    }

    fn read_file_format(&mut self, data_set: &Element) -> Result<FileFormat, DataError> {
        let delimiter = match self.constant_property(data_set, "delimiter")?.as_str() {
            "" => ",".to_owned(),
            "\\t" => "\t".to_owned(),
            other => other.to_owned(),
        };

        let names = self.constant_property(data_set, "variableNames")?;
        let names = names.split(',').filter(|name| !name.is_empty());
        let variables: Vec<String> = names.map(|name| name.trim().to_owned()).collect();

        let encoding = Encoding::named(&self.constant_property(data_set, "fileEncoding")?);

        Ok(FileFormat {
            delimiter,
            encoding: encoding.unwrap_or(Encoding::UTF_8),
            allows_quotes: data_set.is_true("quotedData"),
            has_header: data_set.is_true("ignoreFirstLine") || variables.is_empty(),
            variables,
        })
    }
}

impl FileFormat {
    /// Splits the bytes of a file into cells. `file` is its name, for errors.
    fn parse(&self, file: &str, bytes: &[u8]) -> Result<Table, DataError> {
        let text = decode_as(bytes, self.encoding)
            .map_err(|source| DataError::Decode { file: file.to_owned(), source })?
            .with_line_feeds();

        let mut rows = if self.allows_quotes {
            self.split_with_quotes(file, &text)?
        } else {
            let split = |line: &str| line.split(&self.delimiter).map(str::to_owned).collect();
            text.lines().map(split).collect()
        };
        if self.has_header && !rows.is_empty() {
            rows.remove(0);
        }

        let mut variables = self.variables.clone();
        if variables.is_empty() {
            // JMeter allows quotes in the header even if it does not in the data.
            let header = self.split_with_quotes(file, text.lines().next().unwrap_or_default())?;
            variables.extend(header.iter().flatten().map(|name| name.trim().to_owned()));
        }
        Ok(Table { variables, rows })
    }

    /// With quotes, only the first character of the delimiter counts.
    fn split_with_quotes(&self, file: &str, text: &str) -> Result<Vec<Row>, DataError> {
        let delimiter = self.delimiter.chars().next().unwrap_or(',');
        split_leniently(text, delimiter)
            .map_err(|source| DataError::Parse { file: file.to_owned(), source })
    }
}

fn stand_in(file: &str, variables: Vec<String>) -> Result<Table, DataError> {
    if variables.is_empty() {
        return Err(DataError::MissingFile { file: file.to_owned() });
    }
    let row = vec![UNKNOWN_VALUE.to_owned(); variables.len()];
    Ok(Table { variables, rows: vec![row] })
}
