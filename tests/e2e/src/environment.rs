//! Paths of the programs that the tests and the demo run, and the choice between short and long
//! tests.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
pub use raftery_rig::mongodb::mongod;
use raftery_rig::volume::FileSystem;

/// Whether to run the long form of tests that have one. `make soak` sets this.
#[must_use]
pub fn is_soak() -> bool {
    std::env::var_os("RAFTERY_SOAK").is_some_and(|value| value == "1")
}

/// Whether KUBECONFIG names the development cluster, whose processes and machines can be disturbed.
#[must_use]
pub fn is_devcluster() -> bool {
    std::env::var_os("RAFTERY_DEVCLUSTER").is_some()
}

/// Returns the seed for the random choices of a test. `SEED=n` repeats a run. `make test` always uses the same
/// seed, so that a change can't fail because of something it didn't touch; `make soak` draws new ones.
///
/// # Errors
/// Fails if SEED isn't a number.
pub fn seed() -> Result<u64> {
    let seed = match std::env::var("SEED") {
        Ok(seed) => seed.parse().context("SEED must be a number")?,
        Err(_) if is_soak() => fastrand::u64(..),
        Err(_) => 1,
    };
    println!("SEED={seed}");
    Ok(seed)
}

/// Returns the file system for tests of power loss and full disks: ext4, unless `RAFTERY_FILE_SYSTEM` names
/// another.
pub fn file_system() -> Result<FileSystem> {
    match std::env::var("RAFTERY_FILE_SYSTEM").as_deref() {
        Ok("ext4") | Err(_) => Ok(FileSystem::Ext4),
        Ok("xfs") => Ok(FileSystem::Xfs),
        Ok("btrfs") => Ok(FileSystem::Btrfs),
        Ok("fuse") => slowfs().map(FileSystem::Fuse),
        Ok(other) => bail!("RAFTERY_FILE_SYSTEM is {other:?}; expected ext4, xfs, btrfs or fuse"),
    }
}

/// Returns the path of raftery-node. `RAFTERY_NODE` names another one than this checkout's.
pub fn node() -> Result<PathBuf> {
    std::env::var_os("RAFTERY_NODE").map_or_else(|| built("raftery-node"), |path| Ok(path.into()))
}

/// Returns the path of raftery-operator.
pub fn operator() -> Result<PathBuf> {
    built("raftery-operator")
}

/// Returns the path of the command-line client `raftery`.
pub fn raftery() -> Result<PathBuf> {
    built("raftery")
}

/// Returns the path of slowfs, the file system with faults.
pub fn slowfs() -> Result<PathBuf> {
    built("slowfs")
}

fn built(name: &str) -> Result<PathBuf> {
    let directory = match std::env::var_os("RAFTERY_BIN_DIR") {
        Some(directory) => PathBuf::from(directory),
        None => build_directory()?,
    };
    existing(
        directory.join(name),
        "`make test-all` builds it; to build it yourself, run hack/build.sh and set RAFTERY_BIN_DIR",
    )
}

/// Returns the path of a pinned Go program, such as `etcdctl` or `kubectl`.
pub fn tool(name: &str) -> Result<PathBuf> {
    let directory = std::env::var_os("RAFTERY_TOOLS").context(
        "RAFTERY_TOOLS (the directory of etcdctl, kubectl and helm) is not set; `make test` \
         sets it; to set it yourself: RAFTERY_TOOLS=$(hack/tools/build.sh)",
    )?;
    existing(
        Path::new(&directory).join(name),
        "`make test-all` builds it; to build it yourself, run hack/tools/build.sh",
    )
}

/// Returns the path of a Python that finds the client `aetcd`.
pub fn python() -> Result<PathBuf> {
    let path = std::env::var_os("RAFTERY_PYTHON").context(
        "RAFTERY_PYTHON (a Python with a client for etcd) is not set; `make test-all` sets it; to set it \
         yourself: RAFTERY_PYTHON=$(hack/tools/python-client.sh)",
    )?;
    existing(
        PathBuf::from(path),
        "`make test-all` installs it; to install it yourself, run hack/tools/python-client.sh",
    )
}

/// Returns the value of KUBECONFIG, which may be a list of files as for kubectl.
pub fn kubeconfig() -> Result<PathBuf> {
    let path = std::env::var_os("KUBECONFIG").context(
        "KUBECONFIG is not set; start the development cluster with `make devcluster-up` and \
         run this command with hack/devcluster/run",
    )?;
    Ok(PathBuf::from(path))
}

/// Returns the absolute path of a file or directory of the checkout.
#[must_use]
pub fn checkout(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .ancestors()
        .nth(2)
        .expect("the package is in tests/ of the checkout")
        .join(path)
}

fn existing(path: PathBuf, remedy: &str) -> Result<PathBuf> {
    if !path.exists() {
        bail!("{} is missing; {remedy}", path.display());
    }
    Ok(path)
}

/// Tests are in `debug/build/PACKAGE/HASH/out`, the demo and all other programs in `debug`.
fn build_directory() -> Result<PathBuf> {
    let own = std::env::current_exe().context("cannot find the path of this program")?;
    let is_test = own.parent().is_some_and(|it| it.ends_with("out"));
    let directory = own.ancestors().nth(if is_test { 5 } else { 1 });
    Ok(directory
        .context("the path of this program is too short")?
        .to_owned())
}
