//! Prints responses in the formats of etcdctl.

use std::io::{self, BufWriter, IsTerminal, Write};

use anyhow::{Result, ensure};
use raftery_diagnosis::text::is_control;
use raftery_proto::etcdserverpb::{DeleteRangeResponse, PutResponse, RangeResponse, WatchResponse};
use raftery_proto::mvccpb::KeyValue;

use super::client::Client;
use super::json;
use crate::args::{ClientArgs, WriteOut};
use crate::output::{escape_controls, escape_key, printable_lines};
use crate::progress::Progress;

/// The result of a command, as JSON and as text.
pub(super) type Outcome = (String, String);

/// Create it before the request is sent, so that a wrong combination of flags changes nothing.
pub(super) struct Printer {
    format: WriteOut,
    is_hex: bool,
    is_terminal: bool,
    is_value_only: bool,
    is_count_only: bool,
}

impl Printer {
    pub(super) fn new(args: &ClientArgs) -> Result<Self> {
        Self::with(args, false, false)
    }

    pub(super) fn with(
        args: &ClientArgs,
        is_value_only: bool,
        is_count_only: bool,
    ) -> Result<Self> {
        ensure!(
            args.output != WriteOut::Fields || is_count_only,
            "the output format fields is supported only for `get --count-only`; use -w json"
        );
        ensure!(
            args.output == WriteOut::Simple || !is_value_only,
            "--print-value-only requires the output format simple; remove one of the two flags"
        );
        Ok(Self {
            format: args.output,
            is_hex: args.hex,
            is_terminal: io::stdout().is_terminal(),
            is_value_only,
            is_count_only,
        })
    }

    pub(super) fn get(&self, response: &RangeResponse) -> Result<()> {
        let text = |out: &mut dyn Write| match self.format {
            WriteOut::Fields => self.count_fields(out, response),
            _ if self.is_count_only => writeln!(out, "{}", response.count),
            _ => self.pairs(out, &response.kvs),
        };
        self.print(|| json::get(response), text)
    }

    pub(super) fn put(&self, response: &PutResponse) -> Result<()> {
        let text = |out: &mut dyn Write| {
            writeln!(out, "OK")?;
            self.pairs(out, &response.prev_kv)
        };
        self.print(|| json::put(response), text)
    }

    pub(super) fn del(&self, response: &DeleteRangeResponse) -> Result<()> {
        let text = |out: &mut dyn Write| {
            writeln!(out, "{}", response.deleted)?;
            self.pairs(out, &response.prev_kvs)
        };
        self.print(|| json::del(response), text)
    }

    /// A response without events is a progress notification.
    pub(super) fn watch(&self, response: &WatchResponse) -> Result<()> {
        let text = |out: &mut dyn Write| {
            if response.events.is_empty() {
                let revision = response.header.unwrap_or_default().revision;
                writeln!(out, "progress notify: {revision}")?;
            }
            response.events.iter().try_for_each(|event| {
                writeln!(out, "{}", event.r#type().as_str_name())?;
                self.pairs(out, event.prev_kv.iter().chain(&event.kv))
            })
        };
        self.print(|| json::watch(response), text)
    }

    /// Prints one response, and flushes it.
    fn print(
        &self,
        json: impl FnOnce() -> String,
        text: impl FnOnce(&mut dyn Write) -> io::Result<()>,
    ) -> Result<()> {
        let mut out = BufWriter::new(io::stdout().lock());
        match self.format {
            WriteOut::Simple | WriteOut::Table | WriteOut::Fields => text(&mut out)?,
            WriteOut::Json => writeln!(out, "{}", escape_controls(&json()))?,
            WriteOut::Yaml => {
                let value: serde_yaml::Value = serde_json::from_str(&json())?;
                write!(out, "---\n{}", serde_yaml::to_string(&value)?)?;
            }
        }
        Ok(out.flush()?)
    }

    fn pairs<'a>(
        &self,
        out: &mut dyn Write,
        pairs: impl IntoIterator<Item = &'a KeyValue>,
    ) -> io::Result<()> {
        let lines = pairs.into_iter().flat_map(|pair| {
            let both = [&pair.key, &pair.value];
            both.into_iter().skip(self.is_value_only.into())
        });
        for bytes in lines {
            if self.is_hex {
                bytes.iter().try_for_each(|it| write!(out, "\\x{it:02x}"))?;
            } else if self.is_terminal {
                out.write_all(for_terminal(bytes).as_bytes())?;
            } else {
                out.write_all(bytes)?;
            }
            writeln!(out)?;
        }
        Ok(())
    }

    /// etcdctl accepts `--count-only` only with this format, so scripts use it.
    fn count_fields(&self, out: &mut dyn Write, response: &RangeResponse) -> io::Result<()> {
        let header = response.header.unwrap_or_default();
        let id = |id: u64| match self.is_hex {
            true => format!("{id:x}"),
            false => id.to_string(),
        };
        let fields = [
            ("ClusterID", id(header.cluster_id)),
            ("MemberID", id(header.member_id)),
            ("Revision", header.revision.to_string()),
            ("RaftTerm", header.raft_term.to_string()),
            ("More", response.more.to_string()),
            ("Count", response.count.to_string()),
        ];
        (fields.iter()).try_for_each(|(name, value)| writeln!(out, "\"{name}\" : {value}"))
    }
}

/// Connects to the cluster, and prints the result of `work`.
pub(super) async fn print_outcome(
    args: &ClientArgs,
    work: impl AsyncFnOnce(&Client) -> Result<Outcome>,
) -> Result<()> {
    let printer = Printer::new(args)?;
    let outcome = Progress::logging(async |shown| work(&Client::find(args, shown).await?).await);
    let (json, text) = outcome.await?;
    printer.print(|| json, |out| writeln!(out, "{}", printable_lines(&text)))
}

/// Escapes binary data, and text that could control the terminal.
fn for_terminal(bytes: &[u8]) -> String {
    let is_unsafe = |c| is_control(c) && !matches!(c, '\n' | '\t');
    match std::str::from_utf8(bytes) {
        Ok(text) if !text.contains(is_unsafe) => text.to_owned(),
        _ => escape_key(bytes),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_terminal_gets_no_control_characters() {
        assert_eq!(for_terminal("ü\\\n\tb".as_bytes()), "ü\\\n\tb");
        assert_eq!(for_terminal(b"a\x1b[2J"), r"a\x1b[2J");
        assert_eq!(for_terminal(b"k8s\xff"), r"k8s\xff");
    }
}
