//! Checks the sentences that say something about a table against its figures.

use anyhow::{Result, ensure};

use crate::case::{Case, Column};
use crate::readings::{Figure, TrialResult};

/// Returns `None` if a figure is missing.
type Check = fn(&[TrialResult]) -> Option<bool>;

/// Words of a template or of a reason, and what they promise.
pub(super) const CLAIMS: [(&str, Check); 6] = [
    ("These cases have only one round", |trials| {
        let mut own = trials
            .iter()
            .filter(|it| matches!(it.id.case, Case::BackupRestore | Case::MillionKeys));
        Some(own.all(|it| it.id.round == 1))
    }),
    ("a keep-alive costs as much as a put", |trials| {
        let cpu = |name| median(trials, Case::Paced, name, Column::Raftery);
        Some((0.75..1.33).contains(&(cpu("Keep-alive: CPU time")? / cpu("Put: CPU time")?)))
    }),
    ("etcd stores none of these", |trials| {
        let syncs = |column| median(trials, Case::Idle, "Syncs per second", column);
        Some(syncs(Column::Etcd)? < syncs(Column::Raftery)? / 2.0)
    }),
    ("election timeout is at least 200 ms", |trials| {
        Some(median(trials, Case::LeaderFrozen, "Failover time", Column::Raftery)? >= 200.0)
    }),
    ("often changes its leader", |trials| {
        let changes = |column| median(trials, Case::Loss, "Leader changes", column);
        Some(changes(Column::TunedEtcd)? > changes(Column::Raftery)? + 1.0)
    }),
    ("does only the unavoidable work", |trials| {
        let mut figures = Case::PUBLISHED
            .iter()
            .flat_map(|it| Figure::all(trials, *it));
        Some(!figures.any(|it| it.beats(Column::Limit)))
    }),
];

pub(super) fn check(page: &str, trials: &[TrialResult]) -> Result<()> {
    for (words, holds) in CLAIMS {
        ensure!(
            !page.contains(words) || holds(trials) == Some(true),
            "the figures do not support the sentence with \"{words}\"; correct it in bench/pages, and run `hack/bench.sh report`"
        );
    }
    Ok(())
}

fn median(trials: &[TrialResult], case: Case, name: &str, column: Column) -> Option<f64> {
    let figure = Figure::all(trials, case)
        .into_iter()
        .find(|it| it.name == name)?;
    Some(figure.spread(column)?.median)
}
