//! The command `raftery-node check`: finds what would stop a first start with these settings.
//!
//! It opens no port and leaves no file behind, so it can run while etcd uses both.

mod peer_urls;

use std::io::{self, Write};
use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context, Result, bail, ensure};
use raftery_api::NodeTls;
use raftery_config::{CertificateSource, ConfigError, LogOutput, NodeConfig};
use raftery_etcd_file::EtcdFile;
use raftery_fs::RealFs;
use raftery_login::JwtKeys;
use raftery_replica::data::foreign_data;
use raftery_replica::memory::container_limit_bytes;
use rustix::fs::{Access, access};

use self::peer_urls::Finding;
use crate::error::EXIT_USAGE;
use crate::import::open_source;

/// The first argument that selects this command.
pub(crate) const COMMAND: &str = "check";

/// Prints the warnings that a start would log, and the first obstacle.
pub(crate) fn run(config: NodeConfig, ignored: &[String]) -> ExitCode {
    for warning in config.warnings.iter().chain(&config.tls.warnings) {
        print(&format!("Warning: {warning}"));
    }
    for kept in &config.kept_overrides {
        print(&format!("Warning: {kept}"));
    }
    if !ignored.is_empty() {
        print(&format!(
            "These settings have no effect: {}",
            ignored.join(", ")
        ));
    }
    if let Err(error) = check(config) {
        eprintln!("raftery-node: {error:#}");
        return ExitCode::from(EXIT_USAGE);
    }
    print("Found no obstacle. Nothing was changed.");
    ExitCode::SUCCESS
}

fn check(mut config: NodeConfig) -> Result<()> {
    JwtKeys::load(&config.auth)?;
    // Loading a self-signed certificate would create it.
    for port in config.tls.client.iter_mut().chain(&mut config.tls.peer) {
        (port.certificate).take_if(|it| matches!(it, CertificateSource::SelfSigned(_)));
    }
    NodeTls::load(&config)?;
    for dir in [&config.data_dir].into_iter().chain(&config.wal_dir) {
        if dir.exists() {
            access(dir, Access::READ_OK | Access::WRITE_OK | Access::EXEC_OK).with_context(
                || {
                    format!(
                        "cannot read and write {}; run the node as etcd's user",
                        dir.display()
                    )
                },
            )?;
        }
    }
    foreign_data::check(&RealFs, &config)?;
    ensure!(
        config.harmful_overrides.is_empty(),
        ConfigError::Overrides(config.harmful_overrides)
    );
    let has_data = has_etcd_data(&config.data_dir);
    if let Some(dir) = config.wal_dir.as_ref().filter(|_| has_data) {
        ensure!(
            dir.is_dir(),
            "{} does not exist; give --wal-dir the value that etcd has",
            dir.display()
        );
    }
    // etcd's data overrules the settings that list the members.
    if !has_data {
        check_data_dir_is_intended(&config)?;
        print(&format!(
            "Warning: found no data of etcd in {}",
            config.data_dir.display()
        ));
        raftery_config::check_new_name(&config.name)?;
        if config.discovery.is_none() {
            config.check_first_start()?;
        }
    }
    for output in &config.log.outputs {
        if let LogOutput::File(path) = output
            && let Some(dir) = path.parent().filter(|it| !it.as_os_str().is_empty())
        {
            ensure!(
                dir.is_dir(),
                "the directory of the log file {} does not exist; create it",
                path.display()
            );
        }
    }
    if config.import.file.is_some()
        && let Some(source) = open_source(&config, None)?
    {
        print(&source.prepared.memory(container_limit_bytes())?.to_string());
        if let Some(warning) = source.quota_warning(&config) {
            print(&warning);
        }
    }
    let snapshot = (config.import.file.as_ref()).filter(|file| has_data && file.is_file());
    if let Some(file) = snapshot {
        for member in EtcdFile::open(file)?.members()? {
            ensure!(
                !member.is_learner || config.force_new_cluster,
                "member {:x} is a learner; promote or remove it in etcd",
                member.id
            );
        }
    }
    if config.force_new_cluster && (has_data || config.import.file.is_some()) {
        print(
            "Warning: with --force-new-cluster, this node imports alone. The other members must then join it with \
             empty data directories.",
        );
    }
    if has_data {
        check_peer_urls(&config)?;
    }
    if snapshot.is_some() {
        print("Start the node without --import-file, or it loses the writes after this snapshot.");
    } else if config.import.file.is_none() {
        print("To check etcd's data as well, add --import-file with a snapshot.");
    }
    Ok(())
}

fn check_peer_urls(config: &NodeConfig) -> Result<()> {
    for finding in peer_urls::check(config) {
        match finding {
            Finding::Warning(text) => print(&format!("Warning: {text}")),
            Finding::Obstacle(text) => bail!("{text}"),
        }
    }
    Ok(())
}

/// With a mistyped `--data-dir`, the node would start without etcd's data. The check of a snapshot alone needs no
/// directory, so the default one may be missing.
fn check_data_dir_is_intended(config: &NodeConfig) -> Result<()> {
    let dir = &config.data_dir;
    ensure!(
        dir.is_dir() || dir == Path::new(&format!("{}.etcd", config.name)),
        "found no directory {}; give --data-dir the value that etcd has, or create the directory for a new member",
        dir.display()
    );
    let children = dir.read_dir().into_iter().flatten().flatten();
    if let Some(inner) = children.map(|it| it.path()).find(|it| has_etcd_data(it)) {
        bail!(
            "etcd's data is in {}, not in {}; give --data-dir the value that etcd has",
            inner.display(),
            dir.display()
        );
    }
    Ok(())
}

fn has_etcd_data(dir: &Path) -> bool {
    dir.join("member/snap/db").is_file()
}

/// The reader may close the pipe early. The exit code still has the result.
fn print(line: &str) {
    let _ = writeln!(io::stdout(), "{line}");
}
