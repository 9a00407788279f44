//! Runs `raftery backup` and `raftery move` without a cluster. Tests with real ones are in `tests/e2e`.

use std::fs;
use std::process::{Output, Stdio};
use std::time::Duration;

use anyhow::{Context, Result};
use raftery_tls::{Settings, Tls};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::TcpListener;
use tokio::process::{Child, Command};
use tokio::time::timeout;

use crate::member::refusing_reads;
use crate::mock::{certificates, complaint, printed, serve_tls};

const FIRST: &str = "0001-00000000000000aa";
const SECOND: &str = "0002-00000000000000bb";
const DEADLINE: Duration = Duration::from_secs(60);

/// Returns a directory with the backup `b`: two histories, of which the first lacks revision 5. Only the names
/// of the objects are right.
fn directory() -> Result<TempDir> {
    let dir = tempfile::tempdir()?;
    for (history, object, minute) in [
        (FIRST, "base-000000000002", 0),
        (FIRST, "changes-000000000003-000000000004", 1),
        (FIRST, "base-000000000006", 2),
        (FIRST, "point-000000000006", 3),
        (SECOND, "base-001000000006", 4),
        (SECOND, "point-001000000006", 5),
    ] {
        let history = dir.path().join("b").join(history);
        fs::create_dir_all(&history)?;
        fs::write(
            history.join(format!("{object}-20260105T100{minute}00.000Z.zst")),
            "x",
        )?;
    }
    fs::write(dir.path().join("b/notes\u{202e}.txt"), "mine")?;
    Ok(dir)
}

fn raftery(dir: &TempDir, line: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_raftery"));
    command.env_clear().env("ETCDCTL_ENDPOINTS", "127.0.0.1:1");
    // A name in place of a URL must not lead to the Kubernetes cluster of whoever runs the tests.
    command.env("KUBECONFIG", "/dev/null");
    command.current_dir(dir).args(line.split(' '));
    command.stdin(Stdio::null()).kill_on_drop(true);
    command
}

async fn run(dir: &TempDir, line: &str) -> Result<Output> {
    Ok(raftery(dir, line).output().await?)
}

/// Returns the first line with this text that the process writes to its piped standard error.
pub(crate) async fn await_note(child: &mut Child, text: &str) -> Result<String> {
    let mut lines = BufReader::new(child.stderr.as_mut().context("no pipe")?).lines();
    let find = async {
        loop {
            let line = lines.next_line().await?.context("the process has ended")?;
            if line.contains(text) {
                return anyhow::Ok(line);
            }
        }
    };
    let found = timeout(DEADLINE, find).await.map_err(Into::into).flatten();
    found.with_context(|| format!("no note has {text:?}"))
}

async fn terminate(mut child: Child) -> Result<Option<i32>> {
    let pid = child.id().context("the process has ended")?;
    Command::new("sh")
        .args(["-c", &format!("kill {pid}")])
        .status()
        .await?;
    // `wait` leaves the pipes open.
    Ok(timeout(DEADLINE, child.wait()).await??.code())
}

#[tokio::test]
async fn the_list_shows_each_gap_and_flaw() -> Result<()> {
    let dir = directory()?;
    let table = printed(run(&dir, "backup list ./b").await?)?;
    let rows = table.lines().skip(1).take_while(|line| !line.is_empty());
    let rows = rows.map(|row| {
        Vec::from_iter(row.split_whitespace())
            .join(" ")
            .replace("2026-01-05T", "")
    });
    assert_eq!(
        Vec::from_iter(rows),
        [
            format!("{FIRST} 10:00:00.000Z 10:01:00.000Z 2-4 4B no never"),
            "(gap) 10:01:00.000Z 10:02:00.000Z".to_owned(),
            format!("{FIRST} 10:02:00.000Z 10:03:00.000Z 6-6"),
            "(gap) 10:03:00.000Z 10:04:00.000Z".to_owned(),
            format!("{SECOND} 10:04:00.000Z 10:05:00.000Z 1000000006-1000000006 2B no never"),
        ]
    );
    assert!(
        table.contains("revisions 5 to 6 are missing") && table.contains("notes"),
        "{table}"
    );
    assert!(table.is_ascii(), "{table}");
    let listing: Value =
        serde_json::from_str(&printed(run(&dir, "backup list ./b -o json").await?)?)?;
    assert_eq!(
        listing["histories"][1]["recoveryPoint"],
        "2026-01-05T10:05:00Z"
    );
    assert_eq!(
        listing["gaps"][1],
        json!({"from": "2026-01-05T10:03:00Z", "until": "2026-01-05T10:04:00Z"})
    );
    Ok(())
}

#[tokio::test]
async fn a_deletion_needs_consent_and_spares_other_objects() -> Result<()> {
    let dir = directory()?;
    let left = || anyhow::Ok(dir.path().join("b").read_dir()?.count());
    let error = complaint(run(&dir, "backup delete ./b --all").await?)?;
    assert!(
        error.contains("6 objects") && error.contains("--yes"),
        "{error}"
    );
    assert_eq!(left()?, 3);
    printed(run(&dir, &format!("backup delete ./b --history {FIRST} --yes")).await?)?;
    assert!(left()? == 2 && dir.path().join("b").join(SECOND).exists());
    printed(run(&dir, "backup delete ./b --all --yes").await?)?;
    assert_eq!(left()?, 1);
    complaint(run(&dir, "backup verify ./b").await?)?;
    Ok(())
}

#[tokio::test]
async fn waiting_ends_when_the_backup_has_the_writes() -> Result<()> {
    let dir = directory()?;
    let mut waiting = raftery(&dir, "backup wait ./later --revision 4")
        .stdout(Stdio::null())
        .spawn()?;
    for line in ["./b --revision 5", "./b", "./later"] {
        let error = complaint(run(&dir, &format!("backup wait {line} --timeout 100ms")).await?)?;
        assert!(error.contains("after 100ms"), "{line}: {error}");
    }
    fs::rename(dir.path().join("b"), dir.path().join("later"))?;
    assert!(waiting.wait().await?.success());
    Ok(())
}

#[tokio::test]
async fn a_later_base_backup_fails_the_wait_for_a_revision() -> Result<()> {
    let dir = directory()?;
    // The second history began with a restore of revision 6, so it lacks revision 7 despite its higher revisions.
    for (revision, next) in [(1, 2), (7, 1_000_000_006)] {
        let line = format!("backup wait ./b --revision {revision} --timeout 1h");
        let error = complaint(run(&dir, &line).await?)?;
        let expected = format!("can be restored is {next}. To wait only for the writes, omit");
        assert!(error.contains(&expected), "{error}");
    }
    Ok(())
}

#[tokio::test]
async fn migrate_is_an_alias_of_move() -> Result<()> {
    let dir = directory()?;
    let help = printed(run(&dir, "move --help").await?)?;
    assert_eq!(printed(run(&dir, "migrate --help").await?)?, help);
    let flags = "--from 127.0.0.1:1 --to 127.0.0.1:1 --check";
    let error = complaint(run(&dir, &format!("migrate {flags}")).await?)?;
    assert!(error.contains("--from and --to"), "{error}");
    Ok(())
}

#[tokio::test]
async fn mistakes_are_explained_and_change_no_file() -> Result<()> {
    let dir = directory()?;
    fs::write(dir.path().join("a.db"), "old")?;
    let both = "move --from 127.0.0.1:1 --to 127.0.0.1:2";
    for (line, code, expected) in [
        ("backup run ./b", 1, "check that --endpoint"),
        ("backup run ./b --interval 0s", 2, "from 10ms to 1d"),
        ("backup run ./b --listen 2390", 1, "HOST:PORT"),
        ("backup run ./b -n shop", 1, "RaftCluster's NAME"),
        ("backup run ./b --key-file a.db", 1, "not an age secret key"),
        ("backup list ./c", 1, "No such file"),
        ("backup wait bucket", 1, "s3://BUCKET/PREFIX"),
        ("backup verify ./b", 1, "is damaged"),
        (
            "backup verify ./b --history 0003-00000000000000cc",
            1,
            "no such history",
        ),
        ("backup delete ./b --yes", 2, "--history"),
        ("backup restore ./b -o a.db", 1, "is damaged"),
        (
            "backup restore ./b -o a.db --revision 5",
            1,
            "can't be restored",
        ),
        ("backup restore ./b -o a.db --revision 0", 2, "from 1 on"),
        (
            "backup restore ./b -o a.db --time 2026-01-05T10:00",
            2,
            "no zone",
        ),
        (
            "backup restore ./b -o a.db --time 9000-01-05T10:00Z",
            2,
            "in the future",
        ),
        (
            "backup restore ./b -o a.db --endpoint 127.0.0.1:1",
            1,
            "not both",
        ),
        ("backup restore ./b -o json", 2, "--json"),
        ("backup restore ./b -o b", 1, "regular file"),
        ("backup restore ./b a.db", 1, "needs -o"),
        (both, 2, "--switch"),
        (&format!("{both} --switch="), 2, "is empty"),
        (
            &format!("{both} --abort --finish"),
            2,
            "cannot be used with",
        ),
        (
            &format!("{both} --switch true --confirm"),
            1,
            "needs a terminal",
        ),
        (&format!("{both} --check --to-cert a.db"), 2, "--to-key"),
        (
            &format!("{both} --check --to-cacert c.crt"),
            1,
            "cannot use --to",
        ),
        (
            &format!("{both},127.0.0.1:1 --check"),
            1,
            "in both --from and --to",
        ),
    ] {
        let output = run(&dir, line).await?;
        let text = String::from_utf8([output.stdout, output.stderr].concat())?;
        assert!(
            output.status.code() == Some(code) && text.contains(expected),
            "{line}: {text}"
        );
    }
    assert_eq!(fs::read(dir.path().join("a.db"))?, b"old");
    assert_eq!(dir.path().read_dir()?.count(), 2);
    Ok(())
}

#[tokio::test]
async fn a_terminated_restore_leaves_no_file() -> Result<()> {
    let (dir, silent) = (
        tempfile::tempdir()?,
        TcpListener::bind("127.0.0.1:0").await?,
    );
    let restore = raftery(&dir, "backup restore s3://b/a -o a.db")
        .env(
            "AWS_ENDPOINT_URL",
            format!("http://{}", silent.local_addr()?),
        )
        .envs([
            ("AWS_ACCESS_KEY_ID", "test"),
            ("AWS_SECRET_ACCESS_KEY", "test"),
        ])
        .spawn()?;
    let _listing = timeout(DEADLINE, silent.accept()).await??;
    assert!(dir.path().join("a.db.part").exists());
    assert_eq!(terminate(restore).await?, Some(1));
    assert_eq!(dir.path().read_dir()?.count(), 0);
    Ok(())
}

#[tokio::test]
async fn a_running_backup_reads_renewed_certificates() -> Result<()> {
    let (dir, (ca, issued)) = (tempfile::tempdir()?, certificates()?);
    let tls = Tls::new(Settings {
        identity: Some((&issued).into()),
        ..Settings::default()
    })?;
    let port = serve_tls(refusing_reads(), tls).await?;
    fs::write(dir.path().join("ca.crt"), certificates()?.0)?;
    let line = format!("backup run ./b --keep-trying --cacert ca.crt --endpoint 127.0.0.1:{port}");
    let mut backup = raftery(&dir, &line).stderr(Stdio::piped()).spawn()?;
    let note = await_note(&mut backup, "check --cacert").await?;
    note.split(' ').next().unwrap().parse::<jiff::Timestamp>()?;
    fs::write(dir.path().join("ca.crt"), ca)?;
    await_note(&mut backup, "role root").await?;
    assert_eq!(terminate(backup).await?, Some(0));
    Ok(())
}
