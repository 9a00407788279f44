//! The MongoDB server of the tests, on loopback with a temporary data directory.

use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use raftery_rig::ports::free_port;
use raftery_rig::process::wait_until_frozen;

/// Timeout until the server accepts connections.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// A running server. Dropping it kills the process.
pub(crate) struct MongoServer {
    child: Child,
    port: u16,
    data: tempfile::TempDir,
}

impl MongoServer {
    /// Starts a server without data on a free port.
    pub(crate) fn start() -> Self {
        Self::start_in(tempfile::tempdir().unwrap(), &[])
    }

    /// Starts a server with this data directory on a free port.
    pub(crate) fn start_in(data: tempfile::TempDir, flags: &[&str]) -> Self {
        let port = free_port();
        let child = spawn(port, data.path(), flags);
        Self { child, port, data }
    }

    /// Kills the server with SIGKILL.
    pub(crate) fn kill(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }

    /// Kills the server if it runs, and starts it again with the same data and port.
    pub(crate) fn restart_with(&mut self, flags: &[&str]) {
        self.kill();
        self.child = spawn(self.port, self.data.path(), flags);
    }

    /// Pauses the process. Its connections stay open.
    pub(crate) fn freeze(&mut self) {
        self.signal("-STOP");
        wait_until_frozen(&self.child);
    }

    /// Resumes the process.
    pub(crate) fn thaw(&mut self) {
        self.signal("-CONT");
    }

    pub(crate) fn port(&self) -> u16 {
        self.port
    }

    pub(crate) fn uri(&self) -> String {
        format!("mongodb://127.0.0.1:{}/?directConnection=true", self.port)
    }

    fn signal(&self, signal: &str) {
        let pid = self.child.id().to_string();
        assert!(
            Command::new("kill")
                .args([signal, &pid])
                .status()
                .unwrap()
                .success()
        );
    }
}

impl Drop for MongoServer {
    fn drop(&mut self) {
        // Both fail if the process has ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn spawn(port: u16, data: &Path, flags: &[&str]) -> Child {
    let mut child = Command::new(binary())
        .args(["--port", &port.to_string()])
        .args(["--wiredTigerCacheSizeGB", "0.25"])
        // A killed server would leave its socket in /tmp, where it stops the server of another user.
        .arg("--nounixsocket")
        .arg("--dbpath")
        .arg(data)
        .args(flags)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let start = Instant::now();
    while TcpStream::connect(("127.0.0.1", port)).is_err() {
        assert!(
            child.try_wait().unwrap().is_none(),
            "the MongoDB server exited during its start"
        );
        assert!(
            start.elapsed() < START_TIMEOUT,
            "the MongoDB server did not start in time"
        );
        std::thread::sleep(Duration::from_millis(20));
    }
    child
}

/// Returns the path in `RAFTERY_MONGOD`, or else the newest server in the project's cache.
pub(crate) fn binary() -> PathBuf {
    if let Some(path) = std::env::var_os("RAFTERY_MONGOD") {
        return PathBuf::from(path);
    }
    let cache = std::env::var_os("RAFTERY_CACHE")
        .map(PathBuf::from)
        .or_else(|| {
            std::env::var_os("HOME").map(|home| Path::new(&home).join(".cache").join("raftery"))
        });
    let entries = cache
        .iter()
        .filter_map(|cache| std::fs::read_dir(cache).ok())
        .flatten();
    entries
        .filter_map(Result::ok)
        .filter(|entry| entry.file_name().as_encoded_bytes().starts_with(b"mongodb-"))
        .map(|entry| entry.path().join("bin").join("mongod"))
        .filter(|path| path.is_file())
        .max()
        .expect("no MongoDB for the tests; run hack/tools/mongodb.sh, or set RAFTERY_MONGOD to the path of mongod")
}
