//! Reads a sheet of an Excel workbook (`.xlsx`), which is a ZIP archive of XML files.

mod formatting;

use std::io::Cursor;

use calamine::{DataRef, Reader as _, SheetType, SheetVisible, Xlsx, XlsxCellReader};

use self::formatting::{address, cell_text};
use crate::record::{Cell, Record, Records};
use crate::{FileKind, Options, ReadError, ReadWarning, Sink, Table, rows};

/// Maximum unpacked size. Sheets are streamed, so this limit bounds time, not memory. The XML of a
/// sheet is about ten times as large as its text.
const UNPACKED_MIB_MAX: u64 = 1_024;
/// Maximum size of the parts other than sheets, such as shared strings, which are held in memory.
const LOADED_MIB_MAX: u64 = 128;
/// Excel's own limit.
const COLUMNS_MAX: u32 = 16_384;

type Workbook<'a> = Xlsx<Cursor<&'a [u8]>>;

fn invalid(error: impl std::fmt::Display) -> ReadError {
    ReadError::Workbook(error.to_string())
}

/// Passes the rows of one sheet to `sink`.
pub(crate) fn read(bytes: &[u8], options: &Options, sink: Sink<'_>) -> Result<Table, ReadError> {
    check_archive(bytes)?;
    let mut workbook = Xlsx::new(Cursor::new(bytes)).map_err(invalid)?;
    let choice = choose_sheet(&mut workbook, options)?;

    let mut sheet = Sheet {
        cells: workbook.worksheet_cells_reader(&choice.name).map_err(invalid)?,
        lookahead: None,
        line: options.skip.unwrap_or(0),
        blank_count: 0,
        has_empty_cells: false,
        is_exhausted: false,
    };
    let kind = FileKind::Workbook { sheet: choice.name.clone() };
    // This finds the header row. The table has only the columns, the format, and warnings.
    let table = rows::read(&mut sheet, kind, options, sink);
    let has_empty_cells = sheet.has_empty_cells;
    drop(sheet);

    // A formula without a result is reported first, because it can be the cause of other errors.
    if has_empty_cells {
        check_formulas(&mut workbook, &choice.name)?;
    }
    let mut table = table?;
    if choice.is_ambiguous {
        table.warnings.push(ReadWarning::Sheets { sheet: choice.name });
    }
    Ok(table)
}

/// Rejects OpenDocument files, which are ZIP archives too, and workbooks that are too large.
fn check_archive(bytes: &[u8]) -> Result<(), ReadError> {
    let mut archive = zip::ZipArchive::new(Cursor::new(bytes)).map_err(invalid)?;
    if archive.index_for_name("content.xml").is_some() {
        return Err(ReadError::OtherFormat("an OpenDocument file"));
    }

    let mut unpacked_bytes = 0u64;
    let mut loaded_bytes = 0u64;
    for index in 0..archive.len() {
        let part = archive.by_index_raw(index).map_err(invalid)?;
        unpacked_bytes = unpacked_bytes.saturating_add(part.size());
        if !part.name_raw().starts_with(b"xl/worksheets/") {
            loaded_bytes = loaded_bytes.saturating_add(part.size());
        }
    }

    if unpacked_bytes > UNPACKED_MIB_MAX << 20 {
        return Err(ReadError::Unpacked(UNPACKED_MIB_MAX));
    }
    if loaded_bytes > LOADED_MIB_MAX << 20 {
        return Err(ReadError::Unpacked(LOADED_MIB_MAX));
    }
    Ok(())
}

struct SheetChoice {
    name: String,
    /// Whether the user has named no sheet, although several have values.
    is_ambiguous: bool,
}

/// Chooses the sheet that the user has named, or else the first visible one with a value.
fn choose_sheet(workbook: &mut Workbook<'_>, options: &Options) -> Result<SheetChoice, ReadError> {
    let known = workbook.sheet_names();
    if let Some(name) = options.sheet.clone() {
        if !known.contains(&name) {
            return Err(ReadError::NoSheet { name, known });
        }
        return Ok(SheetChoice { name, is_ambiguous: false });
    }

    let mut candidates = Vec::new();
    for sheet in workbook.sheets_metadata().to_vec() {
        if sheet.typ == SheetType::WorkSheet
            && sheet.visible == SheetVisible::Visible
            && has_values(workbook, &sheet.name)?
        {
            candidates.push(sheet.name);
        }
    }

    let name = candidates.first().or(known.first()).ok_or_else(|| invalid("it has no sheet"))?;
    Ok(SheetChoice { name: name.clone(), is_ambiguous: candidates.len() > 1 })
}

fn has_values(workbook: &mut Workbook<'_>, sheet: &str) -> Result<bool, ReadError> {
    let mut cells = workbook.worksheet_cells_reader(sheet).map_err(invalid)?;
    while let Some(cell) = cells.next_cell().map_err(invalid)? {
        if *cell.get_value() != DataRef::Empty {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Rejects formulas without a stored result, which would be read as empty cells. Libraries such as
/// openpyxl write them.
fn check_formulas(workbook: &mut Workbook<'_>, sheet: &str) -> Result<(), ReadError> {
    let mut cells = workbook.worksheet_cells_reader(sheet).map_err(invalid)?;
    while let Some(cell) = cells.next_cell_with_formula().map_err(invalid)? {
        if cell.formula.is_some() && cell.value == DataRef::Empty {
            return Err(ReadError::Formula { cell: address(cell.pos) });
        }
    }
    Ok(())
}

/// A cell that is not blank. Its line counts from 1, and its column from 0.
struct TextCell {
    line: usize,
    column: usize,
    text: String,
}

/// Groups the stream of cells into one record per row.
struct Sheet<'w, 'b> {
    cells: XlsxCellReader<'w, Cursor<&'b [u8]>>,
    /// The first cell of the next row.
    lookahead: Option<TextCell>,
    /// The last line that was read or skipped.
    line: usize,
    /// The number of rows without text so far.
    blank_count: usize,
    /// Whether a cell had no value. Only then is the second pass of [`check_formulas`] needed.
    has_empty_cells: bool,
    is_exhausted: bool,
}

impl Sheet<'_, '_> {
    /// Returns the next cell that has text and is below the lines that were read or skipped.
    fn next_cell(&mut self) -> Result<Option<TextCell>, ReadError> {
        while !self.is_exhausted {
            let Some((cell, style_id)) = self.cells.next_cell_with_style_id().map_err(invalid)?
            else {
                self.is_exhausted = true;
                break;
            };

            let position @ (row, column) = cell.get_position();
            let line = row as usize + 1;
            if line <= self.line {
                continue;
            }
            if column >= COLUMNS_MAX {
                return Err(ReadError::TooWide { line, max: COLUMNS_MAX as usize });
            }

            self.has_empty_cells |= *cell.get_value() == DataRef::Empty;
            let format =
                self.cells.styles().get(style_id).and_then(|style| style.number_format.as_ref());
            // The format can pad a number with zeros, as in a postal code, but never rounds it.
            let format = format.map_or("", |format| &format.format_code);
            // This fails for a cell with an error such as `#N/A`, and for a number so large that it
            // may have been rounded.
            let text = cell_text(cell.get_value(), format, position)?;
            if !text.trim().is_empty() {
                return Ok(Some(TextCell { line, column: column as usize, text }));
            }
        }
        Ok(None)
    }
}

impl Records<'static> for Sheet<'_, '_> {
    fn next_record(&mut self, record: &mut Record<'static>) -> Result<bool, ReadError> {
        if self.lookahead.is_none() {
            self.lookahead = self.next_cell()?;
        }
        let Some(line) = self.lookahead.as_ref().map(|first| first.line) else { return Ok(false) };
        let blank_rows = line.saturating_sub(self.line + 1);
        record.line = line;
        record.follows_blank = blank_rows > 0;

        // Blank cells are not in the stream, so the gaps between values must be filled.
        record.cells.clear();
        while let Some(TextCell { column, text, .. }) =
            self.lookahead.take_if(|cell| cell.line == line)
        {
            record.cells.resize_with(record.cells.len().max(column + 1), Cell::default);
            record.cells[column].text = text.into();
            self.lookahead = self.next_cell()?;
        }

        self.line = line;
        self.blank_count += blank_rows;
        Ok(true)
    }

    fn blank_count(&self) -> usize {
        self.blank_count
    }
}
