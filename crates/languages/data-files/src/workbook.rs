//! Workbooks of Excel (`.xlsx`). Cells become the text that a person would type into them.

mod formatting;

use std::io::Cursor;

use calamine::{DataRef, Reader as _, SheetType, SheetVisible, Xlsx, XlsxCellReader};

use self::formatting::{address, text};
use crate::record::{Cell, Record, Records};
use crate::{Doubt, Form, Options, ReadError, Sink, Table, rows};

/// Sheets are streamed, so this limit bounds time. Their XML is about ten times their text.
const UNPACKED_MIB_MAX: u64 = 1_024;
/// All other parts, such as shared strings, are held in memory.
const LOADED_MIB_MAX: u64 = 128;
/// Excel's own limit.
const COLUMNS_MAX: u32 = 16_384;

type Workbook<'a> = Xlsx<Cursor<&'a [u8]>>;

fn invalid(error: impl std::fmt::Display) -> ReadError {
    ReadError::Workbook(error.to_string())
}

pub(crate) fn read(bytes: &[u8], options: &Options, sink: Sink<'_>) -> Result<Table, ReadError> {
    check_archive(bytes)?;
    let mut workbook = Xlsx::new(Cursor::new(bytes)).map_err(invalid)?;
    let (sheet, doubt) = choose_sheet(&mut workbook, options)?;
    let cells = workbook.worksheet_cells_reader(&sheet).map_err(invalid)?;
    let line = options.skip.unwrap_or(0);
    let mut records =
        Sheet { cells, ahead: None, line, blank: 0, has_empty_cells: false, is_over: false };
    let form = Form::Workbook { sheet: sheet.clone() };
    let table = rows::read(&mut records, form, options, sink);
    let has_empty_cells = records.has_empty_cells;
    drop(records);
    if has_empty_cells {
        check_formulas(&mut workbook, &sheet)?;
    }
    let mut table = table?;
    table.doubts.extend(doubt);
    Ok(table)
}

fn check_archive(bytes: &[u8]) -> Result<(), ReadError> {
    let mut archive = zip::ZipArchive::new(Cursor::new(bytes)).map_err(invalid)?;
    if archive.index_for_name("content.xml").is_some() {
        return Err(ReadError::OtherFormat("an OpenDocument file"));
    }
    let (mut all, mut loaded) = (0u64, 0u64);
    for index in 0..archive.len() {
        let part = archive.by_index_raw(index).map_err(invalid)?;
        all = all.saturating_add(part.size());
        if !part.name_raw().starts_with(b"xl/worksheets/") {
            loaded = loaded.saturating_add(part.size());
        }
    }
    let limits = [(all, UNPACKED_MIB_MAX), (loaded, LOADED_MIB_MAX)];
    let exceeded = limits.into_iter().find(|(size, mib_max)| *size > mib_max << 20);
    exceeded.map_or(Ok(()), |(_, mib_max)| Err(ReadError::Unpacked(mib_max)))
}

/// The named sheet, or else the first visible one with a value.
fn choose_sheet(
    workbook: &mut Workbook<'_>,
    options: &Options,
) -> Result<(String, Option<Doubt>), ReadError> {
    let known = workbook.sheet_names();
    if let Some(name) = options.sheet.clone() {
        let is_known = known.contains(&name);
        return if is_known { Ok((name, None)) } else { Err(ReadError::NoSheet { name, known }) };
    }
    let mut used = Vec::new();
    for sheet in workbook.sheets_metadata().to_vec() {
        if (sheet.typ, sheet.visible) != (SheetType::WorkSheet, SheetVisible::Visible) {
            continue;
        }
        let mut cells = workbook.worksheet_cells_reader(&sheet.name).map_err(invalid)?;
        while let Some(cell) = cells.next_cell().map_err(invalid)? {
            if *cell.get_value() != DataRef::Empty {
                used.push(sheet.name);
                break;
            }
        }
    }
    let sheet = used.first().or(known.first()).ok_or_else(|| invalid("it has no sheet"))?.clone();
    let doubt = (used.len() > 1).then(|| Doubt::Sheets { sheet: sheet.clone() });
    Ok((sheet, doubt))
}

/// Libraries such as openpyxl write formulas without their results, which look like empty cells.
fn check_formulas(workbook: &mut Workbook<'_>, sheet: &str) -> Result<(), ReadError> {
    let mut cells = workbook.worksheet_cells_reader(sheet).map_err(invalid)?;
    while let Some(cell) = cells.next_cell_with_formula().map_err(invalid)? {
        if cell.formula.is_some() && cell.value == DataRef::Empty {
            return Err(ReadError::Formula { cell: address(cell.pos) });
        }
    }
    Ok(())
}

/// A cell with text.
struct TextCell {
    line: usize,
    column: usize,
    text: String,
}

struct Sheet<'w, 'b> {
    cells: XlsxCellReader<'w, Cursor<&'b [u8]>>,
    /// The first cell of the next row.
    ahead: Option<TextCell>,
    /// The last line that was read or skipped.
    line: usize,
    blank: usize,
    has_empty_cells: bool,
    is_over: bool,
}

impl Sheet<'_, '_> {
    fn next_cell(&mut self) -> Result<Option<TextCell>, ReadError> {
        while !self.is_over {
            let Some((cell, style)) = self.cells.next_cell_with_style_id().map_err(invalid)? else {
                self.is_over = true;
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
            let format = self.cells.styles().get(style).and_then(|it| it.number_format.as_ref());
            let format = format.map_or("", |format| &format.format_code);
            let text = text(cell.get_value(), format, position)?;
            if !text.trim().is_empty() {
                return Ok(Some(TextCell { line, column: column as usize, text }));
            }
        }
        Ok(None)
    }
}

impl Records<'static> for Sheet<'_, '_> {
    fn next_record(&mut self, record: &mut Record<'static>) -> Result<bool, ReadError> {
        if self.ahead.is_none() {
            self.ahead = self.next_cell()?;
        }
        let Some(line) = self.ahead.as_ref().map(|first| first.line) else { return Ok(false) };
        let blank = line.saturating_sub(self.line + 1);
        (record.line, record.follows_blank) = (line, blank > 0);
        record.cells.clear();
        while let Some(TextCell { column, text, .. }) = self.ahead.take_if(|cell| cell.line == line)
        {
            record.cells.resize_with(record.cells.len().max(column + 1), Cell::default);
            record.cells[column].text = text.into();
            self.ahead = self.next_cell()?;
        }
        (self.line, self.blank) = (line, self.blank + blank);
        Ok(true)
    }

    fn blank(&self) -> usize {
        self.blank
    }
}
