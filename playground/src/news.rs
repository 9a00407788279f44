//! Tells in the terminal what the cluster does.

use std::collections::BTreeMap;

use raftery_console::{Level, MemberRow, Overview, text};

/// The last sentence about each subject.
#[derive(Default)]
pub(super) struct News(BTreeMap<String, String>);

impl News {
    /// Returns a sentence for the cluster and for each member, if that has changed.
    pub(super) fn since_last(&mut self, overview: &Overview) -> Vec<String> {
        let mut news = Vec::new();
        let cluster = format!("{}. {}", overview.writes.title, overview.writes.text);
        if self.0.insert(String::new(), cluster.clone()).as_ref() != Some(&cluster) {
            news.push(cluster);
        }
        // Without a leader, nobody is judged.
        for row in overview
            .members
            .iter()
            .filter(|_| overview.writes.level == Level::Good)
        {
            let Some((points, reason)) = row.verdict.as_ref().filter(|(points, _)| *points != 0)
            else {
                continue;
            };
            let subject = if *points < 0 { reason.as_str() } else { "" };
            match self
                .0
                .insert(row.name.clone(), subject.to_owned())
                .unwrap_or_default()
            {
                last if last == subject => {}
                _ if *points < 0 => {
                    news.push(format!("{} is penalised: {points} {reason}", row.name));
                }
                _ => news.push(format!("{} is rewarded again", row.name)),
            }
        }
        news
    }
}

pub(super) fn table(overview: &Overview) -> String {
    let number = |value: Option<i32>| value.map(|it| it.to_string()).unwrap_or_default();
    let row = |row: &MemberRow| {
        let verdict = row
            .verdict
            .as_ref()
            .map(|(points, reason)| format!("{points:+} {reason}"));
        vec![
            row.name.clone(),
            row.role.to_owned(),
            row.state.title.clone(),
            number(row.score),
            number(row.fast_score),
            verdict.unwrap_or_default(),
        ]
    };
    text::format_table(
        &[
            "NAME",
            "ROLE",
            "STATE",
            "SCORE",
            "FAST SCORE",
            "LAST VERDICT",
        ],
        overview.members.iter().map(row),
    )
}
