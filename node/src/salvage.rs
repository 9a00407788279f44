//! The command `raftery-node salvage`.

use std::ffi::OsString;
use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use raftery_replica::salvage::{Salvaged, salvage};

/// The first argument that selects this command.
pub(crate) const COMMAND: &str = "salvage";

/// Saves the intact keys of a stopped member as an etcd snapshot, and lists what is lost.
///
/// Use it if the member's store or write-ahead log is damaged, and neither another member nor a backup has the data. The
/// snapshot has the newest value of each key, the leases and the users. The member's files are not changed.
#[derive(Parser)]
#[command(name = "raftery-node salvage", bin_name = "raftery-node salvage")]
struct Arguments {
    /// The member's data directory.
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
    /// The member's --wal-dir, if it has one.
    #[arg(long, value_name = "DIR")]
    wal_dir: Option<PathBuf>,
    /// The snapshot file to create. It must not exist.
    #[arg(long, value_name = "FILE")]
    output: PathBuf,
}

/// Runs the command. `arguments` begin with its name.
pub(crate) fn run(arguments: impl Iterator<Item = OsString>) -> ExitCode {
    let it = Arguments::parse_from(arguments);
    tracing_subscriber::fmt().with_writer(io::stderr).init();
    // The reader may close the pipe early. The snapshot is complete by then.
    let print = |(salvaged, lost)| drop(io::stdout().write_all(report(&salvaged, lost).as_bytes()));
    match salvage(&it.data_dir, it.wal_dir.as_deref(), &it.output).map(print) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("raftery-node: {error}");
            ExitCode::FAILURE
        }
    }
}

fn report(salvaged: &Salvaged, first_lost_entry: Option<u64>) -> String {
    let mut lines = Vec::new();
    for (key, revision) in &salvaged.lost {
        let key = key.escape_ascii();
        lines.push(format!(
            "lost: key \"{key}\", written at revision {revision}"
        ));
    }
    for gap in &salvaged.gaps {
        let revisions = match (gap.revisions.start(), gap.revisions.end()) {
            (first, &i64::MAX) => format!("revision {first} or later"),
            (first, last) => format!("revisions {first} to {last}"),
        };
        lines.push(format!(
            "uncertain: other writes of {revisions} may be missing; {} is damaged at offset {}",
            gap.path.display(),
            gap.offset
        ));
    }
    if let Some(index) = first_lost_entry {
        lines.push(format!(
            "uncertain: later changes of keys, leases or users may be missing; the write-ahead log has lost entry {index}"
        ));
    }
    match &salvaged.unapplied_writes {
        Ok(Some(0)) => {}
        Ok(Some(count)) => lines.push(format!(
            "not applied: {count} later writes are only in the write-ahead log"
        )),
        Ok(None) => lines.push(
            "uncertain: later writes may be missing; no write-ahead log was found (see --wal-dir)"
                .to_owned(),
        ),
        Err(error) => lines.push(format!(
            "uncertain: later writes may be missing; the write-ahead log is unreadable: {error}"
        )),
    }
    let Salvaged { keys, revision, .. } = salvaged;
    lines.push(format!("saved {keys} keys at revision {revision}\n"));
    lines.join("\n")
}
