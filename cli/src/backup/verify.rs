//! `raftery backup verify`.

use anyhow::{Context, Result};
use raftery_backup::IfAbsent;
use raftery_backup::verify::{Verdict, verify};

use super::shared;
use crate::args::{FileArgs, VerifyArgs};
use crate::output::{self, count, format_table, printable};
use crate::progress::Progress;

/// Returns false if there is a problem.
pub(super) async fn run(args: &VerifyArgs, files: &FileArgs) -> Result<bool> {
    let bucket = shared::open(&args.url, files.key_file.as_deref(), IfAbsent::Fail)?;
    let catalog = shared::catalog(&bucket).await?;
    let verdicts = Progress::during(async |progress| {
        let place = progress.workplace(files.scratch_dir.as_deref())?;
        let mut verdicts = Vec::new();
        for history in shared::histories(&catalog, args.history)? {
            let mut verdict = verify(&bucket, &place, history).await?;
            verdict
                .problems
                .extend(shared::conflict(&catalog, history.id).filter(|_| args.history.is_none()));
            verdicts.push(verdict);
        }
        anyhow::Ok(verdicts)
    });
    let verdicts = verdicts
        .await
        .with_context(|| format!("cannot verify {}", bucket.url()))?;
    let printed = output::print(args.output, &verdicts, |verdicts| describe(verdicts));
    // A closed pipe must not hide a problem from the exit code.
    match verdicts.iter().all(|verdict| verdict.problems.is_empty()) {
        true => printed.map(|()| true),
        false => Ok(false),
    }
}

fn describe(verdicts: &[Verdict]) -> String {
    let rows = verdicts.iter().map(|it| {
        let numbers =
            [it.objects, it.equal_hashes, it.problems.len()].map(|number| number.to_string());
        [vec![it.history.to_string()], numbers.into()].concat()
    });
    let table = format_table(&["HISTORY", "OBJECTS", "EQUAL HASHES", "PROBLEMS"], rows);
    let problems = verdicts.iter().flat_map(|it| {
        (it.problems.iter())
            .map(|problem| format!("Problem in {}: {}\n", it.history, printable(problem)))
    });
    let problems = Vec::from_iter(problems);
    let warnings = String::from_iter(verdicts.iter().flat_map(|it| {
        (it.warnings.iter()).map(|text| format!("Warning on {}: {}\n", it.history, printable(text)))
    }));
    let conclusion = match problems.len() {
        0 if verdicts.iter().any(|it| it.equal_hashes == 0) => {
            "Found no problem, but a history has no hash of the cluster to compare with.".to_owned()
        }
        0 if !warnings.is_empty() => {
            "Found no damage, but a restore into Raftery can fail.".to_owned()
        }
        0 => "Found no problem.".to_owned(),
        number => format!("Found {}.", count(number as u64, "problem")),
    };
    let notes = verdicts.iter().filter(|it| it.without_fingerprint > 0).map(|it| {
        format!(
            "Note on {}: {} from before Raftery 0.11.0 cannot prove which writes came earlier. Writes of a second \
             cluster would show only where revisions overlap or a hash differs.\n",
            it.history,
            count(it.without_fingerprint as u64, "object")
        )
    });
    format!(
        "{table}\n\n{}{warnings}{}{conclusion}",
        String::from_iter(notes),
        problems.concat()
    )
}
