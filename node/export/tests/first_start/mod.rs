//! The operator's scripts for a managed MongoDB, with the real mongod and the programs that
//! stand in for the official image. These tests need Go, so they only run when asked for.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};

use mongodb::Client;
use mongodb::bson::doc;
use raftery_export::{Exporter, REWARDS_COLLECTION};
use raftery_rig::ports::free_port;
use raftery_rig::process::Process;
use raftery_rig::wait;

use super::{Duration, LINEAGE, MongodbServer, TIMEOUT, TestLoop, rows, stored_windows_at};

const CREATE_USER: &str = r#"db.getSiblingDB("raftery").runCommand({"createUser":"raftery","pwd":"pw","roles":["readWrite"]});"#;
/// Runs in place of each program that the script calls. A call that it has not seen before kills the
/// script's process group instead; the first mongod dies once it has begun to create the database.
/// Of the files that `mv` moves one by one, every fifth counts.
const SABOTEUR: &str = r#"#!/bin/sh
PATH=${PATH#*:} name=${0##*/}
call="$name $*"
case $call in "mv "*/raftery-setup-complete/*) call="mv $(($(ls "${1%/*}" | wc -l) / 5))" ;; esac
if grep -qxF -- "$call" "$HOME/seen"; then exec "$name" "$@"; fi
echo "$call" >> "$HOME/seen"
case $call in "mongod "*--fork*)
  "$name" "$@" &
  until [ -e "$2/WiredTiger" ]; do sleep 0.01; done ;;
esac
kill -KILL 0
"#;

/// The programs and the temporary files of a container.
struct Image {
    home: tempfile::TempDir,
    port: u16,
}

impl Image {
    fn build() -> Self {
        let home = tempfile::tempdir().unwrap();
        let (bin, sabotage) = (home.path().join("bin"), home.path().join("sabotage"));
        let mut go = Command::new("go");
        go.args(["build", "-o"])
            .arg(bin.join("docker-entrypoint.sh"))
            .current_dir(checkout("hack/devcluster/mongodb"));
        assert!(go.status().unwrap().success());
        symlink("docker-entrypoint.sh", bin.join("mongosh")).unwrap();
        symlink(raftery_rig::mongodb::mongod().unwrap(), bin.join("mongod")).unwrap();
        fs::create_dir(&sabotage).unwrap();
        for name in ["mongod", "mongosh", "mkdir", "mv", "rm", "rmdir", "sync"] {
            fs::write(sabotage.join(name), SABOTEUR).unwrap();
            fs::set_permissions(sabotage.join(name), PermissionsExt::from_mode(0o755)).unwrap();
        }
        fs::write(home.path().join("seen"), "").unwrap();
        fs::write(home.path().join("create-user.js"), CREATE_USER).unwrap();
        let port = free_port();
        Self { home, port }
    }

    fn command(&self, program: impl AsRef<Path>, directories: &[&str]) -> Command {
        let home = self.home.path();
        let own = directories.iter().map(|name| home.join(name));
        let path = std::env::join_paths(own.chain(["/usr/bin".into(), "/bin".into()]));
        let mut command = Command::new(program.as_ref());
        command
            .env("PATH", path.unwrap())
            .env("HOME", home)
            .env("MONGO_INITDB_ROOT_USERNAME", "root")
            .env("MONGO_INITDB_ROOT_PASSWORD", "r00t");
        command
    }

    /// Runs the init container. As at the end of a container, a server that is left is killed.
    fn set_up(&self, data: &Path, directories: &[&str]) -> ExitStatus {
        let log = self.home.path().join("setup.log");
        let mut script = self.command("sh", directories);
        script
            .arg(checkout("operator/src/resources/mongodb/setup.sh"))
            .arg(data)
            .arg(self.port.to_string())
            .arg(self.home.path().join("create-user.js"))
            .stdin(Stdio::null())
            .stdout(fs::File::create(&log).unwrap())
            .process_group(0);
        let status = script.status().unwrap();
        let output = fs::read_to_string(log).unwrap();
        print!("{output}");
        for line in output.lines() {
            if let Some(pid) = line.strip_prefix("forked process: ") {
                kill_forked_server(pid, data);
            }
        }
        status
    }

    /// Kills the init container at each of its steps until it succeeds. Returns how often.
    fn set_up_with_kills(&self, data: &Path) -> usize {
        for kills in 0..100 {
            let status = self.set_up(data, &["sabotage", "bin"]);
            if status.success() {
                return kills;
            }
            assert_eq!(status.signal(), Some(9), "{status} after {kills} kills");
        }
        panic!("the setup never ends");
    }

    /// Runs the main container. Returns it with the connection string of the members.
    async fn serve(&self, data: &Path) -> (Process, String) {
        let port = self.port;
        let entrypoint = self.home.path().join("bin/docker-entrypoint.sh");
        let mut command = self.command(entrypoint, &["bin"]);
        command.args(["mongod", "--nounixsocket"]);
        command.args(["--port", &port.to_string(), "--dbpath"]);
        let log = self.home.path().join("server.log");
        let process = Process::start("MongoDB", command.arg(data), &log).unwrap();
        let listens = async || Ok(std::net::TcpStream::connect(("127.0.0.1", port))?);
        wait::until("MongoDB listens", TIMEOUT, listens)
            .await
            .unwrap();
        let uri = format!("mongodb://raftery:pw@127.0.0.1:{port}/raftery");
        (process, uri)
    }

    async fn assert_export_works(&self, data: &Path, windows_before: usize) {
        let (_server, uri) = self.serve(data).await;
        let mut export = TestLoop::leading(&uri, |_| {});
        export.source.append(10, 13);
        export.until_exported(12).await;
        let stored = stored_windows_at(&uri, REWARDS_COLLECTION).await;
        assert_eq!(stored.len(), 2 * (windows_before + 3));
        let root = format!("mongodb://root:r00t@127.0.0.1:{}/admin", self.port);
        let admin = Client::with_uri_str(root).await.unwrap().database("admin");
        admin.run_command(doc! { "usersInfo": 1 }).await.unwrap();
    }
}

fn checkout(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../..")
        .join(path)
}

/// `mongod --fork` leaves the process group. It may have ended already.
fn kill_forked_server(pid: &str, data: &Path) {
    let arguments = fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    if arguments.contains(data.to_str().unwrap()) {
        let killed = Command::new("kill").args(["-KILL", pid]).status();
        assert!(killed.unwrap().success());
        // Its locks and its port are free once its threads are gone.
        while fs::read_dir(format!("/proc/{pid}/task")).is_ok_and(|tasks| tasks.count() > 1) {
            std::thread::sleep(Duration::from_millis(10));
        }
    }
}

#[tokio::test]
#[ignore = "needs Go"]
async fn a_first_start_may_be_killed_at_each_step() {
    let (image, data) = (Image::build(), tempfile::tempdir().unwrap());
    fs::create_dir(data.path().join("lost+found")).unwrap();
    let kills = image.set_up_with_kills(data.path());
    assert!(kills >= 12, "{kills} kills");
    image.assert_export_works(data.path(), 0).await;
}

#[tokio::test]
#[ignore = "needs Go"]
async fn an_existing_database_keeps_its_documents_and_gets_its_users() {
    let (image, data) = (Image::build(), tempfile::tempdir().unwrap());
    let mut old = MongodbServer::start_in(tempfile::tempdir_in(&data).unwrap(), &[]).unwrap();
    let exporter = Exporter::connect(&old.uri(), LINEAGE, None).await.unwrap();
    exporter.export(&rows(0, 5)).await.unwrap();
    old.kill().unwrap();
    let database = fs::read_dir(&data).unwrap().next().unwrap().unwrap().path();

    // The entrypoint alone never completes a database without users.
    let (server, uri) = image.serve(&database).await;
    let error = Exporter::connect(&uri, LINEAGE, None).await.unwrap_err();
    // The operator knows these words.
    assert!(error.to_string().contains("denied access"), "{error}");
    drop(server);

    assert!(image.set_up(&database, &["bin"]).success());
    image.assert_export_works(&database, 5).await;
}

#[tokio::test]
#[ignore = "needs Go"]
async fn only_the_next_series_raises_the_compatibility_version() {
    let (image, data) = (Image::build(), tempfile::tempdir().unwrap());
    let directory = data.path().to_owned();
    let prepare = |next: &str| {
        let file = image.home.path().join("next-version");
        fs::write(&file, format!("db version v{next}\nBuild Info: {{}}\n")).unwrap();
        let mut script = image.command("sh", &["bin"]);
        script.arg(checkout("operator/src/resources/mongodb/prepare.sh"));
        script.arg(&directory).arg(image.port.to_string()).arg(file);
        script.status().unwrap().code().unwrap()
    };
    assert_eq!(prepare("10.0.0"), 0, "an empty volume");
    let mut server = MongodbServer::start_in(data, &[]).unwrap();
    let lower = doc! { "setFeatureCompatibilityVersion": "7.0", "confirm": true };
    super::run(&server, "admin", lower).await;

    let others = [
        ("8.0.99", 0),
        ("7.0.1", 0),
        ("10.0.0", 65),
        ("9.1.0", 65),
        ("6.0.1", 65),
    ];
    for (changes, expected) in [(&others[..], "7.0"), (&[("9.0.1", 0)][..], "8.0")] {
        super::run(&server, "admin", doc! { "fsync": 1 }).await;
        server.kill().unwrap();
        for (next, code) in changes {
            assert_eq!(prepare(next), *code, "{next}");
        }
        server.restart_with(&[]).unwrap();
        let admin = Client::with_uri_str(server.uri())
            .await
            .unwrap()
            .database("admin");
        let get = doc! { "getParameter": 1, "featureCompatibilityVersion": 1 };
        let found = admin.run_command(get).await.unwrap();
        let found = found.get_document("featureCompatibilityVersion").unwrap();
        assert_eq!(*found, doc! { "version": expected });
    }
}
