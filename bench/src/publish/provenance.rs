//! Checks that a published run measures the shipped build of one commit.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Context, Result, ensure};
use raftery_rig::process::run;
use tokio::process::Command;

use crate::report::REASONS_FILE;

/// Fails unless the checkout is clean and at `commit`. No binary depends on the excluded files.
pub(super) async fn check_checkout(root: &Path, commit: &str) -> Result<()> {
    let git = async |words: &[&str]| run(Command::new("git").current_dir(root).args(words)).await;
    let reasons = format!(":!{REASONS_FILE}");
    let changes = git(&[
        "status",
        "--porcelain",
        "--",
        ":!README.md",
        ":!docs/reference",
        &reasons,
    ])
    .await?;
    ensure!(
        changes.is_empty(),
        "the checkout has uncommitted changes; commit them and run `make bench` again:\n{changes}"
    );
    let head = git(&["rev-parse", "HEAD"]).await?;
    ensure!(
        commit.len() >= 7 && head.starts_with(commit),
        "the binaries were built from {commit}, but the checkout is at {}; run `make bench` again",
        head.trim()
    );
    Ok(())
}

/// Fails unless hack/optimized-node.sh has recorded this node as its profile-guided build.
pub(super) async fn check_shipped(node: &Path) -> Result<()> {
    let recorded = std::fs::read_to_string(node.with_extension("shipped")).unwrap_or_default();
    ensure!(
        recorded.starts_with(&sha256(node).await?),
        "{} is not the profile-guided build of `make dist`; run `make bench` without OPTIMIZED=0 or PGO=0, and with llvm-profdata installed",
        node.display()
    );
    Ok(())
}

/// The binaries of a run, with their names and the times of their last change.
pub(super) struct Binaries(Vec<(&'static str, PathBuf, SystemTime)>);

impl Binaries {
    pub(super) fn new(paths: impl IntoIterator<Item = (&'static str, PathBuf)>) -> Result<Self> {
        let dated = paths
            .into_iter()
            .map(|(name, path)| modified(&path).map(|at| (name, path, at)));
        dated.collect::<Result<_>>().map(Self)
    }

    pub(super) async fn hashes(&self) -> Result<BTreeMap<String, String>> {
        let mut hashes = BTreeMap::new();
        for (name, path, _) in &self.0 {
            hashes.insert((*name).to_owned(), sha256(path).await?);
        }
        Ok(hashes)
    }

    pub(super) fn check_unchanged(&self) -> Result<()> {
        for (_, path, at) in &self.0 {
            ensure!(
                modified(path)? == *at,
                "{} was replaced during the run; run `make bench` again",
                path.display()
            );
        }
        Ok(())
    }
}

fn modified(path: &Path) -> Result<SystemTime> {
    path.metadata()
        .and_then(|it| it.modified())
        .with_context(|| format!("cannot read {}", path.display()))
}

async fn sha256(path: &Path) -> Result<String> {
    let printed = run(Command::new("sha256sum").stdin(std::fs::File::open(path)?)).await?;
    Ok(printed.chars().take(64).collect())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[tokio::test]
    async fn another_build_is_refused() -> Result<()> {
        let directory = tempfile::tempdir()?;
        let node = directory.path().join("raftery-node");
        fs::write(&node, "guided")?;
        assert!(check_shipped(&node).await.is_err());
        fs::write(
            node.with_extension("shipped"),
            sha256(&node).await? + "  -\n",
        )?;
        check_shipped(&node).await?;
        fs::write(&node, "plain")?;
        assert!(check_shipped(&node).await.is_err());
        Ok(())
    }

    #[tokio::test]
    async fn changed_sources_and_other_commits_are_refused() -> Result<()> {
        let directory = tempfile::tempdir()?;
        let root = directory.path();
        let git = async |words: &str| {
            run(Command::new("git").current_dir(root).args(words.split(' '))).await
        };
        git("init").await?;
        git("-c user.name=a -c user.email=a@example.com commit --no-gpg-sign --allow-empty -m a")
            .await?;
        let head = git("rev-parse HEAD").await?;
        fs::write(root.join("README.md"), "")?;
        check_checkout(root, &head[..8]).await?;
        assert!(check_checkout(root, "0123456789").await.is_err());
        fs::write(root.join("main.rs"), "")?;
        assert!(check_checkout(root, &head[..8]).await.is_err());
        Ok(())
    }
}
