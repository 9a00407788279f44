//! Every command of etcdctl that needs a server, except those for authentication and downgrades.
//! Output and exit code must be those that etcd causes. [`crate::snapshots`] covers `snapshot save`.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use raftery_e2e::environment::is_soak;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::process::Process;
use raftery_e2e::side_by_side::{SideBySide, System};
use raftery_e2e::wait;
use raftery_proto::etcdserverpb::alarm_request::AlarmAction;
use raftery_proto::etcdserverpb::{AlarmRequest, AlarmType};
use rustix::process::Signal;
use tonic::Status;

const OUTPUT_TIMEOUT: Duration = Duration::from_secs(10);
/// A lease that is renewed every second.
const SHORT_TTL: &str = "3";

#[tokio::test(flavor = "multi_thread")]
async fn etcdctl_prints_what_it_prints_with_etcd() -> Outcome {
    let mut both = SideBySide::start(1).await?;
    keys(&mut both).await;
    compare(&mut both, "watch", watch).await;
    compare(&mut both, "lease", lease).await;
    compare(&mut both, "member", member).await;
    maintenance(&mut both).await;
    compare(&mut both, "endpoint status", endpoint_status).await;
    // These leave leases that expire later.
    let with_lock = "echo ${ETCD_LOCK_KEY%%/*} has the lock";
    both.same_output(&["lock", "name", "--", "sh", "-c", with_lock])
        .await;
    both.same_output(&["lock", "name", "--", "false"]).await;
    compare(&mut both, "elect", elect).await;
    compare(&mut both, "make-mirror", mirror).await;
    check(&both.raftery).await?;
    Ok(())
}

async fn compare(
    both: &mut SideBySide,
    what: &str,
    steps: impl AsyncFn(&System) -> Result<Vec<String>>,
) {
    let what = format!("etcdctl {what}");
    both.compare(&what, async |system| {
        let lines = steps(system).await;
        lines.map_err(|error| Status::internal(format!("{error:#}")))
    })
    .await;
}

async fn keys(both: &mut SideBySide) {
    for arguments in [
        &["put", "a", "1"][..],
        &["put", "a", "2", "--prev-kv"],
        &["put", "a", "--ignore-value"],
        &["put", "missing", "--ignore-value"],
        &["put", "a", "3", "--lease=99"],
        &["put", "b", "1"],
        &["put", "c/d", "1"],
        &["get", "a"],
        &["get", "a", "--write-out=fields"],
        &["get", "a", "c"],
        &["get", "b", "--from-key"],
        &["get", "c/", "--prefix", "--keys-only"],
        &["get", "", "--prefix", "--count-only", "--write-out=fields"],
        &["get", "", "--prefix", "--limit=2", "--print-value-only"],
        &["get", "", "--prefix", "--order=DESCEND", "--sort-by=MODIFY"],
        &["get", "a", "--rev=2"],
        &["get", "a", "--rev=1000"],
        &["get", "a", "--consistency=s", "--hex"],
        &["get", "missing"],
        &["del", "missing"],
        &["del", "c/", "--prefix", "--prev-kv"],
        &["compaction", "3"],
        &["compaction", "3"],
        &["compaction", "1000"],
        &["compaction", "4", "--physical"],
        // Later the hash covers leases, whose IDs are random.
        &["endpoint", "hashkv"],
        &["get", "a", "--rev=2"],
    ] {
        both.same_output(arguments).await;
    }
    let swap = "mod(\"a\") > \"0\"\nvalue(\"a\") = \"2\"\n\nput a 3\nget a\n\ndel a\n\n";
    for _ in 0..2 {
        both.same_output_for(swap, |_| vec!["txn".to_owned()]).await;
    }
}

async fn maintenance(both: &mut SideBySide) {
    both.same_for(|system| AlarmRequest {
        action: AlarmAction::Activate.into(),
        member_id: system.member_id(0),
        alarm: AlarmType::Nospace.into(),
    })
    .await;
    for arguments in [
        &["alarm", "list"][..],
        &["endpoint", "health"],
        &["put", "a", "1"],
        &["alarm", "disarm"],
        &["alarm", "list"],
        &["endpoint", "health"],
        &["endpoint", "health", "--cluster"],
        &["endpoint", "hashkv", "--rev=1000"],
        &["defrag"],
        &["defrag", "--cluster"],
        &["move-leader", "3039"],
        &["version"],
    ] {
        both.same_output(arguments).await;
    }
    both.same_output_for("", |system| {
        vec![
            "move-leader".to_owned(),
            format!("{:x}", system.member_id(0)),
        ]
    })
    .await;
}

/// A command of etcdctl that runs until it gets a signal.
struct Running(Process);

impl Running {
    fn start(system: &System, arguments: &[&str]) -> Result<Self> {
        let log = system
            .cluster
            .directory()
            .join(format!("etcdctl-{}.log", arguments.join("-")));
        Ok(Self(system.etcdctl().start(arguments, &log)?))
    }

    async fn until_printed(&self, text: &str) -> Result<()> {
        let what = format!("etcdctl prints {text:?}");
        wait::until(&what, OUTPUT_TIMEOUT, async || {
            let output = self.0.output();
            ensure!(output.contains(text), "it has printed: {output}");
            Ok(())
        })
        .await?;
        Ok(())
    }

    /// Sends SIGINT and returns everything that was printed, and how the command has ended.
    async fn interrupt(mut self) -> Result<Vec<String>> {
        self.0.signal(Signal::INT)?;
        self.ended().await
    }

    async fn ended(mut self) -> Result<Vec<String>> {
        let status = self.0.ended(OUTPUT_TIMEOUT).await?;
        let output = self.0.output();
        let lines = output
            .lines()
            .filter(|line| !line.starts_with("{\"level\":"));
        Ok(lines
            .map(str::to_owned)
            .chain([status.to_string()])
            .collect())
    }
}

async fn watch(system: &System) -> Result<Vec<String>> {
    let arguments = ["watch", "", "--prefix", "--rev=5", "--prev-kv"];
    let watch = Running::start(system, &arguments)?;
    system.etcdctl().run(&["put", "watched", "last"]).await?;
    watch.until_printed("last").await?;
    let compacted = Running::start(system, &["watch", "a", "--rev=1"])?;
    let mut printed = compacted.ended().await?;
    printed.extend(watch.interrupt().await?);
    Ok(printed)
}

/// Grants a lease and names it. Returns its ID.
async fn grant(system: &System, ttl: &str) -> Result<String> {
    let granted = system.etcdctl().run(&["lease", "grant", ttl]).await?;
    let id = granted.split(' ').nth(1).with_context(|| granted.clone())?;
    system.name_id(i64::from_str_radix(id, 16)?, "<lease>");
    Ok(id.to_owned())
}

async fn lease(system: &System) -> Result<Vec<String>> {
    let etcdctl = system.etcdctl();
    let id = grant(system, "1000").await?;
    let with_lease = format!("--lease={id}");
    let mut printed = Vec::new();
    for arguments in [
        &["put", "leased", "1", &with_lease][..],
        &["lease", "list"],
        &["lease", "keep-alive", "--once", &id],
        &["lease", "timetolive", "--keys", &id],
        &["lease", "revoke", &id],
        &["lease", "revoke", &id],
        &["lease", "timetolive", &id],
        &["lease", "keep-alive", "--once", &id],
        &["lease", "keep-alive", &id],
        &["get", "leased"],
    ] {
        let arguments: Vec<String> = arguments.iter().map(ToString::to_string).collect();
        let output = etcdctl.output(&arguments, "").await?;
        printed.extend(output.lines().map(without_seconds));
    }
    let id = grant(system, SHORT_TTL).await?;
    let keep_alive = Running::start(system, &["lease", "keep-alive", &id])?;
    keep_alive.until_printed("keepalived").await?;
    etcdctl.run(&["lease", "revoke", &id]).await?;
    let lines = keep_alive.ended().await?;
    let mut lines: Vec<_> = lines.iter().map(|line| without_seconds(line)).collect();
    lines.dedup();
    printed.extend(lines);
    Ok(printed)
}

/// Removes the seconds that a lease has left, which depend on how long the request took.
fn without_seconds(line: &str) -> String {
    for label in ["remaining(", "keepalived with TTL("] {
        if let Some((before, after)) = line.split_once(label) {
            let after = after.trim_start_matches(|c: char| c.is_ascii_digit());
            return format!("{before}{label}{after}");
        }
    }
    line.to_owned()
}

async fn member(system: &System) -> Result<Vec<String>> {
    let etcdctl = system.etcdctl();
    let url = "--peer-urls=http://127.0.0.1:1";
    let added = etcdctl
        .run(&["member", "add", "m2", "--learner", url])
        .await?;
    let id = added
        .split_whitespace()
        .nth(1)
        .with_context(|| added.clone())?;
    system.name_id(u64::from_str_radix(id, 16)?.cast_signed(), "<m2>");
    let mut printed = sorted_lines(&added);
    for arguments in [
        &["member", "list"][..],
        &["member", "update", id, "--peer-urls=http://127.0.0.1:2"],
        &["member", "promote", id],
        &["member", "remove", id],
        &["member", "remove", id],
        &["member", "list"],
        &["member", "add", "m2", "--peer-urls=nonsense"],
    ] {
        let arguments: Vec<String> = arguments.iter().map(ToString::to_string).collect();
        let output = etcdctl.output(&arguments, "").await?;
        printed.extend(sorted_lines(&output));
    }
    Ok(printed)
}

/// Members are printed in the order of their random IDs, in lines or in a list.
fn sorted_lines(output: &str) -> Vec<String> {
    let sorted = |line: &str| match line.split_once("ETCD_INITIAL_CLUSTER=") {
        Some((_, members)) => {
            let mut members: Vec<&str> = members.trim_matches('"').split(',').collect();
            members.sort_unstable();
            format!("ETCD_INITIAL_CLUSTER={}", members.join(","))
        }
        None => line.to_owned(),
    };
    let mut lines: Vec<String> = output.lines().map(sorted).collect();
    // Behind the ID, if there is one.
    lines.sort_by_key(|line| line.split_once(", ").map(|(_, rest)| rest.to_owned()));
    lines
}

/// Returns the columns that don't depend on elections or the format of files.
async fn endpoint_status(system: &System) -> Result<Vec<String>> {
    let output = system.etcdctl().run(&["endpoint", "status"]).await?;
    let columns: Vec<&str> = output.trim_end_matches('\n').split(", ").collect();
    let numbers = [0, 1, 2, 3, 7, 8, 9, 13, 14, 15];
    let column = |number: usize| columns.get(number).map(ToString::to_string);
    let chosen = numbers.map(|number| column(number).with_context(|| output.clone()));
    chosen.into_iter().collect()
}

async fn elect(system: &System) -> Result<Vec<String>> {
    let observer = Running::start(system, &["elect", "--listen", "post"])?;
    let candidate = Running::start(system, &["elect", "post", "proposal"])?;
    candidate.until_printed("proposal").await?;
    observer.until_printed("proposal").await?;
    let mut printed = candidate.interrupt().await?;
    printed.extend(observer.interrupt().await?);
    // The keys end with the leases of both.
    let without_lease = |line: &String| line.split('/').next().map(str::to_owned);
    Ok(printed.iter().filter_map(without_lease).collect())
}

async fn mirror(system: &System) -> Result<Vec<String>> {
    let etcdctl = system.etcdctl();
    let url = system.cluster.nodes[0].client_url();
    etcdctl.run(&["put", "from/before", "1"]).await?;
    let arguments = ["make-mirror", "--prefix=from/", "--dest-prefix=to/", &url];
    let log = system.cluster.directory().join("make-mirror.log");
    let mirror = Running(etcdctl.start(&arguments, &log)?);
    let copied = async |key: &str| {
        wait::until("the key is copied", OUTPUT_TIMEOUT, async || {
            ensure!(
                !etcdctl.run(&["get", key]).await?.is_empty(),
                "{key} is missing"
            );
            Ok(())
        })
        .await
    };
    copied("to/before").await?;
    etcdctl.run(&["put", "from/after", "1"]).await?;
    copied("to/after").await?;
    drop(mirror);
    let copies = etcdctl.run(&["get", "--prefix", "to/"]).await?;
    Ok(copies.lines().map(str::to_owned).collect())
}

/// etcdctl's own tests of speed and memory. The first takes a minute.
async fn check(system: &System) -> Result<()> {
    let etcdctl = system.etcdctl();
    if is_soak() {
        etcdctl
            .run(&["check", "perf", "--auto-compact", "--auto-defrag"])
            .await?;
    }
    let printed = etcdctl.run(&["check", "datascale"]).await?;
    ensure!(printed.contains("PASS"), "{printed}");
    Ok(())
}
