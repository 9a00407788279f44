//! `raftery ledger why`: explains a member's score by its verdicts.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use raftery_behaviour::{MemberId, Scoring, share_kept};
use raftery_diagnosis::describe_reason;
use raftery_ledger::{
    Ledger, LedgerRow, MemberJson, RETAINED_BATCHES_MAX, StandingJson, VerdictJson,
};
use serde::{Serialize, Serializer};

use super::display_name;
use super::verdicts::{History, Selection, time_range};
use crate::args::{LedgerWhyArgs, Output};
use crate::node::Node;
use crate::output;

/// The explanation of a member's score, as it is printed.
#[derive(Debug, PartialEq, Serialize)]
struct Explanation {
    member: MemberJson,
    /// Whether the member was removed from the cluster.
    is_former: bool,
    /// The part of the score that comes from the retained verdicts.
    explained: f64,
    /// The rest of the score: verdicts of dropped batches, rounding, and points that had no effect
    /// because the score was at its limit.
    rest: f64,
    /// The verdicts summed up by reason, those with the most points left first.
    reasons: Vec<ReasonSum>,
    /// The verdicts, newest first.
    verdicts: Vec<VerdictStreak>,
}

/// All verdicts with the same reason.
#[derive(Debug, Default, PartialEq, Serialize)]
struct ReasonSum {
    reason: String,
    /// The time and the details of the newest verdict. A cause without points shows in nothing else.
    #[serde(skip)]
    at_unix_ms: u64,
    #[serde(skip)]
    evidence: String,
    windows: u64,
    /// The sum of the points when they were given.
    points: i64,
    /// The part of these points that still counts in the current score.
    #[serde(flatten, serialize_with = "with_alias")]
    points_now: f64,
}

/// Equal verdicts of consecutive windows.
#[derive(Debug, PartialEq, Serialize)]
struct VerdictStreak {
    #[serde(flatten)]
    newest: VerdictJson,
    /// The details of the newest verdict as a sentence, for the table.
    #[serde(skip)]
    evidence: String,
    /// Raft index of the newest verdict.
    index: u64,
    /// Time of the newest verdict.
    at_unix_ms: u64,
    windows: u64,
    /// The part of the points that still counts in the current score.
    #[serde(flatten, serialize_with = "with_alias")]
    points_now: f64,
}

/// Writes `points_now` under both of its documented names.
fn with_alias<S: Serializer>(points: &f64, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_map([("points_now", points), ("weighs", points)])
}

pub(super) async fn run(node: &Node, output: Output, args: LedgerWhyArgs) -> Result<()> {
    let history = History::open(node, args.archive).await?;
    let (name_or_id, until) = (args.member.as_str(), args.until);
    let mut earlier = history.find_members(name_or_id)?;
    // At an earlier time, a predecessor may have had the name.
    let (id, mut rows) = loop {
        let id = earlier.remove(0);
        let selection = Selection {
            members: vec![id],
            unix_ms: time_range(None, until),
        };
        let (rows, _) = history.read(&selection, RETAINED_BATCHES_MAX).await?;
        if until.is_none() || !rows.is_empty() || earlier.is_empty() {
            break (id, rows);
        }
    };
    // This page is older than the rows, so they contain every verdict that its scores count.
    let page = &history.page;
    let current = page.members.iter().find(|member| member.id == id);
    let known = history.member(id);
    ensure!(
        known.is_some() || !rows.is_empty(),
        history.no_such_member(name_or_id)
    );
    let member = match current {
        // A node before 0.12.0 may list a removed member, without a name and with a wrong score.
        Some(member) if until.is_none() && !member.name.is_empty() => {
            let last = member.standing.as_ref().map(|it| (it.term, it.window));
            rows.retain(|row| Some((row.batch.term, row.batch.window)) <= last);
            member.clone()
        }
        Some(_) | None => MemberJson {
            id,
            name: known.map(|it| it.name.clone()).unwrap_or_default(),
            standing: replay(id, &rows, &page.scoring),
        },
    };
    if !earlier.is_empty() {
        let ids = Vec::from_iter(earlier.iter().map(MemberId::to_string)).join(", ");
        eprintln!("raftery: former members had the same name; to explain one, give its ID: {ids}");
    }
    ensure!(
        member.standing.is_some() || (current.is_some() && until.is_none()),
        "found no verdict on member {id}{}{}",
        until.map_or_else(String::new, |until| format!(" up to {until}")),
        if history.has_archive() {
            ""
        } else {
            "; to search MongoDB, add --mongodb-uri-file"
        }
    );
    let mut explanation = explain_score(member, &rows, &page.scoring, |id| history.name(id));
    explanation.is_former = current.is_none();
    explanation.verdicts.truncate(args.limit);
    output::print(output, &explanation, format_explanation)
}

/// Computes a score that the cluster no longer has, as the members did.
fn replay(id: MemberId, rows: &[LedgerRow], scoring: &Scoring) -> Option<StandingJson> {
    let mut ledger = Ledger::new();
    for (row, scoring) in rows.iter().zip(scoring_by_row(rows, scoring)) {
        ledger.apply_batch(row.index, row.batch.term, &row.batch, &scoring);
    }
    ledger.standing(id).map(StandingJson::from)
}

/// Explains the score of a member. Goes through the rows backwards: each window in which the member
/// was judged reduces the weight of all earlier points.
fn explain_score(
    member: MemberJson,
    rows: &[LedgerRow],
    scoring: &Scoring,
    name: impl Fn(MemberId) -> String,
) -> Explanation {
    let scoring_by_row = scoring_by_row(rows, scoring);
    // How much of a point from the current row is left in the member's score, from 0 to 1.
    let mut weight = 1.0;
    // The number of windows so far in which the member was judged.
    let mut judged = 0_u64;
    let mut sums: BTreeMap<&'static str, ReasonSum> = BTreeMap::new();
    // Each streak of equal verdicts, with the value of `judged` at its oldest verdict so far.
    let mut streaks: Vec<(u64, VerdictStreak)> = Vec::new();
    for (row, scoring) in rows.iter().zip(scoring_by_row).rev() {
        let verdicts = Vec::from_iter(
            row.batch
                .verdicts
                .iter()
                .filter(|it| it.member == member.id),
        );
        if verdicts.is_empty() {
            continue;
        }
        judged += 1;
        for verdict in verdicts {
            let points_now = f64::from(verdict.points) * weight;
            let evidence = describe_reason(&verdict.reason, &name);
            let sum = sums
                .entry(verdict.reason.name())
                .or_insert_with(|| ReasonSum {
                    reason: verdict.reason.name().to_owned(),
                    at_unix_ms: row.batch.at_unix_ms,
                    evidence: evidence.clone(),
                    ..ReasonSum::default()
                });
            sum.windows += 1;
            sum.points += i64::from(verdict.points);
            sum.points_now += points_now;
            let page = VerdictJson::from(verdict);
            let same_streak = streaks.iter_mut().rev().find(|(last, streak)| {
                last + 1 == judged
                    && streak.newest.reason == page.reason
                    && streak.newest.points == page.points
                    && streak.newest.details.get("peer") == page.details.get("peer")
            });
            if let Some((last, streak)) = same_streak {
                *last = judged;
                streak.windows += 1;
                streak.points_now += points_now;
            } else {
                let streak = VerdictStreak {
                    newest: page,
                    evidence,
                    index: row.index,
                    at_unix_ms: row.batch.at_unix_ms,
                    windows: 1,
                    points_now,
                };
                streaks.push((judged, streak));
            }
        }
        weight *= share_kept(row.batch.window_ms, &scoring);
    }
    let mut reasons: Vec<ReasonSum> = sums.into_values().collect();
    reasons.sort_by(|a, b| b.points_now.abs().total_cmp(&a.points_now.abs()));
    let explained = reasons.iter().map(|sum| sum.points_now).sum();
    let slow = member.standing.as_ref().map_or(0, |standing| standing.slow);
    Explanation {
        member,
        is_former: false,
        explained,
        rest: f64::from(slow) - explained,
        reasons,
        verdicts: streaks.into_iter().map(|(_, streak)| streak).collect(),
    }
}

/// Returns the scoring settings that apply to each row: those in the row or in the last one before
/// it that has any. Rows before the first settings get the first ones as well, which is right
/// unless the settings changed at that row.
fn scoring_by_row(rows: &[LedgerRow], current: &Scoring) -> Vec<Scoring> {
    let mut scoring = rows
        .iter()
        .find_map(|row| row.batch.scoring)
        .unwrap_or(*current);
    let scoring = |row: &LedgerRow| {
        scoring = row.batch.scoring.unwrap_or(scoring);
        scoring
    };
    rows.iter().map(scoring).collect()
}

fn format_explanation(explanation: &Explanation) -> String {
    let name = match &explanation.member {
        member if !explanation.is_former => display_name(member),
        MemberJson { id, name, .. } if name.is_empty() => format!("former member {id}"),
        MemberJson { id, name, .. } => format!("{name} (former member {id})"),
    };
    let Some(standing) = &explanation.member.standing else {
        return format!("{name} was not judged yet");
    };
    let reasons = explanation.reasons.iter().map(|sum| {
        vec![
            sum.reason.clone(),
            sum.windows.to_string(),
            format!("{:+}", sum.points),
            format!("{:+.1}", sum.points_now),
            output::format_date(sum.at_unix_ms),
            sum.evidence.clone(),
        ]
    });
    let streaks = explanation.verdicts.iter().map(|streak| {
        vec![
            output::format_date(streak.at_unix_ms),
            streak.index.to_string(),
            format!("{:+}", streak.newest.points),
            streak.newest.reason.clone(),
            streak.windows.to_string(),
            format!("{:+.1}", streak.points_now),
            streak.evidence.clone(),
        ]
    });
    format!(
        "{name}: slowness {}, score {} = {:+.1} (retained verdicts) {:+.1} (dropped verdicts, limits, \
         rounding)\n\n{}\n\n{}",
        standing.fast,
        standing.slow,
        explanation.explained,
        explanation.rest,
        output::format_table(
            &[
                "REASON",
                "WINDOWS",
                "POINTS",
                "POINTS NOW",
                "LAST AT",
                "DETAILS"
            ],
            reasons
        ),
        output::format_table(
            &[
                "AT",
                "INDEX",
                "POINTS",
                "REASON",
                "WINDOWS",
                "POINTS NOW",
                "DETAILS"
            ],
            streaks
        ),
    )
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::Bytes;
    use raftery_behaviour::{Reason, Rules, Verdict, Window};
    use raftery_ledger::LedgerBatch;

    use super::*;

    const MEMBER: MemberId = MemberId(0xab);

    fn batch(window: u64, verdicts: &[(i32, Reason)]) -> LedgerBatch {
        let verdict = |(points, reason): &(i32, Reason)| Verdict {
            member: MEMBER,
            points: *points,
            reason: reason.clone(),
        };
        LedgerBatch {
            rules: Rules::HIGHEST,
            term: 1,
            window: Window(window),
            at_unix_ms: window * 1_000,
            window_ms: 1_000,
            scoring: None,
            verdicts: verdicts.iter().map(verdict).collect(),
            intervals: vec![],
        }
    }

    #[test]
    fn the_verdicts_explain_the_score() {
        let scoring = Scoring::default();
        let (mut ledger, mut blocks) = (Ledger::new(), BTreeMap::new());
        for window in 0..900 {
            if let Some((number, bytes)) = ledger.full_block() {
                blocks.insert(number, Bytes::from(bytes));
            }
            let repaired = [(-100, Reason::Repaired { times: 1 })];
            let healthy = [(1, Reason::AcknowledgedInTime { acknowledged: 10 })];
            let verdicts = if window == 300 { &repaired } else { &healthy };
            ledger.apply_batch(10 + window, 1, &batch(window, verdicts), &scoring);
        }
        let member = MemberJson {
            id: MEMBER,
            name: "node-1".to_owned(),
            standing: ledger.standing(MEMBER).map(StandingJson::from),
        };
        let block = |number| blocks.get(&number).cloned().ok_or(number);
        let rows = ledger.rows(0, 1_000).load(block).unwrap();
        let rows = rows.decode().unwrap().rows;
        let explanation = explain_score(member, &rows, &scoring, |id| id.to_string());
        assert!(explanation.rest.abs() < 2.0, "{}", explanation.rest);
        assert_eq!(explanation.reasons[0].reason, "acknowledged_in_time");
        let streaks: Vec<_> = explanation
            .verdicts
            .iter()
            .map(|streak| (streak.index, streak.windows))
            .collect();
        assert_eq!(streaks, [(909, 599), (310, 1), (309, 300)]);
        let repaired = &explanation.verdicts[1];
        assert!(
            (-51.0..-49.0).contains(&repaired.points_now),
            "{}",
            repaired.points_now
        );
        let shown = format_explanation(&explanation);
        assert!(
            shown.contains("repaired") && shown.contains("It repaired its log 1 time"),
            "{shown}"
        );
        let json = serde_json::to_value(repaired).unwrap();
        assert_eq!(json["details"], serde_json::json!({"times": 1}));
        assert!(json.get("evidence").is_none(), "{json}");
    }

    #[test]
    fn a_cause_without_points_is_shown_with_its_peer() {
        let row = |window| {
            let down = |peer| {
                (
                    0,
                    Reason::LinkDown {
                        peer: MemberId(peer),
                    },
                )
            };
            let verdicts = [(1, Reason::Led), down(2 + window / 2)];
            LedgerRow {
                index: 1 + window,
                chain: raftery_ledger::ChainHash::default(),
                batch: Arc::new(batch(window, &verdicts)),
            }
        };
        let (rows, scoring) = (Vec::from_iter((0..3).map(row)), Scoring::default());
        let member = MemberJson {
            id: MEMBER,
            name: "node-1".to_owned(),
            standing: replay(MEMBER, &rows, &scoring),
        };
        let mut explanation = explain_score(member, &rows, &scoring, |id| format!("node-{}", id.0));
        let windows = explanation.verdicts.iter().map(|streak| streak.windows);
        assert_eq!(Vec::from_iter(windows), [3, 1, 2]);
        explanation.verdicts.clear();
        let shown = format_explanation(&explanation);
        assert!(shown.contains("It and node-3 cannot reach"), "{shown}");
    }

    #[test]
    fn a_changed_half_life_applies_from_its_batch_on() {
        let slow = Scoring {
            half_life_ms: 10_000,
            ..Scoring::default()
        };
        let row = |index, scoring| LedgerRow {
            index,
            chain: raftery_ledger::ChainHash::default(),
            batch: Arc::new(LedgerBatch {
                scoring,
                ..batch(index, &[])
            }),
        };
        let rows = [row(1, None), row(2, Some(slow)), row(3, None)];
        assert_eq!(
            scoring_by_row(&rows, &Scoring::default()),
            [slow, slow, slow]
        );
        let rows = [
            row(1, Some(Scoring::default())),
            row(2, Some(slow)),
            row(3, None),
        ];
        assert_eq!(
            scoring_by_row(&rows, &slow),
            [Scoring::default(), slow, slow]
        );
    }
}
