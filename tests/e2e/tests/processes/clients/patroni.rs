//! Patroni runs two PostgreSQL servers. It reaches Raftery through the JSON gateway, with TLS and a password.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use raftery_e2e::bare::{Cluster, LOOPBACK};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::ports::free_port;
use raftery_e2e::process::{self, Process};
use raftery_e2e::wait;
use serde_json::{Value, json};
use tokio::process::Command;

const PASSWORD: &str = "a password of Patroni";
/// For so many of Patroni's rounds nothing is disturbed.
const QUIET_ROUNDS: usize = 10;
const TIMEOUT: Duration = Duration::from_secs(180);
/// Patroni logs this each time that it has renewed the primary's lease.
const RENEWED: &str = "the leader with the lock";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Patroni and PostgreSQL: CASE=patroni make soak"]
async fn patroni_fails_over_only_when_its_primary_dies() -> Outcome {
    // The shortest lease that Patroni permits.
    let dcs = json!({"ttl": 20, "loop_wait": 2, "retry_timeout": 9, "synchronous_mode": true});
    kill_leaders_then_primary(&dcs, 10).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Patroni and PostgreSQL: CASE=patroni make soak"]
async fn patroni_fails_over_with_its_default_timings() -> Outcome {
    kill_leaders_then_primary(&json!({"synchronous_mode": true}), 2).await
}

/// `dcs` has the settings that all of Patroni's servers share.
async fn kill_leaders_then_primary(dcs: &Value, kills: usize) -> Outcome {
    let mut cluster = Cluster::with_tls(3)?;
    cluster.start().await?;
    create_user(&cluster).await?;
    let mut primary = Server::start(&cluster, "primary", dcs)?;
    primary.wait_for("select not pg_is_in_recovery()").await?;
    let standby = Server::start(&cluster, "standby", dcs)?;
    primary
        .wait_for("select sync_state = 'sync' from pg_stat_replication")
        .await?;
    primary
        .query("create table rows (number integer primary key)")
        .await?;
    let started = primary.query("select pg_postmaster_start_time()").await?;

    let (renewals, logged) = (primary.renewals(), primary.process.output().len());
    wait::until("the primary renews its lease", TIMEOUT, async || {
        ensure!(primary.renewals() >= renewals + QUIET_ROUNDS);
        Ok(())
    })
    .await?;
    let log = primary.process.output();
    assert!(
        !log[logged..].contains("Request to server"),
        "a request has failed: {log}"
    );

    let mut rows = Rows::default();
    for _ in 0..kills {
        let (leader, _) = cluster.leader(TIMEOUT).await?;
        cluster.nodes[leader].kill()?;
        // The member stays down for three of Patroni's rounds, the first of which may have begun already.
        let (renewals, killed) = (primary.renewals(), Instant::now());
        while primary.renewals() < renewals + 3 {
            rows.insert(&primary).await?;
            assert!(
                killed.elapsed() < TIMEOUT,
                "{}",
                primary.process.last_log_lines()
            );
        }
        cluster.nodes[leader].start()?;
        cluster.wait_until_caught_up(TIMEOUT).await?;
    }
    assert_eq!(
        primary.query("select pg_postmaster_start_time()").await?,
        started
    );
    let log = primary.process.output();
    assert!(!log.to_lowercase().contains("demot"), "{log}");
    assert_eq!(standby.query("select pg_is_in_recovery()").await?, "t");

    // The primary dies with all its processes, while a client inserts rows.
    let (id, before) = (primary.process.id(), rows.acknowledged.len());
    while rows.insert(&primary).await.is_ok() {
        if rows.acknowledged.len() == before + 20 {
            let id = rustix::process::Pid::from_raw(id.cast_signed()).context("a process ID")?;
            tokio::task::spawn_blocking(move || {
                rustix::process::kill_process(id, rustix::process::Signal::KILL)
            });
        }
    }
    assert!(rows.acknowledged.len() >= before + 20);
    primary.process.ended(TIMEOUT).await?;
    let failover = standby.wait_for("select not pg_is_in_recovery()").await?;
    wait::until("the new primary takes rows", TIMEOUT, async || {
        rows.insert(&standby).await
    })
    .await?;
    let found = standby.query("select number from rows").await?;
    let found = found
        .lines()
        .map(str::parse)
        .collect::<Result<BTreeSet<u32>, _>>()?;
    assert_eq!(
        rows.acknowledged.difference(&found).next(),
        None,
        "a row is lost"
    );
    assert!(
        cluster
            .nodes
            .iter()
            .all(|node| !node.log().contains(PASSWORD))
    );
    let rows = rows.acknowledged.len();
    println!(
        "figure: no demotion in {kills} changes of leader; failover after {failover:.1?} with all {rows} rows"
    );
    Ok(())
}

/// Only the password gives rights: the name in the client certificate is no user.
async fn create_user(cluster: &Cluster) -> Result<()> {
    let add_root = async || {
        cluster
            .etcdctl()
            .run(&["user", "add", "root", "--no-password"])
            .await
    };
    wait::until("the new cluster can have users", TIMEOUT, add_root).await?;
    for command in [
        &["user", "add", "patroni", "--new-user-password", PASSWORD][..],
        &["role", "add", "patroni"],
        &[
            "role",
            "grant-permission",
            "patroni",
            "--prefix",
            "readwrite",
            "/service/",
        ],
        &["user", "grant-role", "patroni", "patroni"],
        &["auth", "enable"],
    ] {
        cluster.etcdctl().run(command).await?;
    }
    Ok(())
}

#[derive(Default)]
struct Rows {
    last: u32,
    acknowledged: BTreeSet<u32>,
}

impl Rows {
    async fn insert(&mut self, server: &Server) -> Result<()> {
        self.last += 1;
        server
            .query(&format!("insert into rows values ({})", self.last))
            .await?;
        self.acknowledged.insert(self.last);
        Ok(())
    }
}

/// Patroni with its PostgreSQL.
struct Server {
    process: Process,
    port: u16,
    programs: PathBuf,
}

impl Server {
    fn start(cluster: &Cluster, name: &str, dcs: &Value) -> Result<Self> {
        let programs = std::env::var_os("RAFTERY_PATRONI");
        let programs =
            PathBuf::from(programs.context("set RAFTERY_PATRONI=$(hack/tools/patroni.sh)")?);
        let (port, files, home) = (
            free_port(),
            cluster.pki().user(),
            cluster.directory().join(name),
        );
        let [database, api] = [port, free_port()].map(|port| format!("{LOOPBACK}:{port}"));
        let hosts = cluster.client_urls().join(",").replace("https://", "");
        let config = json!({
            "scope": "test",
            "name": name,
            "restapi": {"listen": api, "connect_address": api},
            "etcd3": {
                "hosts": hosts, "protocol": "https", "cacert": files.ca, "cert": files.cert, "key": files.key,
                "username": "patroni", "password": PASSWORD,
            },
            "bootstrap": {"dcs": dcs},
            "postgresql": {
                "listen": database, "connect_address": database, "bin_dir": programs,
                "data_dir": home.join("data"), "pgpass": home.join("pgpass"),
                "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "replicator"}},
                "pg_hba": ["host all all 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 trust"],
                "parameters": {"unix_socket_directories": "", "dynamic_shared_memory_type": "mmap"},
                "basebackup": {"checkpoint": "fast"},
            },
            "watchdog": {"mode": "off"},
        });
        std::fs::create_dir(&home)?;
        std::fs::write(home.join("patroni.yaml"), serde_yaml::to_string(&config)?)?;
        // PostgreSQL refuses to run as root. With these namespaces, it also dies together with Patroni.
        let mut command = std::process::Command::new("unshare");
        command.args([
            "--map-user=nobody",
            "--map-group=65534",
            "--ipc",
            "--pid",
            "--mount-proc",
            "--kill-child",
        ]);
        command
            .arg(programs.join("patroni"))
            .arg(home.join("patroni.yaml"))
            .current_dir(&home);
        let process = Process::start(name, &command, &home.join("log"))?;
        Ok(Self {
            process,
            port,
            programs,
        })
    }

    async fn query(&self, statement: &str) -> Result<String> {
        let mut psql = Command::new(self.programs.join("psql"));
        psql.args([
            "--no-psqlrc",
            "--tuples-only",
            "--no-align",
            "--command",
            statement,
        ]);
        psql.arg(format!(
            "postgresql://postgres@{LOOPBACK}:{}/postgres",
            self.port
        ));
        Ok(tokio::time::timeout(TIMEOUT, process::run(&mut psql))
            .await??
            .trim()
            .to_owned())
    }

    /// Waits until a query returns true.
    async fn wait_for(&self, condition: &str) -> Result<Duration> {
        let ((), time) = wait::until(condition, TIMEOUT, async || {
            let answer = self.query(condition).await;
            ensure!(
                answer.is_ok_and(|answer| answer == "t"),
                "{}",
                self.process.last_log_lines()
            );
            Ok(())
        })
        .await?;
        Ok(time)
    }

    fn renewals(&self) -> usize {
        self.process.output().matches(RENEWED).count()
    }
}
