use std::sync::Arc;

use parquet::file::reader::{FileReader, SerializedFileReader};
use parquet::record::RowAccessor;
use raftery_behaviour::{MemberId, Observation, Percentiles, Reason, Rules, Verdict, Window};
use raftery_ledger::{ChainHash, LedgerBatch};

use super::*;

const LINEAGE: &str = "00000000000000aa";
const TABLES: [Table; 2] = [Table::Rewards, Table::Intervals];

fn rows() -> Vec<LedgerRow> {
    let times = Percentiles {
        p50_micros: 1,
        p95_micros: 2,
        max_micros: 3,
    };
    let batch = LedgerBatch {
        rules: Rules::HIGHEST,
        term: 2,
        window: Window(7),
        at_unix_ms: 1_700_000_000_123,
        window_ms: 1_000,
        scoring: None,
        verdicts: vec![
            Verdict {
                member: MemberId(0xab),
                points: -8,
                reason: Reason::SlowDisk {
                    sync_micros: 90_000,
                    median_micros: 1_000,
                },
            },
            Verdict {
                member: MemberId(0xcd),
                points: 1,
                reason: Reason::Led,
            },
        ],
        intervals: vec![
            Observation {
                round_trips: Some(times),
                ..Observation::blank(MemberId(0xab))
            },
            Observation {
                is_leader: true,
                ..Observation::blank(MemberId(0xcd))
            },
        ],
    };
    vec![LedgerRow {
        index: 9,
        chain: ChainHash::default(),
        batch: Arc::new(batch),
    }]
}

/// A buffer that can be read after its writer is dropped.
#[derive(Clone, Default)]
struct SharedBuffer(Arc<std::sync::Mutex<Vec<u8>>>);

impl Write for SharedBuffer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn export(format: Format, table: Table) -> Vec<u8> {
    let out = SharedBuffer::default();
    let mut writer = TableWriter::new(format, table, out.clone()).unwrap();
    writer.write(LINEAGE, &rows()).unwrap();
    writer.finish().unwrap();
    std::mem::take(&mut out.0.lock().unwrap())
}

#[test]
fn the_columns_match_the_fields_of_the_documents() {
    for table in TABLES {
        let document = documents_of(table, LINEAGE, &rows()[0]).remove(0);
        let mut fields: Vec<&str> = document.keys().map(String::as_str).collect();
        fields.retain(|field| *field != "_id");
        fields.extend(
            document
                .get_document("_id")
                .unwrap()
                .keys()
                .map(String::as_str),
        );
        let mut columns = column_names(table);
        fields.sort_unstable();
        columns.sort_unstable();
        assert_eq!(columns, fields);
    }
}

#[test]
fn jsonl_has_one_object_per_line() {
    let text = String::from_utf8(export(Format::Jsonl, Table::Rewards)).unwrap();
    let lines: Vec<serde_json::Value> = text
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    assert_eq!(lines.len(), 2);
    assert_eq!(lines[0]["at"], "2023-11-14T22:13:20.123Z");
    assert_eq!(lines[0]["details"]["sync_p95_us"], 90_000);
    assert_eq!(lines[1]["points"], 1);
    assert!(
        text.starts_with(r#"{"lineage":"00000000000000aa","index":9,"ordinal":0,"#),
        "{text}"
    );
}

#[test]
fn csv_has_a_header_and_empty_cells_for_missing_measurements() {
    let bytes = export(Format::Csv, Table::Intervals);
    let mut reader = csv::Reader::from_reader(&bytes[..]);
    let column = |name: &str, reader: &mut csv::Reader<&[u8]>| {
        reader
            .headers()
            .unwrap()
            .iter()
            .position(|header| header == name)
            .unwrap()
    };
    let (round_trip, leader) = (
        column("round_trip_p95_us", &mut reader),
        column("is_leader", &mut reader),
    );
    let records: Vec<csv::StringRecord> = reader.records().map(Result::unwrap).collect();
    assert_eq!(
        (&records[0][round_trip], &records[0][leader]),
        ("2", "false")
    );
    assert_eq!((&records[1][round_trip], &records[1][leader]), ("", "true"));
}

#[test]
fn parquet_has_a_row_group_for_each_page_with_rows() {
    let mut bytes = Vec::new();
    let mut writer = TableWriter::new(Format::Parquet, Table::Rewards, &mut bytes).unwrap();
    for page in [rows(), Vec::new(), rows()] {
        writer.write(LINEAGE, &page).unwrap();
    }
    writer.finish().unwrap();
    let reader = SerializedFileReader::new(bytes::Bytes::from(bytes)).unwrap();
    assert_eq!(reader.num_row_groups(), 2);
    let rows: Vec<_> = reader
        .get_row_iter(None)
        .unwrap()
        .map(Result::unwrap)
        .collect();
    assert_eq!(rows.len(), 4);
    assert_eq!(rows[2].get_timestamp_millis(6).unwrap(), 1_700_000_000_123);
    assert_eq!(rows[2].get_long(11).unwrap(), -8);
    let details = r#"{"median_us":1000,"sync_p95_us":90000}"#;
    assert_eq!(rows[2].get_string(13).unwrap(), details);
}

#[test]
fn csv_cells_are_never_formulas() {
    for formula in ["=1+1", "+A1", "-A1", "@SUM(A1)", "\t=A1"] {
        assert_eq!(format_csv_cell(&formula.into()), format!("'{formula}"));
    }
    assert_eq!(format_csv_cell(&(-8).into()), "-8");
}
