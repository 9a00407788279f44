//! Locates the measured programs and starts clusters of them.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::certificates::Certificates;
use crate::cli::ProgramPaths;
use crate::cluster::{Cluster, ClusterSettings, System};
use raftery_rig::procfs;

/// Types of file systems that are in memory, where an fsync costs nothing.
const IN_MEMORY_FILE_SYSTEMS: [&str; 2] = ["tmpfs", "ramfs"];

pub(crate) struct Programs {
    paths: ProgramPaths,
    directory: PathBuf,
    /// If set, clusters use mutual TLS.
    pub(crate) certificates: Option<Certificates>,
}

impl Programs {
    /// Returns the programs with these paths. Fails if the data directory is on an in-memory file
    /// system.
    pub(crate) fn new(paths: ProgramPaths) -> Result<Self> {
        let directory = paths.dir.clone().unwrap_or_else(std::env::temp_dir);
        let (kind, _) = procfs::file_system(&directory)?;
        ensure!(
            !IN_MEMORY_FILE_SYSTEMS.contains(&&kind[..]),
            "{} is on {kind}, where fsync costs nothing; choose a directory on a disk with --dir",
            directory.display()
        );
        Ok(Self {
            paths,
            directory,
            certificates: None,
        })
    }

    /// The directory in which members' data directories are created.
    pub(crate) fn directory(&self) -> &Path {
        &self.directory
    }

    pub(crate) fn of(&self, system: System) -> Result<PathBuf> {
        let (explicit, variable, file, option) = match system {
            System::Raftery => (
                &self.paths.raftery_node,
                "RAFTERY_BIN_DIR",
                "raftery-node",
                "--raftery-node",
            ),
            System::Etcd => (&self.paths.etcd, "RAFTERY_TOOLS", "etcd-alone", "--etcd"),
        };
        locate_program(explicit.as_deref(), variable, file, option)
    }

    pub(crate) fn raftery(&self) -> Result<PathBuf> {
        locate_program(
            self.paths.raftery.as_deref(),
            "RAFTERY_BIN_DIR",
            "raftery",
            "--raftery",
        )
    }

    pub(crate) fn go_load(&self) -> Result<PathBuf> {
        locate_program(
            self.paths.go_load.as_deref(),
            "RAFTERY_BIN_DIR",
            "raftery-load",
            "--go-load",
        )
    }

    pub(crate) fn slowfs(&self) -> Result<PathBuf> {
        locate_program(
            None,
            "RAFTERY_BIN_DIR",
            "slowfs",
            "it by running hack/bench.sh,",
        )
    }

    /// Returns the name and version that the program prints for `--version`, such as `etcd 3.7.3`.
    pub(crate) fn version(&self, system: System) -> Result<String> {
        let program = self.of(system)?;
        let output = Command::new(&program)
            .arg("--version")
            .output()
            .with_context(|| format!("cannot run {}", program.display()))?;
        let text = String::from_utf8_lossy(&output.stdout);
        // raftery-node prints the version of etcd's API that it speaks first, then its own.
        let name = match system {
            System::Raftery => "raftery-node",
            System::Etcd => "etcd",
        };
        let version = find_version(&text, name).with_context(|| {
            format!(
                "{} --version printed no version of {name}: {text}",
                program.display()
            )
        })?;
        Ok(format!("{name} {version}"))
    }

    /// Starts a new cluster and waits until every member answers reads. Every member gets the additional
    /// `arguments`. If `slowfs` is given, disk and network faults can be injected.
    pub(crate) async fn start(
        &self,
        system: System,
        members: usize,
        arguments: &[&str],
        slowfs: Option<&Path>,
    ) -> Result<Cluster> {
        let settings = ClusterSettings {
            system,
            program: &self.of(system)?,
            members,
            parent: &self.directory,
            arguments,
            slowfs,
            has_proxies: slowfs.is_some(),
            certificates: self.certificates.as_ref(),
        };
        Cluster::start(settings)
            .await
            .with_context(|| format!("cannot start {members} members of {system}"))
    }
}

/// Returns a program of hack/tools/build.sh.
pub(crate) fn tool(name: &str) -> Result<PathBuf> {
    locate_program(None, "RAFTERY_TOOLS", name, "it by running hack/bench.sh,")
}

/// Returns the path given by a command-line option, or else `file` in the directory that an
/// environment variable names.
fn locate_program(
    explicit: Option<&Path>,
    variable: &str,
    file: &str,
    option: &str,
) -> Result<PathBuf> {
    let program = match (explicit, std::env::var_os(variable)) {
        (Some(path), _) => path.to_owned(),
        (None, Some(directory)) => Path::new(&directory).join(file),
        (None, None) => anyhow::bail!("path of {file} is unknown; set {option} or ${variable}"),
    };
    ensure!(
        program.is_file(),
        "{} doesn't exist or isn't a file",
        program.display()
    );
    std::path::absolute(&program).context("the current directory was removed")
}

fn find_version<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let mut lines = text.lines();
    lines.find_map(|line| line.strip_prefix(name)?.trim().strip_prefix("Version: "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_says_its_own_version() {
        let text = "etcd Version: 3.7.3\nraftery-node Version: 0.1.0\n";
        assert_eq!(find_version(text, "raftery-node"), Some("0.1.0"));
        assert_eq!(find_version(text, "etcd"), Some("3.7.3"));
        assert_eq!(find_version("usage: x", "etcd"), None);
    }
}
