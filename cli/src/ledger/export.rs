//! `raftery ledger export`.

use std::fs::File;
use std::io::{self, BufWriter, IsTerminal, Write};

use anyhow::{Context, Result, ensure};
use mongodb::bson::Document;
use raftery_export::documents;
use raftery_ledger::LedgerRow;
use serde::Serializer;

use super::columns::{column_names, format_csv_cell, row_cells};
use super::parquet_file::ParquetFile;
use crate::args::{Format, LedgerExportArgs, Table};
use crate::node::{LedgerReader, Node};

pub(super) async fn run(node: &Node, args: &LedgerExportArgs) -> Result<()> {
    ensure!(
        args.format != Format::Parquet || args.file.is_some() || !io::stdout().is_terminal(),
        "Parquet is binary and is not written to a terminal; set --file, or redirect the output"
    );
    let out: Box<dyn Write + Send> = match &args.file {
        Some(path) => {
            let file = File::create(path);
            Box::new(file.with_context(|| format!("cannot create {}", path.display()))?)
        }
        None => Box::new(io::stdout()),
    };
    let mut writer = TableWriter::new(args.format, args.table, BufWriter::new(out))?;
    let mut reader = LedgerReader::new(node, args.from);
    while let Some((page, rows)) = reader.next_page().await? {
        writer.write(&page.lineage, &rows)?;
    }
    writer.finish()
}

/// Writes batches as rows of a table.
struct TableWriter<W: Write + Send> {
    table: Table,
    encoder: Encoder<W>,
}

enum Encoder<W: Write + Send> {
    Jsonl(W),
    Csv(Box<csv::Writer<W>>),
    Parquet(Box<ParquetFile<W>>),
}

impl<W: Write + Send> TableWriter<W> {
    fn new(format: Format, table: Table, out: W) -> Result<Self> {
        let encoder = match format {
            Format::Jsonl => Encoder::Jsonl(out),
            Format::Csv => {
                let mut csv = csv::Writer::from_writer(out);
                csv.write_record(column_names(table))?;
                Encoder::Csv(Box::new(csv))
            }
            Format::Parquet => {
                Encoder::Parquet(Box::new(ParquetFile::new(column_names(table), out)?))
            }
        };
        Ok(Self { table, encoder })
    }

    fn write(&mut self, lineage: &str, rows: &[LedgerRow]) -> Result<()> {
        let columns = column_names(self.table);
        let table = self.table;
        let documents = rows
            .iter()
            .flat_map(|row| documents_of(table, lineage, row));
        match &mut self.encoder {
            Encoder::Jsonl(out) => {
                for document in documents {
                    let fields = columns.iter().zip(row_cells(&columns, &document));
                    let mut json = serde_json::Serializer::new(&mut *out);
                    // Converts to an I/O error, by which `main` recognizes a closed pipe.
                    json.collect_map(fields).map_err(io::Error::from)?;
                    out.write_all(b"\n")?;
                }
            }
            Encoder::Csv(csv) => {
                for document in documents {
                    csv.write_record(row_cells(&columns, &document).iter().map(format_csv_cell))?;
                }
            }
            Encoder::Parquet(file) => file.write(&documents.collect::<Vec<_>>())?,
        }
        Ok(())
    }

    fn finish(self) -> Result<()> {
        match self.encoder {
            Encoder::Jsonl(mut out) => out.flush()?,
            Encoder::Csv(mut csv) => csv.flush()?,
            Encoder::Parquet(file) => file.finish()?,
        }
        Ok(())
    }
}

/// Returns the documents that become the rows of a table.
fn documents_of(table: Table, lineage: &str, row: &LedgerRow) -> Vec<Document> {
    let documents = documents(lineage, row);
    match table {
        Table::Rewards => documents.rewards,
        Table::Intervals => documents.intervals,
    }
}

#[cfg(test)]
#[path = "export_test.rs"]
mod export_test;
