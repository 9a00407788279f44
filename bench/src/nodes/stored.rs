//! The results from which the pages are generated.

use std::io::ErrorKind;
use std::path::Path;

use anyhow::{Context, Result};

use super::result::NodesResult;

pub(crate) const FILE: &str = "benchmarks/nodes.json";

/// Returns no results if the file is missing.
pub(crate) fn read(directory: &Path) -> Result<Vec<NodesResult>> {
    let path = directory.join(FILE);
    let context = || format!("cannot read {}", path.display());
    match std::fs::read(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        text => serde_json::from_slice(&text.with_context(context)?).with_context(context),
    }
}

/// Replaces a result with the same parameters, and all results of other processors, which would give false ratios.
pub(crate) fn add(directory: &Path, result: &NodesResult) -> Result<()> {
    let mut results = read(directory)?;
    results.retain(|it| it.parameters != result.parameters && it.processor() == result.processor());
    results.push(result.clone());
    let lines: Result<Vec<_>, _> = results.iter().map(serde_json::to_string).collect();
    let (path, text) = (
        directory.join(FILE),
        format!("[\n{}\n]\n", lines?.join(",\n")),
    );
    std::fs::create_dir_all(directory.join("benchmarks"))
        .and_then(|()| std::fs::write(&path, text))
        .with_context(|| format!("cannot write {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::System;
    use crate::nodes::result::tests::sample;

    #[test]
    fn a_result_replaces_one_with_the_same_parameters() -> Result<()> {
        let directory = tempfile::tempdir()?;
        let (mut ours, theirs) = (sample(System::Raftery, 1000), sample(System::Etcd, 1000));
        add(directory.path(), &ours)?;
        add(directory.path(), &theirs)?;
        ours.load.writes = 7;
        add(directory.path(), &ours)?;
        assert_eq!(read(directory.path())?, [theirs, ours]);
        Ok(())
    }

    #[test]
    fn results_of_different_processors_are_never_mixed() -> Result<()> {
        let directory = tempfile::tempdir()?;
        let mut results = [1000, 2000, 3000].map(|nodes| sample(System::Raftery, nodes));
        for (result, machine) in results
            .iter_mut()
            .zip(["Xeon, 1 ms", "EPYC, 1 ms", "EPYC, 2 ms"])
        {
            machine.clone_into(&mut result.machine);
            add(directory.path(), result)?;
        }
        assert_eq!(read(directory.path())?, results[1..]);
        Ok(())
    }
}
