//! Short scripted runs. Each one is a restore that once lost writes, split a cluster or stopped it.

use std::time::Duration;

use raftery_state::ClusterVersion;

use super::properties::{PROGRESS, require};
use super::restores::Restore;
use super::{Checked, Cluster, id};

const ATTEMPTS_MAX: usize = 30;
const ATTEMPT_TIME: Duration = Duration::from_millis(300);
const STORY_ENDS_WELL: &str = "the story ends as it should";

/// A scripted run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Story {
    /// The volume of a sole member is restored after the cluster has grown to three.
    SoleMemberAfterGrowth,
    /// The same happens before any new member has had an answer to a ping.
    SoleMemberRightAfterGrowth,
    /// Two of three volumes are restored from before the third member was replaced.
    PairBeforeReplacement,
    /// One volume is restored from before a replacement, and the new member's from after it.
    BothSidesOfReplacement,
    /// Both members that have a write are restored, and the third one has seen that they had it.
    AllHoldersBesideWitness,
    /// The same, but the two have written other entries when the third one returns.
    AllHoldersBeforeWitness,
    /// Two of three members get copied files, and the intact one starts long after them.
    CopiesBeforeIntactMember,
}

impl Cluster<'_> {
    pub(super) fn tell(&mut self, story: Story) -> Checked {
        self.has_changes = true;
        self.bootstrap(match story {
            Story::SoleMemberAfterGrowth | Story::SoleMemberRightAfterGrowth => 1,
            _ => 3,
        })?;
        self.raise_version(ClusterVersion::HIGHEST)?;
        self.work_under(0)?;
        self.copy_volumes(&self.everybody());
        match story {
            Story::SoleMemberAfterGrowth => {
                self.add_voter()?;
                self.add_voter()?;
                self.roll_back(&[0], Restore::InPlace)?;
            }
            Story::SoleMemberRightAfterGrowth => {
                self.add_voter()?;
                self.add_voter()?;
                self.crash(0);
                self.restore_as(&[0], Restore::InPlace);
                self.run_for(1_000, 1_500)?;
                self.start_restored(0)?;
            }
            Story::PairBeforeReplacement => {
                self.replace(2)?;
                self.roll_back(&[0, 1], Restore::InPlace)?;
            }
            Story::BothSidesOfReplacement => {
                self.replace(2)?;
                self.work_under(0)?;
                self.copy_volumes(&[3]);
                self.roll_back(&[0, 3], Restore::InPlace)?;
            }
            Story::AllHoldersBesideWitness => {
                self.cut(0, 2);
                self.roll_back(&[0, 1], Restore::InPlace)?;
                return self.recover().map(drop);
            }
            Story::AllHoldersBeforeWitness => {
                self.cut(0, 2);
                self.work_under(0)?;
                self.isolate(2);
                self.crash(0);
                self.crash(1);
                self.restore_as(&[0, 1], Restore::InPlace);
                self.start_restored(0)?;
                self.start_restored(1)?;
                self.run_for(10_000, 10_001)?;
                self.end_partitions();
                return self.recover().map(drop);
            }
            Story::CopiesBeforeIntactMember => {
                self.work_under(0)?;
                self.crash(2);
                self.roll_back(&[0, 1], Restore::Files)?;
                self.run_for(15_000, 15_001)?;
            }
        }
        let newest = match story {
            // No volume has what the two have written without the third.
            Story::CopiesBeforeIntactMember => self.held_by(2),
            _ => self.promises.replaced[0],
        };
        let written = self.histories.last_acknowledged(newest);
        let mut serves = self.recover()?;
        // The restored member may be one of two voters, and be quarantined because it has led before the other called.
        if story == Story::SoleMemberRightAfterGrowth && self.is_loss_reported() {
            self.force_recovery()?;
            serves = true;
        }
        let is_kept = (self.histories).contains(self.promises.newest_response.1, written);
        // Two members that were rolled back in place may win the race against the third one's handshake.
        let may_lose = story == Story::PairBeforeReplacement && self.is_loss_reported();
        require((serves && is_kept) || may_lose, STORY_ENDS_WELL, || {
            format!(
                "the cluster does not serve entry {}",
                self.histories.end(written)
            )
        })
    }

    fn replace(&mut self, at: usize) -> Checked {
        self.remove(at)?;
        self.lose_for_good(at)?;
        self.add_voter()
    }

    pub(super) fn add_voter(&mut self) -> Checked {
        let at = self.add_learner()?;
        self.promote(at.ok_or((PROGRESS, "the cluster adds no member".to_owned()))?)
    }

    /// Makes a member the leader, and lets clients write for a few pings.
    fn work_under(&mut self, leader: usize) -> Checked {
        for _ in 0..ATTEMPTS_MAX {
            if self.run_until(ATTEMPT_TIME, |it| it.leader() == Some(leader))? {
                return self.run_for(1_000, 1_200);
            }
            self.transfer_leadership(Some(leader))?;
        }
        Err((
            PROGRESS,
            format!("{} does not become the leader", id(leader)),
        ))
    }

    /// Writes, restores these members, and starts them when the others have noticed that the leader is gone.
    fn roll_back(&mut self, members: &[usize], how: Restore) -> Checked {
        self.work_under(0)?;
        for at in members {
            self.crash(*at);
        }
        self.restore_as(members, how);
        self.run_for(1_000, 1_500)?;
        self.end_partitions();
        members.iter().try_for_each(|at| self.start_restored(*at))
    }
}
