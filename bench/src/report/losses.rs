//! Lists the figures in which etcd is better, with their reasons.

use serde::Deserialize;

use super::markdown;
use crate::case::{Case, Column};
use crate::readings::{Figure, TrialResult};

/// An entry of `reasons.json`. The first entry that matches a loss explains it.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Reason {
    case: Case,
    /// The beginnings of the names of the figures.
    figures: Vec<String>,
    against: Column,
    /// The subject in a few words, for the README.
    topic: String,
    reason: String,
}

pub(super) struct Loss<'a> {
    pub(super) figure: Figure,
    pub(super) against: Column,
    pub(super) reason: Option<&'a Reason>,
}

/// `more` are the figures that come from no trial.
pub(super) fn find<'a>(
    trials: &[TrialResult],
    more: &[Figure],
    reasons: &'a [Reason],
) -> Vec<Loss<'a>> {
    let figures = Case::PUBLISHED
        .iter()
        .flat_map(|it| Figure::all(trials, *it))
        .chain(more.iter().cloned());
    let loss = |figure: Figure| {
        let against = [Column::Etcd, Column::TunedEtcd]
            .into_iter()
            .find(|it| figure.loses_to(*it))?;
        let mut own = reasons
            .iter()
            .filter(|it| it.case == figure.case && it.against == against);
        let reason = own.find(|it| it.figures.iter().any(|name| figure.name.starts_with(name)));
        Some(Loss {
            figure,
            against,
            reason,
        })
    };
    figures.filter_map(loss).collect()
}

pub(super) fn table(losses: &[Loss<'_>]) -> String {
    if losses.is_empty() {
        return "This run has no such figure.\n".to_owned();
    }
    let mut previous = None;
    let rows = losses.iter().map(
        |Loss {
             figure,
             against,
             reason,
         }| {
            let tuned = if *against == Column::TunedEtcd {
                ", tuned"
            } else {
                ""
            };
            let reason = reason.map(|it| it.reason.as_str());
            let is_repeated = std::mem::replace(&mut previous, reason) == reason;
            let reason = match reason {
                Some(_) if is_repeated => "The reason is the same.",
                Some(reason) => reason,
                None => "The cause is not known yet.",
            };
            vec![
                format!("`{}`", figure.case.name()),
                figure.name.clone(),
                figure.median(Column::Raftery),
                figure.median(*against) + tuned,
                reason.to_owned(),
            ]
        },
    );
    markdown::table(&["Case", "Figure", "Raftery", "etcd", "Reason"], 5, rows)
}

/// Returns a sentence that names the subjects of the losses.
pub(super) fn summary(losses: &[Loss<'_>]) -> String {
    let mut topics = Vec::new();
    for Loss { figure, reason, .. } in losses {
        let topic = reason.map_or_else(
            || format!("the case `{}`", figure.case.name()),
            |it| it.topic.clone(),
        );
        if !topics.contains(&topic) {
            topics.push(topic);
        }
    }
    match &topics[..] {
        [] => "etcd is better in no figure of this run.".to_owned(),
        [only] => format!("etcd has better figures for {only}."),
        [others @ .., last] => format!(
            "etcd has better figures for {}, and {last}.",
            others.join(", ")
        ),
    }
}
