//! Writes MongoDB documents as the rows of a Parquet file.

use std::io::Write;
use std::sync::Arc;

use anyhow::{Context, Result};
use mongodb::bson::{Bson, Document};
use parquet::data_type::{BoolType, ByteArray, ByteArrayType, DataType, Int64Type};
use parquet::file::writer::{SerializedColumnWriter, SerializedFileWriter};
use parquet::schema::parser::parse_message_type;

use super::columns::field;

/// A Parquet file in which every column is optional.
pub(super) struct ParquetFile<W: Write + Send> {
    columns: Vec<&'static str>,
    writer: SerializedFileWriter<W>,
}

enum ColumnType {
    Number,
    Time,
    Bool,
    Text,
}

impl ColumnType {
    fn of(column: &str) -> Self {
        match column {
            "at" => Self::Time,
            "is_leader" | "has_report" => Self::Bool,
            "lineage" | "chain" | "member" | "kind" | "reason" | "details" | "hash" => Self::Text,
            _ => Self::Number,
        }
    }
}

impl<W: Write + Send> ParquetFile<W> {
    pub(super) fn new(columns: Vec<&'static str>, out: W) -> Result<Self> {
        let declare = |name: &&str| match ColumnType::of(name) {
            ColumnType::Number => format!("OPTIONAL INT64 {name};"),
            ColumnType::Time => format!("OPTIONAL INT64 {name} (TIMESTAMP(MILLIS,true));"),
            ColumnType::Bool => format!("OPTIONAL BOOLEAN {name};"),
            ColumnType::Text => format!("OPTIONAL BYTE_ARRAY {name} (UTF8);"),
        };
        let declared: String = columns.iter().map(declare).collect();
        let schema = parse_message_type(&format!("message ledger {{ {declared} }}"))?;
        let writer = SerializedFileWriter::new(out, Arc::new(schema), Arc::default())?;
        Ok(Self { columns, writer })
    }

    /// Writes the documents as one row group.
    pub(super) fn write(&mut self, documents: &[Document]) -> Result<()> {
        if documents.is_empty() {
            return Ok(());
        }
        let mut group = self.writer.next_row_group()?;
        for name in &self.columns {
            let column = group.next_column()?.context("the schema lacks a column")?;
            let cells: Vec<_> = documents.iter().map(|row| field(row, name)).collect();
            let written = match ColumnType::of(name) {
                ColumnType::Number | ColumnType::Time => {
                    write_column::<Int64Type>(column, &cells, number)
                }
                ColumnType::Bool => write_column::<BoolType>(column, &cells, Bson::as_bool),
                ColumnType::Text => write_column::<ByteArrayType>(column, &cells, text),
            };
            written.with_context(|| format!("cannot write the column {name}"))?;
        }
        group.close()?;
        Ok(())
    }

    /// Writes the footer, without which the file is unreadable, and flushes the output.
    pub(super) fn finish(self) -> Result<()> {
        self.writer.close()?;
        Ok(())
    }
}

fn write_column<T: DataType>(
    mut column: SerializedColumnWriter<'_>,
    cells: &[Option<&Bson>],
    convert: fn(&Bson) -> Option<T::T>,
) -> Result<()> {
    // Parquet stores only the values that exist. The definition level of an empty cell is 0.
    let levels: Vec<i16> = cells.iter().map(|cell| cell.is_some().into()).collect();
    let values: Option<Vec<T::T>> = cells.iter().flatten().map(|cell| convert(cell)).collect();
    let values = values.context("a value does not have the type of its column")?;
    column
        .typed::<T>()
        .write_batch(&values, Some(&levels), None)?;
    Ok(column.close()?)
}

fn number(cell: &Bson) -> Option<i64> {
    match cell {
        Bson::Int32(number) => Some(i64::from(*number)),
        Bson::DateTime(at) => Some(at.timestamp_millis()),
        other => other.as_i64(),
    }
}

/// A nested document becomes the same JSON text as in CSV.
fn text(cell: &Bson) -> Option<ByteArray> {
    match cell {
        Bson::String(text) => Some(text.as_str().into()),
        other => Some(
            serde_json::to_value(other)
                .ok()?
                .to_string()
                .into_bytes()
                .into(),
        ),
    }
}
