//! Runs in which tenants fill their quotas through three members that lag, crash and install snapshots.
//!
//! Each member has the real state, maintenance and admission. Quotas do not depend on how entries are committed, so
//! one shared log stands in for Raft. It delays and loses proposals.

mod history;
mod load;
mod member;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use fastrand::Rng;
use raftery_state::command::{Command, Outcome};
use raftery_state::{ClusterVersion, QuotaVerdict};
use raftery_store::StoreError;

use self::history::{Broken, History};
use self::member::Member;
use crate::report::{NO_PANIC, Violation};

const EVENTS: u64 = 1_000;

/// Something that a set of runs must contain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Case {
    /// A write has reserved room.
    Reserved,
    /// Writes in flight were in the way of another.
    Waited,
    /// A write was refused.
    Refused,
    /// Concurrent writes have exceeded a limit.
    Overshot,
    /// A transaction was rolled back.
    RolledBack,
    /// A lease with keys has expired.
    Expired,
    /// A member has applied an entry while it was counting.
    AppliedWhileCounting,
    /// A member has crashed.
    Crashed,
    /// A member has installed a snapshot.
    Installed,
}

impl Case {
    /// The number of cases.
    pub const COUNT: usize = Self::Installed as usize + 1;
}

/// Runs one seed, and adds its cases to `cases`.
///
/// # Errors
/// Returns the first violated property. A panic counts as a violation.
pub fn run(seed: u64, cases: &mut BTreeMap<Case, u64>) -> Result<(), Violation> {
    let mut run = Run {
        rng: Rng::with_seed(seed),
        members: [0, 1, 2].map(Member::new),
        history: History::new(),
        cases,
    };
    let version = ClusterVersion::PREFIX_QUOTAS;
    run.history
        .commit(&Command::SetClusterVersion { version }, None);
    for event in 0..EVENTS {
        let result = catch_unwind(AssertUnwindSafe(|| run.step(event)));
        let result = result.unwrap_or_else(|_| Err((NO_PANIC, "see the message above".into())));
        result.map_err(|(property, what)| Violation {
            seed,
            event,
            elapsed: Duration::ZERO,
            property,
            what,
        })?;
    }
    Ok(())
}

struct Run<'a> {
    rng: Rng,
    members: [Member; 3],
    history: History,
    cases: &'a mut BTreeMap<Case, u64>,
}

impl Run<'_> {
    fn step(&mut self, event: u64) -> Result<(), Broken> {
        let at = self.rng.usize(..self.members.len());
        let (member, history, rng) = (&mut self.members[at], &mut self.history, &mut self.rng);
        let mut note = |case, has_occurred: bool| {
            if has_occurred {
                *self.cases.entry(case).or_default() += 1;
            }
        };
        match rng.u8(..100) {
            0..30 => match member.submit(load::write(rng), history)? {
                Ok(has_reserved) => note(Case::Reserved, has_reserved),
                Err(QuotaVerdict::Wait(_)) => note(Case::Waited, true),
                Err(_) => note(Case::Refused, true),
            },
            30..60 => {
                if let Some(outcome) = member.commit_next(history) {
                    let is_rolled_back = matches!(
                        outcome,
                        Outcome::Write(Err(StoreError::AnswerTooLarge { .. }))
                    );
                    note(Case::RolledBack, is_rolled_back);
                    note(Case::Overshot, history.check_overshoot()?);
                }
            }
            60..80 => {
                while rng.u8(..10) > 0 && member.apply_next(history)? {
                    note(Case::AppliedWhileCounting, member.is_counting());
                }
            }
            80..89 => member.maintain(rng, history)?,
            89..94 => {
                let keys = history.key_count();
                history.commit(&load::lease_command(rng, event * 100), None);
                note(Case::Expired, history.key_count() < keys);
            }
            94..97 => drop(history.commit(&load::rule_change(rng, event), None)),
            97 => member.lose_proposal(),
            98 => {
                member.crash(rng, history)?;
                note(Case::Crashed, true);
            }
            _ => {
                member.install(history)?;
                note(Case::Installed, true);
            }
        }
        Ok(())
    }
}
