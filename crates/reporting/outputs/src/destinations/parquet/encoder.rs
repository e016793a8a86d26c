//! Turns JSON rows into a Parquet file.
//!
//! It uses the library's column writer, because the Arrow writer takes minutes to compile.
//!
//! Parquet stores each leaf of the schema as one column, and describes nesting with two numbers per
//! cell. The *definition level* counts the optional or repeated fields on the path that are present.
//! The *repetition level* is 0 for the first cell of a row, and 1 for further entries of a map.

use std::sync::Arc;

use parquet::basic::{Compression, Type};
use parquet::data_type::{ByteArray, ByteArrayType, DataType, DoubleType, Int64Type};
use parquet::errors::{ParquetError, Result};
use parquet::file::properties::WriterProperties;
use parquet::file::writer::{SerializedColumnWriter, SerializedFileWriter};
use parquet::schema::parser::parse_message_type;
use parquet::schema::types::ColumnDescriptor;
use serde_json::Value;

/// Returns a file with one row for each line of JSON.
pub(super) fn encode<'a>(schema: &str, lines: impl Iterator<Item = &'a str>) -> Result<Vec<u8>> {
    let rows = lines
        .map(serde_json::from_str)
        .collect::<serde_json::Result<Vec<Value>>>()
        .map_err(|error| ParquetError::External(error.into()))?;

    let schema = Arc::new(parse_message_type(schema)?);
    let properties = WriterProperties::builder().set_compression(Compression::SNAPPY).build();
    let mut file = SerializedFileWriter::new(Vec::new(), schema, Arc::new(properties))?;
    let descriptors = file.schema_descr().columns().to_vec();

    let mut row_group = file.next_row_group()?;
    for descriptor in &descriptors {
        let mut column = Column::new(descriptor);
        for row in &rows {
            column.add_row(row)?;
        }
        let writer = row_group.next_column()?.ok_or_else(|| column.mismatch())?;
        column.write(writer)?;
    }
    row_group.close()?;

    file.into_inner()
}

/// The cells of one leaf of the schema.
struct Column<'a> {
    descriptor: &'a ColumnDescriptor,
    /// Nulls and empty maps have levels, but no value.
    values: Vec<Value>,
    definition_levels: Vec<i16>,
    repetition_levels: Vec<i16>,
}

impl<'a> Column<'a> {
    const fn new(descriptor: &'a ColumnDescriptor) -> Self {
        Self {
            descriptor,
            values: Vec::new(),
            definition_levels: Vec::new(),
            repetition_levels: Vec::new(),
        }
    }

    fn add_row(&mut self, row: &Value) -> Result<()> {
        match self.descriptor.path().parts() {
            [field] => self.add_cell(&row[field], 0),
            [field, _key_value, path_in_entry @ ..] => self.add_map(&row[field], path_in_entry),
            [] => Err(self.mismatch()),
        }
    }

    fn add_map(&mut self, map: &Value, path_in_entry: &[String]) -> Result<()> {
        let entries = map.as_object().ok_or_else(|| self.mismatch())?;
        if entries.is_empty() {
            self.definition_levels.push(0);
            self.repetition_levels.push(0);
        }

        for (index, (key, value)) in entries.iter().enumerate() {
            let cell = match path_in_entry {
                [part] if part == "key" => &Value::from(key.as_str()),
                [_value, field] => &value[field],
                _ => value,
            };
            self.add_cell(cell, i16::from(index > 0))?;
        }
        Ok(())
    }

    fn add_cell(&mut self, cell: &Value, repetition_level: i16) -> Result<()> {
        let all_present = self.descriptor.max_def_level();
        if !cell.is_null() {
            self.values.push(cell.clone());
            self.definition_levels.push(all_present);
        } else if self.descriptor.self_type().is_optional() {
            self.definition_levels.push(all_present - 1);
        } else {
            return Err(self.mismatch());
        }
        self.repetition_levels.push(repetition_level);
        Ok(())
    }

    fn write(&self, writer: SerializedColumnWriter<'_>) -> Result<()> {
        match self.descriptor.physical_type() {
            Type::INT64 => self.write_as::<Int64Type>(writer, Value::as_i64),
            Type::DOUBLE => self.write_as::<DoubleType>(writer, Value::as_f64),
            Type::BYTE_ARRAY => {
                self.write_as::<ByteArrayType>(writer, |value| value.as_str().map(ByteArray::from))
            }
            _ => Err(self.mismatch()),
        }
    }

    fn write_as<D: DataType>(
        &self,
        mut writer: SerializedColumnWriter<'_>,
        convert: fn(&Value) -> Option<D::T>,
    ) -> Result<()> {
        let values: Option<Vec<D::T>> = self.values.iter().map(convert).collect();
        let values = values.ok_or_else(|| self.mismatch())?;

        writer.typed::<D>().write_batch(
            &values,
            Some(&self.definition_levels),
            Some(&self.repetition_levels),
        )?;
        writer.close()
    }

    fn mismatch(&self) -> ParquetError {
        ParquetError::General(format!("a row does not match the column {}", self.descriptor.path()))
    }
}
