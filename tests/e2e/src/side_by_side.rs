//! Sends the same requests to etcd and to Raftery and compares the answers.
//!
//! [`SideBySide`] runs a cluster of each. A test sends it requests and goes on after answers that differ,
//! so that one run reports all differences; they fail the test at its end.
//!
//! Code, message, header and all fields are compared. Exempt is only what differs between any two
//! clusters: see [`text`]. Requests and answers are those of the generated clients, so that every field
//! can have every value, also an invalid one.

mod calls;
mod json_bridge;
mod system;
mod watch_stream;

use std::fmt::Debug;
use std::time::Duration;

use anyhow::Result;
use tonic::Status;

use crate::bare::{Cluster, Program};

pub use calls::Call;
pub use json_bridge::{json_routes, through_json};
pub use system::System;
pub use watch_stream::{Observed, WatchStream};

/// Time limit of a request. Both systems give up after 7 s without a quorum.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(20);
/// Length to which requests are cut in messages.
const REQUEST_CHARS_MAX: usize = 500;

/// A difference that is intended. It is a row in docs/reference/compatibility.md.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct KnownDifference {
    pub what: &'static str,
    pub etcd: &'static str,
    pub raftery: &'static str,
    pub why: &'static str,
}

/// What the two clusters have answered to the same request, or the results of the same steps.
#[derive(Clone, Debug)]
pub struct Answers<T> {
    pub etcd: Result<T, Status>,
    pub raftery: Result<T, Status>,
}

/// The role of the member that gets the requests.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Role {
    Leader,
    Follower,
}

/// A cluster of etcd and one of Raftery. Dropping it fails the test if they have answered differently.
pub struct SideBySide {
    pub etcd: System,
    pub raftery: System,
    differences: Vec<String>,
}

impl SideBySide {
    /// Starts two clusters of this size. Their first members get the requests.
    pub async fn start(size: usize) -> Result<Self> {
        Self::start_with(size, &[]).await
    }

    /// Like `start`, with additional flags for all members.
    pub async fn start_with(size: usize, flags: &[(&str, &str)]) -> Result<Self> {
        Self::start_after(size, |cluster| {
            for (flag, value) in flags {
                cluster.set(flag, value);
            }
        })
        .await
    }

    /// Like `start`, with [`Cluster::fix_timers`] for Raftery.
    pub async fn start_with_fixed_timers(size: usize, reason: &'static str) -> Result<Self> {
        Self::start_after(size, |cluster| {
            if cluster.nodes[0].program() == Program::Raftery {
                cluster.fix_timers(reason);
            }
        })
        .await
    }

    async fn start_after(size: usize, configure: impl Fn(&mut Cluster)) -> Result<Self> {
        let start = async |program| {
            let mut cluster = Cluster::running(program, size)?;
            configure(&mut cluster);
            System::start(cluster, program).await
        };
        let (etcd, raftery) =
            futures::future::try_join(start(Program::Etcd), start(Program::Raftery)).await?;
        Ok(Self {
            etcd,
            raftery,
            differences: Vec::new(),
        })
    }

    /// Sends further requests to a member with this role.
    pub async fn ask(&mut self, role: Role) -> Result<()> {
        for system in [&mut self.etcd, &mut self.raftery] {
            let leader = system.leader().await?;
            system.asked = match role {
                Role::Leader => leader,
                Role::Follower => (leader + 1) % system.cluster.nodes.len(),
            };
        }
        Ok(())
    }

    /// Sends the same request to both and compares the answers.
    pub async fn same<C: Call>(&mut self, request: C) -> Answers<C::Answer> {
        self.same_for(|_| request.clone()).await
    }

    /// Like `same`, for requests that contain an ID, which differs between the clusters.
    pub async fn same_for<C: Call>(
        &mut self,
        request: impl Fn(&System) -> C,
    ) -> Answers<C::Answer> {
        let what = format!("{:?}", request(&self.raftery));
        let ask = async |system: &System| system.call(request(system)).await;
        self.compare(&what, ask).await
    }

    /// Like `run`, and compares the results.
    pub async fn compare<T: Debug>(
        &mut self,
        what: &str,
        steps: impl AsyncFn(&System) -> Result<T, Status>,
    ) -> Answers<T> {
        let answers = self.run(steps).await;
        self.check_same(what, &answers);
        answers
    }

    /// Compares answers.
    pub fn check_same<T: Debug>(&mut self, what: &str, answers: &Answers<T>) {
        let [etcd, raftery] = self.describe(answers);
        if let Some(difference) = raftery_rig::answers::difference(&etcd, &raftery) {
            self.report(what, &difference);
        }
    }

    /// Sends a request whose answers are known to differ. Each must contain the given text, first that of
    /// etcd.
    pub async fn differ<C: Call>(
        &mut self,
        known: KnownDifference,
        request: C,
        expected: [&str; 2],
    ) {
        let answers = self
            .run(async |system: &System| system.call(request.clone()).await)
            .await;
        self.check_known(known, expected, &answers);
    }

    /// Checks that the answers contain these texts, first that of etcd.
    pub fn check_known<T: Debug>(
        &mut self,
        known: KnownDifference,
        expected: [&str; 2],
        answers: &Answers<T>,
    ) {
        let texts = self.describe(answers);
        for (system, (text, expected)) in ["etcd", "Raftery"].iter().zip(texts.iter().zip(expected))
        {
            if !text.contains(expected) {
                let message =
                    format!("the answer of {system} isn't {expected:?} any more, but:\n{text}");
                self.report(known.what, &message);
            }
        }
    }

    /// Runs etcdctl with both clusters and compares exit code and output.
    pub async fn same_output(&mut self, arguments: &[&str]) {
        let arguments: Vec<String> = arguments.iter().map(ToString::to_string).collect();
        self.same_output_for("", |_| arguments.clone()).await;
    }

    /// Like `same_output`, with this standard input, and for arguments that contain an ID or a URL.
    pub async fn same_output_for(
        &mut self,
        input: &str,
        arguments: impl Fn(&System) -> Vec<String>,
    ) {
        let run = async |system: &System| {
            let output = system.etcdctl().output(&arguments(system), input).await;
            let output = output.map_err(|error| Status::internal(format!("{error:#}")))?;
            // Times are last in a line. The term depends on elections.
            let lines = output.lines().filter(|line| !line.contains("RaftTerm"));
            let lines = lines.filter_map(|line| line.split(" took").next());
            Ok(lines.map(str::to_owned).collect::<Vec<_>>())
        };
        let what = format!("etcdctl {}", arguments(&self.raftery).join(" "));
        self.compare(&what, run).await;
    }

    /// Returns true if nothing has differed so far.
    #[must_use]
    pub fn is_same(&self) -> bool {
        self.differences.is_empty()
    }

    /// Runs the same steps with both clusters at the same time.
    pub async fn run<T>(&self, steps: impl AsyncFn(&System) -> Result<T, Status>) -> Answers<T> {
        let limited = async |system: &System| {
            let result = tokio::time::timeout(ANSWER_TIMEOUT, steps(system)).await;
            result.unwrap_or_else(|_| Err(Status::cancelled("the test got no answer in time")))
        };
        let (etcd, raftery) =
            futures::future::join(limited(&self.etcd), limited(&self.raftery)).await;
        Answers { etcd, raftery }
    }

    fn describe<T: Debug>(&self, answers: &Answers<T>) -> [String; 2] {
        [
            self.etcd.describe(&answers.etcd),
            self.raftery.describe(&answers.raftery),
        ]
    }

    /// Prints the difference at once, because the test may fail for another reason before it ends.
    fn report(&mut self, what: &str, difference: &str) {
        let what: String = what.chars().take(REQUEST_CHARS_MAX).collect();
        let text = format!("{what}\n{difference}");
        println!("DIFFERENCE {}: {text}", self.differences.len() + 1);
        self.differences.push(text);
    }
}

impl Drop for SideBySide {
    fn drop(&mut self) {
        if !self.differences.is_empty() && !std::thread::panicking() {
            let first = &self.differences[0];
            let count = self.differences.len();
            panic!("{count} answers of Raftery and etcd differ; all are above; the first: {first}");
        }
    }
}
