//! The process's log: its level, its format and its destinations.

mod file;
mod json;

use std::io::{self, IsTerminal, Write};
use std::sync::Mutex;

use anyhow::Context;
use raftery_config::{LogConfig, LogFormat, LogLevel, LogOutput};
use tracing_subscriber::EnvFilter;

use self::file::LogFile;
use self::json::EtcdJson;

/// Starts logging.
///
/// # Errors
/// If a log file can't be opened.
pub(crate) fn start(config: &LogConfig) -> anyhow::Result<()> {
    // Keep libraries at `info`: their debug output would drown ours. Only `h2::server` says why a
    // malformed request was reset.
    let filter = match config.level {
        LogLevel::Debug => {
            "info,raftery_node=debug,raftery_api=debug,raftery_replica=debug,raftery_driver=debug,raftery_export=debug,raftery_wal=debug,h2::server=debug"
        }
        LogLevel::Info => "info",
        LogLevel::Warn => "warn",
        LogLevel::Error => "error",
    };
    let destinations = config
        .outputs
        .iter()
        .map(|output| Destination::open(output, config))
        .collect::<anyhow::Result<Vec<_>>>()?;
    let is_terminal = config.outputs == [LogOutput::Stderr] && io::stderr().is_terminal();
    let log = tracing_subscriber::fmt()
        .with_env_filter(EnvFilter::new(filter))
        .with_writer(Mutex::new(LogWriter(destinations)));
    match config.format {
        LogFormat::Json => log.event_format(EtcdJson).init(),
        LogFormat::Console => log.with_ansi(is_terminal).init(),
    }
    Ok(())
}

/// Writes each line to all destinations.
struct LogWriter(Vec<Destination>);

enum Destination {
    Stderr,
    Stdout,
    File(LogFile),
}

impl Destination {
    fn open(output: &LogOutput, config: &LogConfig) -> anyhow::Result<Self> {
        Ok(match output {
            LogOutput::Stderr => Self::Stderr,
            LogOutput::Stdout => Self::Stdout,
            LogOutput::File(path) => {
                let file = LogFile::open(path, config.rotation);
                let failed = || format!("cannot open the log file {}", path.display());
                Self::File(file.with_context(failed)?)
            }
        })
    }
}

impl Write for LogWriter {
    /// Writes a line. A destination that fails doesn't keep the others from getting it.
    ///
    /// Never fails: the subscriber would print the error, and panic if standard error is closed.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        for destination in &mut self.0 {
            let written = match destination {
                Destination::Stderr => io::stderr().write_all(line),
                Destination::Stdout => io::stdout().write_all(line),
                Destination::File(file) => file.write_line(line),
            };
            if let Err(error) = written {
                let _ = writeln!(io::stderr(), "raftery-node: cannot write the log: {error}");
            }
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stdout().flush()
    }
}
