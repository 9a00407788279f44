//! Finds members of one lineage that have different histories, as after a volume was restored from an older copy.
//!
//! Responses are from different moments, so one that only looks older proves nothing. But a member with a quorum has
//! passed a linearizable read. It must therefore know all that any member had reported before it was asked.

use std::collections::{BTreeMap, BTreeSet};

use raftery_config::Remedy;
use raftery_proto::insight::MemberResponse;

use super::histories::is_quarantined;
use super::{MemberRow, Overview, Sightings, name, own_name};
use crate::finding::{Finding, Level};

const TITLE: &str = "The cluster has split";
const RUNBOOK: &str = "Split brain";

/// Two responses that no single history explains.
pub(super) type Split<'a> = [&'a MemberResponse; 2];

impl Sightings {
    pub(super) fn split(&self) -> Option<Split<'_>> {
        let with_earlier = self.contacts.iter().flat_map(|contact| {
            let views = contact.view.as_deref().into_iter();
            views.flat_map(|view| contact.earlier.iter().map(move |earlier| [view, earlier]))
        });
        let stale = with_earlier.filter(are_comparable).find(serves_behind);
        stale.or_else(|| self.pairs().find(contradict))
    }

    /// Returns true if only asking again can tell a split from a recent election or change of the membership.
    pub fn may_be_split(&self) -> bool {
        self.pairs().any(|pair| serves_behind(&pair))
    }

    /// All other advice assumes that one side is the cluster, and would discard the data of the other side.
    pub(super) fn overview_of_split(&self, split: Split<'_>) -> Overview {
        let listed = self.views().flat_map(|view| &view.members);
        let listed = BTreeMap::from_iter(listed.map(|peer| (peer.id, peer)));
        let mut peers = Vec::from_iter(listed.into_values());
        peers.sort_by_key(|peer| (peer.name.len(), &peer.name, peer.id));
        let members = peers.iter().map(|peer| {
            let row = self.row(peer, &peers);
            let leads = self
                .views()
                .any(|it| is_confirmed(it) && it.leader == peer.id);
            MemberRow {
                role: if leads { "Leader" } else { row.role },
                state: match self.view(peer.id) {
                    Some(_) => Finding::new(Level::Bad, "Split", "").with_runbook(RUNBOOK),
                    None => Finding::new(Level::Plain, "No response", ""),
                },
                lag_entries: None,
                ..row
            }
        });
        let danger =
            "Reads may be stale, and each side may have acknowledged writes that the other lacks.";
        let text = format!(
            "{}, but {}. {danger} Stop the clients, and delete no data. {}",
            describe(split[0]),
            describe(split[1]),
            self.advice_on_split(split)
        );
        let finding = |text: &str| Finding::new(Level::Bad, TITLE, text).with_runbook(RUNBOOK);
        Overview {
            title: self.title.clone(),
            is_split: true,
            writes: finding(danger),
            members: members.collect(),
            storage: None,
            quotas: Vec::new(),
            backup: self.supervision.backup.clone(),
            findings: vec![finding(&text)],
            best_survivor: None,
            lost_keys: BTreeSet::new(),
        }
    }

    fn advice_on_split(&self, [one, other]: Split<'_>) -> String {
        if self.supervision.has_operator {
            return format!(
                "Save both sides with `{}` and {}. Then decide which history continues.",
                self.snapshot_command(one),
                self.save_snapshot(other)
            );
        }
        let [first, second] = [[one, other], [other, one]].map(|[kept, stopped]| {
            let side = self.views().filter(|it| are_on_one_side(it, stopped));
            let names = BTreeSet::from_iter(side.chain([stopped]).map(own_name));
            let goal = format!("continue with the history of {}", own_name(kept));
            Remedy::to(goal)
                .run(self.snapshot_command(stopped))
                .stop(names)
        });
        format!(
            "{first} {second} With authentication, the snapshot needs the role root. Afterwards, the status shows the \
             next steps."
        )
    }

    fn pairs(&self) -> impl Iterator<Item = Split<'_>> {
        let pairs = (self.views()).flat_map(|view| self.views().map(move |other| [view, other]));
        pairs.filter(are_comparable)
    }
}

/// A quarantined member serves nothing, and has its own finding.
fn are_comparable([one, other]: &Split<'_>) -> bool {
    one.id != other.id
        && one.lineage == other.lineage
        && !is_quarantined(one)
        && !is_quarantined(other)
}

/// Returns true if the first member has a quorum, but misses an election or a change of the membership.
fn serves_behind([view, other]: &Split<'_>) -> bool {
    is_confirmed(view)
        && ((is_confirmed(other) && other.term > view.term) || knows_more(other, view))
}

/// Returns true if one history has no two moments for these responses.
fn contradict([one, other]: &Split<'_>) -> bool {
    let share_a_term = is_confirmed(one) && is_confirmed(other) && one.term == other.term;
    (share_a_term && one.leader != other.leader)
        || (knows_more(one, other) && knows_more(other, one))
}

/// Returns true if `view` has applied an addition or a removal that `other` has not. IDs are never used again.
fn knows_more(view: &MemberResponse, other: &MemberResponse) -> bool {
    let (Some(own), Some(other)) = (&view.membership, &other.membership) else {
        return false;
    };
    let is_kept = |id| !other.removed.contains(id);
    own.removed.iter().any(is_kept)
        || (own.members.iter()).any(|id| is_kept(id) && !other.members.contains(id))
}

fn is_confirmed(view: &MemberResponse) -> bool {
    view.has_quorum && view.leader != 0
}

fn are_on_one_side(one: &MemberResponse, other: &MemberResponse) -> bool {
    match is_confirmed(one) || is_confirmed(other) {
        true => (one.term, one.leader) == (other.term, other.leader),
        false => one.membership == other.membership,
    }
}

fn describe(view: &MemberResponse) -> String {
    let leader = view.members.iter().find(|it| it.id == view.leader);
    let state = match leader.filter(|_| is_confirmed(view)) {
        Some(leader) if leader.id == view.id => "leads".to_owned(),
        Some(leader) => format!("follows {}", name(leader)),
        None => "has no leader".to_owned(),
    };
    let mut members = Vec::from_iter(view.members.iter().map(name));
    members.sort();
    format!(
        "{} {state} in term {} at revision {} (members: {})",
        own_name(view),
        view.term,
        view.revision,
        members.join(", ")
    )
}
