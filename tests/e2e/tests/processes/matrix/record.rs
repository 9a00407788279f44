//! Parses the output of an application, and finds the faults in it.
//!
//! Each application watches the keys `quiet` and `busy` from the first revision on, and keeps a lease alive. While the
//! file `$MATRIX_WRITES` exists, it puts and gets `busy`. It prints these lines, and exits if a watch ends for good:
//!
//! | Line | Meaning |
//! |---|---|
//! | `put REVISION`, `got REVISION` | a put was acknowledged; the following get returned a value of this revision |
//! | `event KEY REVISION` | a watch has delivered an event |
//! | `empty KEY` | a watch has delivered a response without events |
//! | `renewed`, `lost` | the lease was renewed; the lease is lost |
//! | `error TEXT` | the library has returned an error |

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use anyhow::{Result, ensure};
use serde_json::Value;

use super::stage::{Event, Stage, System};

/// etcd returns this error too if a disk or an election takes too long, as it may on an overloaded machine.
const SLOW_MACHINE: &[&str] = &["etcdserver: request timed out"];
/// How the libraries report that their member has stopped. They do so with etcd too.
const STOPPED_MEMBER: &[&str] = &[
    "etcdserver: server stopped",
    // raftery
    "the connection failed",
    // Go
    "error reading from server",
    // Python
    "failed to connect to all addresses",
    "Stream removed",
    // JSON
    "Connection refused",
    "Connection aborted",
    // Node.js
    "Connection dropped",
    "No connection established",
    "the circuit breaker is open",
    "The etcd watch stream was unexpectedly ended",
];
/// A member that is behind ends its streams and refuses requests. A quiet watch then resumes at an old
/// revision, which may be compacted.
const MEMBER_BEHIND: &[&str] = &[
    "this member cannot keep up with the cluster",
    "required revision has been compacted",
];

#[derive(Default, Debug)]
pub(super) struct Record {
    pub(super) puts: Vec<i64>,
    pub(super) gets: usize,
    stale_gets: usize,
    /// Revisions, by key.
    events: BTreeMap<String, Vec<i64>>,
    empty_responses: BTreeMap<String, usize>,
    pub(super) renewals: usize,
    pub(super) has_lost_lease: bool,
    errors: Vec<String>,
}

impl Record {
    /// Ignores all other lines, such as the logs of libraries.
    pub(super) fn parse(output: &str) -> Result<Self> {
        let mut record = Self::default();
        for line in complete_lines(output) {
            match *Vec::from_iter(line.splitn(3, ' ')) {
                ["put", revision] => record.puts.push(revision.parse()?),
                ["got", revision] => {
                    record.gets += 1;
                    record.stale_gets += usize::from(record.puts.last() > Some(&revision.parse()?));
                }
                ["event", key, revision] => record.add_event(key, revision.parse()?),
                ["empty", key] => record.add_empty_response(key),
                ["renewed"] => record.renewals += 1,
                ["lost"] => record.has_lost_lease = true,
                ["error", ..] => record.errors.push(line.to_owned()),
                _ => {}
            }
        }
        Ok(record)
    }

    /// Reads the output of `etcdctl watch KEY --write-out=json`.
    pub(super) fn parse_etcdctl(output: &str, key: &str) -> Result<Self> {
        let mut record = Self::default();
        for line in complete_lines(output).filter(|line| line.starts_with(r#"{"Header""#)) {
            let response: Value = serde_json::from_str(line)?;
            let events = response["Events"].as_array().map_or(&[][..], Vec::as_slice);
            if events.is_empty() {
                record.add_empty_response(key);
            }
            for event in events {
                record.add_event(
                    key,
                    serde_json::from_value(event["kv"]["mod_revision"].clone())?,
                );
            }
        }
        Ok(record)
    }

    pub(super) fn last_event(&self, key: &str) -> i64 {
        let last = self.events.get(key).and_then(|revisions| revisions.last());
        last.copied().unwrap_or_default()
    }

    /// Lists what no application may see. `written` has the revisions of all acknowledged puts, by key, and `progress`
    /// the keys for which the application has requested progress notifications.
    pub(super) fn faults(&self, written: &Written, progress: &[&str]) -> Vec<String> {
        let mut faults = Vec::new();
        for (key, count) in &self.empty_responses {
            if !progress.contains(&key.as_str()) {
                faults.push(format!(
                    "{count} unrequested responses on the watch of {key}"
                ));
            }
        }
        for (key, revisions) in &self.events {
            let repeated = revisions.windows(2).filter(|pair| pair[1] <= pair[0]);
            let repeated = Vec::from_iter(repeated.map(|pair| pair[1]));
            let (seen, last) = (BTreeSet::from_iter(revisions), self.last_event(key));
            let due = written.get(key.as_str()).into_iter().flatten();
            let missing = Vec::from_iter(due.filter(|it| **it < last && !seen.contains(it)));
            if !repeated.is_empty() {
                faults.push(format!("repeated events of {key}: {repeated:?}"));
            }
            if !missing.is_empty() {
                faults.push(format!("missing events of {key}: {missing:?}"));
            }
        }
        if self.stale_gets > 0 {
            faults.push(format!("{} stale gets", self.stale_gets));
        }
        faults
    }

    fn add_event(&mut self, key: &str, revision: i64) {
        self.events
            .entry(key.to_owned())
            .or_default()
            .push(revision);
    }

    fn add_empty_response(&mut self, key: &str) {
        *self.empty_responses.entry(key.to_owned()).or_default() += 1;
    }
}

/// The revisions of acknowledged puts, by key.
pub(super) type Written = BTreeMap<&'static str, Vec<i64>>;

fn complete_lines(output: &str) -> impl Iterator<Item = &str> {
    let lines = output.split_inclusive('\n');
    lines.filter_map(|line| line.strip_suffix('\n'))
}

/// The errors that applications may see in one scenario.
pub(super) struct Tolerance(Vec<&'static str>);

impl Tolerance {
    pub(super) fn of(stage: &Stage) -> Self {
        // etcd's errors are only reported. They show which errors belong in the lists.
        if stage.system == System::Etcd {
            return Self(vec![""]);
        }
        let mut texts = SLOW_MACHINE.to_vec();
        let logs = String::from_iter(stage.cluster.nodes.iter().map(|node| node.log()));
        // A member whose disk hangs closes its connections.
        let has_hung = logs.contains("the threads of this member hang");
        if has_hung || stage.event == Event::RollingRestart {
            texts.extend(STOPPED_MEMBER);
        }
        if has_hung || logs.contains(MEMBER_BEHIND[0]) {
            texts.extend(MEMBER_BEHIND);
        }
        Self(texts)
    }
}

/// The results of all clients of one cluster.
#[derive(Default)]
pub(super) struct Report {
    lines: Vec<String>,
    faults: Vec<String>,
    lost_leases: BTreeSet<String>,
}

impl Report {
    pub(super) fn add(&mut self, name: &str, record: &Record, faults: &[String], may: &Tolerance) {
        self.lines.push(format!(
            "{name}: {} puts, {} events, {} responses without events, {} renewals",
            record.puts.len(),
            record.events.values().map(Vec::len).sum::<usize>(),
            record.empty_responses.values().sum::<usize>(),
            record.renewals,
        ));
        for fault in faults {
            self.lines.push(format!("  {fault}"));
            self.faults.push(format!("{name}: {fault}"));
        }
        if record.has_lost_lease {
            self.lines.push("  lost its lease".to_owned());
            self.lost_leases.insert(name.to_owned());
        }
        self.add_errors(name, &record.errors, may);
    }

    pub(super) fn add_errors(&mut self, name: &str, errors: &[String], may: &Tolerance) {
        for error in BTreeSet::from_iter(errors) {
            self.lines.push(format!("  {error}"));
            if !may.0.iter().any(|text| error.contains(text)) {
                self.faults.push(format!("{name}: {error}"));
            }
        }
    }

    /// A fault on etcd fails the test too, since it shows that an application or a rule is wrong.
    pub(super) fn judge(mut self, etcd: &Self) -> Result<()> {
        let lost = self.lost_leases.difference(&etcd.lost_leases);
        let lost = lost.map(|name| format!("{name}: lost a lease that etcd keeps"));
        self.faults.extend(lost);
        let control = etcd.faults.iter();
        self.faults
            .extend(control.map(|fault| format!("on etcd, {fault}")));
        ensure!(self.faults.is_empty(), "{}", self.faults.join("\n"));
        Ok(())
    }
}

impl fmt::Display for Report {
    fn fmt(&self, output: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut lines = self.lines.iter();
        lines.try_for_each(|line| writeln!(output, "  {line}"))
    }
}

#[test]
fn each_kind_of_fault_is_found() {
    let output =
        "put 5\ngot 4\nevent busy 3\nevent busy 3\nevent busy 6\nempty busy\nempty quiet\nevent bu";
    let written = Written::from([("busy", vec![3, 5, 7])]);
    let faults = Record::parse(output).unwrap().faults(&written, &["quiet"]);
    let expected = [
        "1 unrequested responses on the watch of busy",
        "repeated events of busy: [3]",
        "missing events of busy: [5]",
        "1 stale gets",
    ];
    assert_eq!(faults, expected);
}
