//! `raftery get`, `put`, `del`, `watch`, `compact` and `member`, compared with etcdctl.

use std::ffi::OsString;
use std::io::{Seek, Write};
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;
use std::process::{Command, Output};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_client::{LeaseGrantOptions, Permission};
use raftery_e2e::bare::{Cluster, Program};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::ports::free_port;
use raftery_e2e::process::Process;
use raftery_e2e::{environment, etcd, wait};
use rustix::process::Signal;

use crate::snapshots::isolated;

const TIMEOUT: Duration = Duration::from_secs(60);

/// The command lines run in this order. `''` is an empty argument, `%` is the byte 0xff, and the text after ` < `
/// is standard input. A line that begins with `!` must fail.
const SCRIPT: &str = "\
put a 1
put b 3 -w json
put a 2 --prev-kv
put a 4 --prev-kv --write-out=json
put /dir/x < two\0lines%\t
put /dir/y '' --lease=1f
put /dir/y 5 --ignore-lease
put /dir/y --ignore-value --ignore-lease --prev-kv --hex
put -- -dash -value
put k% %
put k%% ü
put l 0
put %% last
! put a
! put missing --ignore-value
! put a 1 --lease=2f
! put '' 1
get a
get missing
get missing -w json
get a c
get /dir/ --prefix
get /dir/ --prefix=true -w json
get k% --prefix --hex
get % --prefix
get '' --prefix --keys-only
get '' --from-key --limit 2 -w json
get b --from-key --print-value-only
get a --rev 2
get a --consistency s
get '' --prefix --count-only -w fields
get '' --prefix --order DESCEND
get '' --prefix --sort-by MODIFY --order=descend --limit=3
get a c --sort-by VALUE
get a c --sort-by version --order ASCEND
get '' --prefix --sort-by CREATE --keys-only
get '' --prefix --min-mod-rev 5 --max-mod-rev 10
get '' --prefix --min-create-rev 3 --max-create-rev 6
-w json --hex get a
! get a --rev 99
! get a b --prefix
! get a --print-value-only -w json
del missing
del a --prev-kv
del /dir/ --prefix --prev-kv -w json
del b c --range
del l --from-key
get '' --prefix
compaction 5 --physical
! compaction 5
! get a --rev 4
del '' --prefix -w json";

/// etcdctl or `raftery`, with the endpoints for it.
struct Tool {
    program: PathBuf,
    endpoints: String,
}

impl Tool {
    fn raftery(cluster: &Cluster) -> Result<Self> {
        // Nothing listens on the first endpoint.
        let all = cluster.client_urls().join(",");
        Ok(Self {
            program: environment::raftery()?,
            endpoints: format!("http://127.0.0.1:{},{all}", free_port()),
        })
    }

    fn etcdctl(cluster: &Cluster) -> Result<Self> {
        Ok(Self {
            program: environment::tool("etcdctl")?,
            endpoints: cluster.client_urls().join(","),
        })
    }

    fn command(&self, line: &str) -> Command {
        let mut command = isolated(&self.program);
        let words = line.split(' ').map(|it| bytes(&it.replace("''", "")));
        command
            .env_remove("RAFTERY_ENDPOINT")
            .env("ETCDCTL_ENDPOINTS", &self.endpoints)
            .args(words.map(OsString::from_vec));
        // The default is too short for a busy machine.
        if !line.contains("--command-timeout") {
            command.env("ETCDCTL_COMMAND_TIMEOUT", "30s");
        }
        command
    }

    async fn output(&self, line: &str) -> Result<Output> {
        let (line, input) = line.split_once(" < ").unwrap_or((line, ""));
        let mut file = tempfile::tempfile()?;
        file.write_all(&bytes(input))?;
        file.rewind()?;
        let mut command = tokio::process::Command::from(self.command(line));
        Ok(command.stdin(file).kill_on_drop(true).output().await?)
    }

    async fn prints(&self, line: &str) -> Result<String> {
        let output = self.output(line).await?;
        let error = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{line}: {error}");
        Ok(String::from_utf8(output.stdout)?)
    }

    async fn fails(&self, line: &str, expected: &str) -> Result<()> {
        let output = self.output(line).await?;
        let error = String::from_utf8_lossy(&output.stderr);
        ensure!(
            output.status.code() == Some(1) && error.contains(expected),
            "expected {expected:?}, but got {}: {error}",
            output.status
        );
        Ok(())
    }

    fn start(&self, cluster: &Cluster, line: &str) -> Result<Process> {
        let log = format!("{}.out", fastrand::u64(..));
        Process::start(line, &self.command(line), &cluster.directory().join(log))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn command_lines_print_the_same_as_with_etcdctl() -> Outcome {
    let (reference, etcd, own) = tokio::try_join!(
        with_lease(Program::Etcd),
        with_lease(Program::Etcd),
        with_lease(Program::Raftery)
    )?;
    let etcdctl = Tool::etcdctl(&reference)?;
    for line in SCRIPT.lines() {
        let (line, succeeds) = line
            .strip_prefix("! ")
            .map_or((line, true), |it| (it, false));
        let expected = comparable(&etcdctl.output(line).await?);
        assert_eq!(expected.0, succeeds, "etcdctl {line}");
        for cluster in [&etcd, &own] {
            let output = Tool::raftery(cluster)?.output(line).await?;
            assert_eq!(comparable(&output), expected, "{line}: {output:?}");
        }
    }
    for cluster in [&etcd, &own] {
        cluster.wait_until_names_published(TIMEOUT).await?;
        let (etcdctl, raftery) = (Tool::etcdctl(cluster)?, Tool::raftery(cluster)?);
        for line in [
            "member list",
            "member list -w json",
            "member list -w json --hex",
        ] {
            assert_eq!(raftery.prints(line).await?, etcdctl.prints(line).await?);
        }
        for (line, last) in [
            ("watch a c --rev 5 --prev-kv", "DELETE\nb\n3\nb\n\n"),
            ("watch /dir/x --prefix --rev 7 -w json", "}\n"),
        ] {
            let (theirs, ours) = (etcdctl.start(cluster, line)?, raftery.start(cluster, line)?);
            wait::until("both watches print the same", TIMEOUT, async || {
                let (theirs, ours) = (theirs.output(), ours.output());
                ensure!(ours.ends_with(last) && ours == theirs, "{ours}\n{theirs}");
                Ok(())
            })
            .await?;
        }
        let watch = raftery.start(cluster, "watch /shop --prefix --rev 5")?;
        for key in ["/shop/a", "/shop2/a"] {
            etcdctl.prints(&format!("put {key} 1")).await?;
        }
        wait::until("the watch warns of the neighbour", TIMEOUT, async || {
            let output = watch.output();
            ensure!(output.contains("also selects /shop2/a"), "{output}");
            Ok(())
        })
        .await?;
        raftery.fails("watch a --rev 2", "with --rev 5").await?;
        raftery.fails("watch b a", "range is empty").await?;
        raftery
            .fails("watch a -- true", "does not run a command")
            .await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_outlasts_a_member_and_reads_explain_quorum_loss() -> Outcome {
    let mut cluster = Cluster::started(3).await?;
    let raftery = Tool::raftery(&cluster)?;
    // A put may have an unknown outcome during an election, so the history of the key is the reference.
    let put = async |value: &str| {
        let line = format!("put key {value}");
        wait::until("a put succeeds", TIMEOUT, async || {
            raftery.prints(&line).await
        })
        .await
    };
    let events = async |watch: &Process, last: &str| {
        wait::until("the watch prints the value", TIMEOUT, async || {
            let output = watch.output();
            ensure!(output.contains(&format!("\n{last}\n")), "{output}");
            // Notes begin with the time.
            let lines = output
                .lines()
                .filter(|it| !it.starts_with(char::is_numeric));
            Ok(Vec::from_iter(lines).join(" "))
        })
        .await
    };
    let mut watch = raftery.start(&cluster, "watch key --rev 1")?;
    put("before").await?;
    events(&watch, "before").await?;
    watch.signal(Signal::STOP)?;
    cluster.nodes[0].kill()?;
    put("during").await?;
    watch.signal(Signal::CONT)?;
    events(&watch, "during").await?;
    put("after").await?;
    let history = Tool::etcdctl(&cluster)?.start(&cluster, "watch key --rev 1")?;
    assert_eq!(
        events(&watch, "after").await?.0,
        events(&history, "after").await?.0
    );
    assert!(watch.output().contains("Resumed on"), "{}", watch.output());

    cluster.nodes[2].kill()?;
    for line in [
        "get key --command-timeout 1s",
        "put key lost --command-timeout 1s",
    ] {
        wait::until("the error names the cause", TIMEOUT, async || {
            raftery.fails(line, "The cluster has no quorum").await
        })
        .await?;
    }
    assert_eq!(
        raftery.prints("get key --consistency s").await?,
        "key\nafter\n"
    );
    assert_eq!(
        raftery
            .prints("member list --consistency s")
            .await?
            .lines()
            .count(),
        3
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_exits_on_another_history() -> Outcome {
    let mut cluster = Cluster::started(1).await?;
    let (raftery, data) = (Tool::raftery(&cluster)?, cluster.nodes[0].data.clone());
    let copy = cluster.directory().join("copy");
    cluster.nodes[0].kill()?;
    assert!(
        Command::new("cp")
            .arg("-a")
            .args([&data, &copy])
            .status()?
            .success()
    );
    cluster.nodes[0].start()?;
    cluster.nodes[0].serves(TIMEOUT).await?;
    let mut watch = raftery.start(&cluster, "watch key --rev 1")?;
    raftery.prints("put key lost").await?;
    wait::until("the watch prints the value", TIMEOUT, async || {
        ensure!(watch.output().contains("\nlost\n"));
        Ok(())
    })
    .await?;
    cluster.nodes[0].kill()?;
    std::fs::remove_dir_all(&data)?;
    std::fs::rename(&copy, &data)?;
    cluster.nodes[0].start()?;
    assert_eq!(watch.ended(TIMEOUT).await?.code(), Some(1));
    assert!(
        watch
            .output()
            .contains("the revision has fallen from 2 to 1"),
        "{}",
        watch.output()
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn members_are_added_promoted_and_removed() -> Outcome {
    for program in [Program::Raftery, Program::Etcd] {
        let mut cluster = Cluster::running(program, 1)?;
        cluster.start().await?;
        cluster.wait_until_names_published(TIMEOUT).await?;
        let (etcdctl, raftery) = (Tool::etcdctl(&cluster)?, Tool::raftery(&cluster)?);
        cluster.add_node();
        let url = cluster.nodes[1].peer_url();
        let add = format!("member add m2 --learner --peer-urls={url}");
        let mut transcripts = Vec::new();
        for tool in [&etcdctl, &raftery] {
            let added = tool.prints(&add).await?;
            let id = added.get(7..23).context("the output has no ID")?;
            let update = format!("member update {} --peer-urls={url}", id.trim());
            let updated = tool.prints(&update).await?;
            let removed = tool.prints(&format!("member remove {}", id.trim())).await?;
            // The order of the peers follows their random IDs.
            let text = format!("{added}{updated}{removed}").replace(id, "ID");
            let mut parts = Vec::from_iter(text.split(['"', ',']).map(str::to_owned));
            parts.sort();
            transcripts.push(parts);
            // etcd derives an ID from the peer URL and the current second, and refuses an ID that was removed.
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        assert_eq!(transcripts[0], transcripts[1]);

        raftery.prints(&add).await?;
        raftery.fails(&add, "raftery member list").await?;
        raftery.fails("member remove m2", "(unstarted)").await?;
        cluster.nodes[1].start()?;
        let promote = async || raftery.prints("member promote m2").await;
        wait::until("the learner is promoted", TIMEOUT, promote).await?;
        let list = raftery.prints("member list").await?;
        assert_eq!(list.matches(", false\n").count(), 2, "{list}");
        // etcd refuses this until its members have been connected for five seconds.
        wait::until("the member is removed", TIMEOUT, async || {
            let output = raftery.output("member remove m2").await?;
            let list = raftery.prints("member list").await?;
            ensure!(
                list.contains(", m1, ") && !list.contains(", m2, "),
                "{output:?}"
            );
            Ok(())
        })
        .await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn managed_members_and_a_full_database_explain_their_refusals() -> Outcome {
    let mut cluster = Cluster::new(1)?;
    cluster.set("quota-backend-bytes", "1048576");
    cluster.start_managed().await?;
    let raftery = Tool::raftery(&cluster)?;
    let list = raftery.prints("member list").await?;
    let remove = format!(
        "member remove {}",
        list.split(',').next().unwrap_or_default()
    );
    for line in ["member add m2 --peer-urls http://127.0.0.1:1", &remove] {
        raftery.fails(line, "kubectl raftery replace").await?;
    }
    let put = |bytes| format!("put large < {}", etcd::unpackable(bytes));
    raftery
        .fails(&put(1_700_000), "--max-request-bytes")
        .await?;
    wait::until("the quota is reached", TIMEOUT, async || {
        raftery.fails(&put(600_000), "NOSPACE").await
    })
    .await?;
    assert_eq!(raftery.prints("del large").await?, "1\n");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_command_of_status_makes_room_for_deletes() -> Outcome {
    let cluster = Cluster::started(1).await?;
    let raftery = Tool::raftery(&cluster)?;
    let put = |bytes| format!("put /pods/a/1 < {}", "x".repeat(bytes));
    raftery.prints(&put(50_000)).await?;
    let set = "quota set pods --prefix /pods/ --each --size 10Ki --keys 7";
    wait::until("the rule is set", TIMEOUT, async || {
        raftery.prints(set).await
    })
    .await?;
    let (line, _) = wait::until("status prints the command", TIMEOUT, async || {
        let text = String::from_utf8(raftery.output("status").await?.stdout)?;
        let line = text
            .split('`')
            .find(|it| it.starts_with("raftery quota set"));
        let line = line.with_context(|| text.clone())?;
        Ok(line.replacen("raftery ", "", 1).replace('\'', ""))
    })
    .await?;
    raftery.fails(&put(50_050), "the rule pods").await?;
    assert_eq!(
        raftery.prints(&line).await?,
        "Quota pods limits each child of /pods/ to 49Ki and 7 keys\n"
    );
    raftery.prints(&put(50_050)).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn certificates_and_passwords_select_the_user() -> Outcome {
    let mut cluster = Cluster::with_tls(1)?;
    cluster.set("bcrypt-cost", "4");
    cluster.start().await?;
    let mut client = cluster.nodes[0].client().await?;
    // The client certificate has the common name `user`.
    for (name, role) in [("root", "root"), ("user", "shop"), ("guest", "none")] {
        client.role_add(role).await?;
        client.user_add(name, "secret", None).await?;
        client.user_grant_role(name, role).await?;
    }
    let shop = Permission::read_write("/shop/").with_prefix();
    client.role_grant_permission("shop", shop).await?;
    client.auth_enable().await?;

    let (raftery, files) = (Tool::raftery(&cluster)?, cluster.pki().user());
    let [ca, cert, key] = [&files.ca, &files.cert, &files.key].map(|it| it.display());
    let with = |line: &str| format!("--cacert {ca} --cert {cert} --key {key} {line}");
    let anonymous = format!("--cacert {ca} get /shop/a");
    raftery
        .fails(&anonymous, "pass it with --cert and --key")
        .await?;
    assert_eq!(raftery.prints(&with("put /shop/a 1")).await?, "OK\n");
    assert_eq!(
        raftery.prints(&with("put b 2 --user root:secret")).await?,
        "OK\n"
    );
    for (line, expected) in [
        ("put b 3", "permission denied\nLog in with --user"),
        ("watch b", "permission denied\nLog in with --user"),
        ("get /shop/a --user guest:secret", "permission denied"),
        ("del /shop/a --user root:wrong", "cannot log in"),
    ] {
        raftery.fails(&with(line), expected).await.context(line)?;
    }
    let all = with("get '' --prefix --user root --password secret");
    assert_eq!(raftery.prints(&all).await?, "/shop/a\n1\nb\n2\n");
    Ok(())
}

async fn with_lease(program: Program) -> Result<Cluster> {
    let mut cluster = Cluster::running(program, 1)?;
    cluster.start().await?;
    let options = LeaseGrantOptions::new().with_id(0x1f);
    let mut client = cluster.nodes[0].client().await?;
    client.lease_grant(3600, Some(options)).await?;
    Ok(cluster)
}

fn bytes(text: &str) -> Vec<u8> {
    let convert = |byte| if byte == b'%' { 0xff } else { byte };
    text.bytes().map(convert).collect()
}

/// Returns whether a command has succeeded, and its output without the numbers that differ between clusters.
fn comparable(output: &Output) -> (bool, String) {
    let mut text = output.stdout.escape_ascii().to_string();
    for field in "cluster_id member_id raft_term ClusterID MemberID RaftTerm".split(' ') {
        if let Some((before, after)) = text.split_once(field) {
            let (separator, number) = after.split_at(after.find(char::is_numeric).unwrap_or(0));
            let rest = number.trim_start_matches(char::is_numeric);
            text = format!("{before}{field}{separator}N{rest}");
        }
    }
    (output.status.success(), text)
}
