//! Writes the CRDs into a directory.

use std::path::PathBuf;

use anyhow::{Context, Result};

fn main() -> Result<()> {
    let directory = PathBuf::from(
        std::env::args_os()
            .nth(1)
            .context("usage: crdgen DIRECTORY")?,
    );
    for (name, yaml) in raftery_operator::crd_files() {
        let path = directory.join(name);
        std::fs::write(&path, yaml).with_context(|| format!("cannot write {}", path.display()))?;
    }
    Ok(())
}
