//! Decides whether clients can write, and what to do about a lost quorum or an alarm.

use std::time::Duration;

use raftery_behaviour::MemberId;
use raftery_config::Remedy;
use raftery_proto::insight::{MemberResponse, Peer};

use super::histories::{is_quarantined, may_vote};
use super::symptoms::is_disk_full;
use super::{Sightings, name, own_name};
use crate::advice::Step;
use crate::finding::{Finding, Level};
use crate::text::format_duration;

/// A leader commits verdicts in each window, or every 10 s if it is idle. Without any commit for so long, and for three
/// windows, writes hang.
const COMMIT_PAUSE_MAX: Duration = Duration::from_secs(15);
/// After so long, a request has timed out.
const HANGING_SYNC_MICROS: u64 = 7_000_000;

impl Sightings {
    pub(super) fn writes(&self) -> Finding {
        let cannot = |text: &str| Finding::new(Level::Bad, "Clients cannot write", text);
        let Some(view) = self.confirmed() else {
            return match (self.views().next(), self.refusal()) {
                (None, Some(refusal)) => Finding::new(
                    Level::Warning,
                    "The cluster refuses the login",
                    format!(
                        "Run the command again with valid credentials. Any figures below are the last known ones. The error is: {refusal}."
                    ),
                ),
                (None, None) => Finding::new(
                    Level::Bad,
                    "The cluster is unreachable",
                    "No member responds. Any figures below are the last known ones.",
                )
                .with_runbook("RafteryMemberDown"),
                (Some(_), _) => cannot("No leader has a majority.").with_runbook("RafteryNoLeader"),
            };
        };
        let has_alarm = |name: &str| view.alarms.iter().any(|alarm| alarm == name);
        // A follower also lists the alarm for its own full disk, which doesn't stop writes.
        let is_own_alarm = view.id != view.leader && is_disk_full(view);
        let pause_max = COMMIT_PAUSE_MAX.max(3 * Duration::from_millis(view.window_ms));
        if view.is_sealed {
            cannot(
                "The cluster is the sealed target of a migration: it has all data, but is not open yet. If `raftery move` was interrupted, stop all etcd members and run it with --finish, or start etcd and run it with --abort.",
            )
        } else if !view.is_open {
            cannot(
                "The cluster is still bootstrapping, or is waiting for an import or a migration to finish. If `raftery move` was interrupted, its last message says how to continue.",
            )
        } else if has_alarm("CORRUPT") {
            cannot("The alarm CORRUPT is active, because the members have different data.")
                .with_runbook("RafteryDataCorrupt")
        } else if has_alarm("NOSPACE") && !is_own_alarm {
            cannot("The alarm NOSPACE is active, because the quota is reached or a disk is full. Puts are rejected unless they still fit. Deletes and compactions work.")
                .with_runbook("RafteryNoSpace")
        } else if self.without_majority(view, is_disk_full) {
            cannot("Too many members have a full disk.").with_runbook("RafteryNoSpace")
        } else if self
            .views()
            .any(|it| it.stored_memory.is_some_and(|it| it.is_full))
        {
            cannot("A member has reached its memory limit. New keys and leases are rejected. Deletes and compactions work.")
                .with_runbook("RafteryMemoryFull")
        } else if self.since_commit > pause_max {
            cannot(&format!(
                "Nothing was committed for {} s. The disks of a majority hang or are full.",
                self.since_commit.as_secs()
            ))
            .with_runbook("Slow disks")
        } else if self.without_majority(view, |it| {
            it.process
                .is_some_and(|it| it.pending_sync_micros >= HANGING_SYNC_MICROS)
        }) {
            let limit = format_duration(HANGING_SYNC_MICROS);
            cannot(&format!(
                "Too many disks have been hanging for more than {limit}."
            ))
            .with_runbook("Slow disks")
        } else {
            let leader = view.members.iter().find(|peer| peer.id == view.leader);
            let text = format!(
                "{} leads in term {}, and a majority confirms it.",
                leader.map_or_else(|| format!("member {}", MemberId(view.leader)), name),
                view.term
            );
            Finding::new(Level::Good, "Clients can write", text)
        }
    }

    /// Returns true if the voters without this fault are no majority.
    fn without_majority(
        &self,
        view: &MemberResponse,
        has_fault: impl Fn(&MemberResponse) -> bool,
    ) -> bool {
        let voters = view.members.iter().filter(|peer| !peer.is_learner);
        let faulty = (voters.clone()).filter(|peer| self.view(peer.id).is_some_and(&has_fault));
        let (all, faulty) = (voters.count(), faulty.count());
        faulty > 0 && all - faulty <= all / 2
    }

    /// Returns the responding voters.
    fn survivors(&self) -> Vec<&MemberResponse> {
        let is_voter = |view: &&MemberResponse| {
            (view.members.iter()).any(|it| it.id == view.id && !it.is_learner)
        };
        Vec::from_iter(self.members_that_respond().into_iter().filter(is_voter))
    }

    fn voters(&self) -> impl Iterator<Item = &Peer> {
        let peers = self.newest.iter().flat_map(|view| &view.members);
        peers.filter(|peer| !peer.is_learner)
    }

    /// Returns the responding voter with the newest log, if fewer than a majority respond and may vote.
    pub(super) fn best_survivor(&self) -> Option<&MemberResponse> {
        let survivors = self.survivors();
        let able = survivors.iter().filter(|it| may_vote(it)).count();
        let is_lost = self.confirmed().is_none()
            && (able <= self.voters().count() / 2 || self.awaited_entry().is_some());
        with_newest_log(survivors).filter(|_| is_lost)
    }

    /// An operator gives its own advice on a lost quorum.
    pub(super) fn lost_quorum(&self) -> Option<Finding> {
        let all = self.voters().count();
        self.views().next()?;
        if self.supervision.has_operator || self.confirmed().is_some() || all == 0 {
            return None;
        }
        let survivors = self.survivors();
        let names = |has: fn(&MemberResponse) -> bool| {
            Vec::from_iter(survivors.iter().filter(|it| has(it)).map(|it| own_name(it)))
        };
        let barred = names(|it| !may_vote(it));
        let damaged = names(|it| may_vote(it) && it.lost_values > 0);
        let restored = names(|it| it.is_rolled_back && !is_quarantined(it));
        let absent = self.voters().filter(|peer| self.view(peer.id).is_none());
        let mut absent = Vec::from_iter(absent.filter(|it| !self.is_given_up(it.id)).map(name));
        absent.sort();
        let start = (!absent.is_empty()).then(|| {
            let remedy = Remedy::to("regain the quorum without losing a write").start(&absent);
            match self.supervision.remedy {
                "" => format!(" {remedy}"),
                own => format!(" {own}"),
            }
        });
        let (start, watch) = (start.unwrap_or_default(), self.command(Step::Watch));
        let (responding, majority) = (survivors.len() - barred.len(), all / 2 + 1);
        let (title, text) = if responding < majority {
            let without = match barred.is_empty() {
                true => String::new(),
                false => format!(" (not counting {}, which cannot vote)", barred.join(", ")),
            };
            let restored = match restored.is_empty() {
                true => String::new(),
                false => format!(
                    " Restored members ({}) vote again once all other voters have responded to them.",
                    restored.join(", ")
                ),
            };
            let recovery = self.last_resort(match absent.is_empty() {
                true => "no leader is elected within a minute",
                false => "they are permanently lost",
            });
            let text = format!(
                "{responding} of {all} voters can be reached{without}, and a majority is {majority}. Delete no data \
                 directory.{restored}{start}{recovery}"
            );
            ("The quorum is lost", text)
        } else if responding - damaged.len() < majority {
            let text = format!(
                "{responding} of {all} voters are running, but the store of {} is damaged. A member that cannot apply a write \
                 acknowledges only 64 MiB of further writes.{start} Follow the progress with {watch}.",
                damaged.join(" and ")
            );
            ("The quorum depends on a damaged member", text)
        } else {
            // Restored volumes can contradict each other in a way that no member can prove.
            let has_moved = survivors.iter().any(|it| self.has_changed_peer_url(it));
            let recovery = self.last_resort(match has_moved {
                true => "a majority cannot return to its peer URLs",
                false => "none of these is the cause, and no leader is elected within a minute",
            });
            let text = format!(
                "{responding} of {all} voters are running, which is a majority. If {watch} shows no leader within a few seconds, \
                 look for a network partition between their peer URLs, rejected peer certificates, or hanging disks.{start}{recovery}"
            );
            ("No leader is elected", text)
        };
        Some(Finding::new(Level::Bad, title, text).with_runbook("RafteryNoLeader"))
    }

    /// Returns the sentences about a forced recovery, after a space. A learner continues if no voter is left.
    pub(super) fn last_resort(&self, condition: &str) -> String {
        let mut candidates = self.survivors();
        if candidates.is_empty() {
            candidates = self.members_that_respond();
        }
        // A learner may be the only member that still has acknowledged writes.
        candidates.extend(
            self.awaited_entry()
                .and_then(|(_, it)| self.view(it.holder)),
        );
        let Some(best) = with_newest_log(candidates) else {
            return format!(
                " Only if {condition}, follow \"Disaster recovery: lost quorum\" in the manual."
            );
        };
        let entry = (best.last_index > 0)
            .then(|| format!(" (term {}, index {})", best.last_term, best.last_index));
        format!(
            " Only if {condition}, force a new cluster; the best survivor is {}{}. {}",
            own_name(best),
            entry.unwrap_or_default(),
            self.forced_recovery(best, "may lose later ones")
        )
    }

    /// A snapshot overwrites its file, so the name differs for each member and revision.
    pub(super) fn snapshot_command(&self, view: &MemberResponse) -> String {
        let file = format!("{:.8}-{}.db", MemberId(view.id).to_string(), view.revision);
        let command = self.command_for(view, Step::SaveSnapshotOf(&own_name(view), &file));
        command.trim_matches('`').to_owned()
    }

    pub(super) fn save_snapshot(&self, view: &MemberResponse) -> String {
        let command = self.snapshot_command(view);
        format!("`{command}` (as a user with the role root, if authentication is enabled)")
    }

    /// Returns true if the alarm CORRUPT names this member.
    pub(super) fn is_corrupt(&self, id: u64) -> bool {
        let mut alarms = self.views().flat_map(|view| &view.all_alarms);
        alarms.any(|alarm| alarm.kind == "CORRUPT" && alarm.member == id)
    }

    pub(super) fn corruption(&self) -> Option<Finding> {
        let view = self
            .views()
            .find(|view| view.alarms.iter().any(|it| it == "CORRUPT"))?;
        let text = match view.members.iter().find(|peer| self.is_corrupt(peer.id)) {
            Some(peer) => {
                let save = match self.view(peer.id) {
                    Some(own) => format!("save its data with {}", self.save_snapshot(own)),
                    None => format!(
                        "save a snapshot from it, and the evidence with {}",
                        self.command(Step::Report)
                    ),
                };
                format!(
                    "The data of {} differs from that of the majority. It may hold the only copy of some writes, so {save}. \
                     Then replace the member, and disarm the alarm.",
                    name(peer)
                )
            }
            None => format!(
                "It is not known which member differs. Start all members, so that the next comparison can identify it, and \
                 collect the evidence with {}.",
                self.command(Step::Report)
            ),
        };
        Some(
            Finding::new(Level::Bad, "The data is inconsistent", text)
                .with_runbook("RafteryDataCorrupt"),
        )
    }
}

/// The log of a quarantined member cannot be compared with the others.
fn with_newest_log(mut views: Vec<&MemberResponse>) -> Option<&MemberResponse> {
    views.retain(|it| !is_quarantined(it));
    // A member that reports no last entry may have the newest log. A wrong choice would lose writes.
    let is_comparable = views.len() == 1 || views.iter().all(|it| it.last_index > 0);
    let best =
        (views.into_iter().rev()).max_by_key(|it| (it.last_term, it.last_index, may_vote(it)));
    best.filter(|_| is_comparable)
}
