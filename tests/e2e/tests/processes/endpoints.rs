//! All commands of `raftery` treat endpoints and passwords alike.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use raftery_e2e::bare::Cluster;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::ports::free_port;
use raftery_e2e::process::Process;
use raftery_e2e::{environment, wait};

use crate::snapshots::{isolated, start_waiting};

const TIMEOUT: Duration = Duration::from_secs(60);

/// How a command ends if only its second endpoint works.
#[derive(Clone, Copy)]
enum End {
    /// It succeeds, and prints this.
    Prints(&'static str),
    /// The same, with a cluster that waits for an import.
    Imports(&'static str),
    /// It prints this, and goes on.
    Stays(&'static str),
    /// It goes on, and this other command succeeds.
    Enables(&'static str),
    /// It needs more than the test provides, and fails with this.
    Refuses(&'static str),
}

/// `LIST` stands for the endpoints. Later commands use the files of earlier ones.
#[rustfmt::skip]
const COMMANDS: [(&str, End); 14] = [
    ("ledger scores --endpoint LIST", End::Prints("SLOWNESS")),
    ("status --endpoint LIST", End::Prints("Clients can write")),
    ("ledger tail --endpoint LIST", End::Prints("REASON")),
    ("ledger why nobody --endpoint LIST", End::Refuses("the members are")),
    ("ledger export --format csv --endpoint LIST", End::Prints("points")),
    ("ledger verify --mongodb-uri-file missing --endpoint LIST", End::Refuses("MongoDB URI")),
    ("usage --endpoint LIST", End::Prints("greeting")),
    ("console --endpoint LIST", End::Stays("Open this address")),
    ("snapshot save a.db --endpoint LIST", End::Prints("Saved a.db")),
    ("import a.db --endpoint LIST", End::Imports("1 write")),
    ("backup run ./b --interval 200ms --endpoint LIST", End::Enables("backup wait ./b")),
    ("backup restore ./b --endpoint LIST", End::Imports("1 key")),
    ("move --check --from LIST --to UNUSED", End::Refuses("it is a member of Raftery")),
    ("move --check --from UNUSED --to LIST", End::Refuses("serves clients")),
];

#[tokio::test(flavor = "multi_thread")]
async fn each_command_takes_the_next_endpoint_or_names_the_cause() -> Outcome {
    let (mut plain, mut secure) = (Cluster::new(1)?, Cluster::with_tls(1)?);
    tokio::try_join!(plain.start(), secure.start())?;
    plain.etcdctl().run(&["put", "greeting", "hello"]).await?;
    let directory = plain.directory();
    let [dead, unused] = [(); 2].map(|()| format!("127.0.0.1:{}", free_port()));
    let well = without_scheme(&plain);
    let mistakes = [
        (dead.clone(), format!("{dead}: Connection refused")),
        (
            format!("{well},{dead}00"),
            "its port must be a number".to_owned(),
        ),
        (
            without_scheme(&secure),
            "A port with TLS needs https://".to_owned(),
        ),
        (
            format!("grpc://{well}"),
            "must start with https://".to_owned(),
        ),
    ];
    let mut failing = Vec::new();
    for (line, end) in COMMANDS {
        let line = line.replace("UNUSED", &unused);
        let with = |list: &str| start(directory, &line.replace("LIST", list));
        let second = |cluster| with(&format!("http://{dead},{}", without_scheme(cluster)));
        let mut new = Cluster::new(1)?;
        match end {
            End::Prints(text) => ends(second(&plain)?, 0, text).await?,
            End::Refuses(text) => ends(second(&plain)?, 1, text).await?,
            End::Stays(text) => prints(&second(&plain)?, |it| it.contains(text)).await?,
            End::Enables(other) => {
                let _running = second(&plain)?;
                ends(start(directory, other)?, 0, "").await?;
            }
            End::Imports(text) => {
                start_waiting(&mut new).await?;
                ends(second(&new)?, 0, text).await?;
            }
        }
        // Some commands wait for an election before they fail, so the test goes on meanwhile.
        for (at, (list, cause)) in mistakes.iter().enumerate() {
            let line = line
                .replace("LIST", list)
                .replace("save a.db", &format!("save {at}.db"))
                .replace("run ./b", &format!("run ./{at}"));
            failing.push((start(directory, &line)?, line, cause));
        }
    }
    for (process, line, cause) in failing {
        ends(process, 1, cause).await.context(line)?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn following_the_ledger_outlasts_a_member() -> Outcome {
    let mut cluster = Cluster::started(3).await?;
    let list = cluster.client_urls().join(",");
    let tail = start(
        cluster.directory(),
        &format!("ledger tail -f --endpoint {list}"),
    )?;
    prints(&tail, |it| it.contains("REASON")).await?;
    cluster.nodes[0].kill()?;
    let change = format!("continuing with {}\n", cluster.nodes[1].client_url());
    let goes_on = |output: &str| {
        let after = output.split_once(&change).unwrap_or_default().1;
        after.starts_with(|first: char| first.is_ascii_digit())
    };
    Ok(prints(&tail, goes_on).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_final_line_break_may_belong_to_a_password() -> Outcome {
    let mut cluster = Cluster::new(1)?;
    cluster.set("bcrypt-cost", "4");
    cluster.start().await?;
    let mut client = cluster.nodes[0].client().await?;
    for (user, password) in [("root", "plain"), ("other", "broken\n")] {
        client.user_add(user, password, None).await?;
        client.user_grant_role(user, "root").await?;
    }
    client.auth_enable().await?;
    for (login, code, text) in [
        ("other:broken\n", 0, ""),
        ("root:plain\n", 0, ""),
        ("root\n --password \u{feff}plain\r\n", 0, ""),
        ("other:broken", 1, "cannot log in"),
        ("root:wrong\n", 1, "cannot log in"),
    ] {
        for command in ["usage", "snapshot save a.db"] {
            let url = cluster.nodes[0].client_url();
            let line = format!("{command} --endpoint {url} --user {login}");
            ends(start(cluster.directory(), &line)?, code, text)
                .await
                .context(line)?;
        }
    }
    Ok(())
}

fn without_scheme(cluster: &Cluster) -> String {
    let url = cluster.nodes[0].client_url();
    url.rsplit('/').next().unwrap_or_default().to_owned()
}

fn start(directory: &Path, line: &str) -> Result<Process> {
    let mut command = isolated(&environment::raftery()?);
    command.current_dir(directory).args(line.split(' '));
    let log = directory.join(format!("{}.out", fastrand::u64(..)));
    Process::start(line, &command, &log)
}

async fn ends(mut process: Process, code: i32, text: &str) -> Result<()> {
    let (status, output) = (process.ended(TIMEOUT).await?, process.output());
    ensure!(
        status.code() == Some(code) && output.contains(text),
        "expected {code} and {text:?}, but got {status}: {output}"
    );
    Ok(())
}

async fn prints(process: &Process, is_expected: impl Fn(&str) -> bool) -> Result<()> {
    let check = async || {
        let output = process.output();
        ensure!(is_expected(&output), "it has printed {output}");
        Ok(())
    };
    wait::until("the command prints", TIMEOUT, check).await?;
    Ok(())
}
