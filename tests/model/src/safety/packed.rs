//! Packs a state into one number. The checker hashes tens of millions of states. Hashing each field
//! separately would take most of the time.

use std::hash::{Hash, Hasher};

use super::state::{Member, Role, State};
use crate::Id;

/// A number that is filled with bits, beginning with the lowest.
#[derive(Default)]
struct Bits {
    value: u128,
    len: u32,
}

impl Bits {
    fn push(&mut self, value: u8, len: u32) {
        assert!(value >> len == 0, "the value has more bits than its field");
        self.value |= u128::from(value) << self.len;
        self.len += len;
    }

    fn push_flag(&mut self, flag: bool) {
        self.push(u8::from(flag), 1);
    }

    /// Uses 14 bits, plus those for the role.
    fn push_member(&mut self, member: &Member) {
        for term in [member.term, member.log, member.disk, member.promised_to] {
            self.push(term.0, 2);
        }
        self.push(member.promise_left, 2);
        self.push(member.start_wait, 2);
        self.push_flag(member.has_voted);
        self.push_flag(member.has_forgotten_promise);
        self.push_role(&member.role);
    }

    /// Uses up to 11 bits. The first two identify the role, and with it the length.
    fn push_role(&mut self, role: &Role) {
        match role {
            Role::Follower { has_leader } => {
                self.push(0, 2);
                self.push_flag(*has_leader);
            }
            Role::Candidate {
                has_majority,
                is_requested,
            } => {
                self.push(1, 2);
                self.push_flag(*has_majority);
                self.push_flag(*is_requested);
            }
            Role::Leader {
                log_at_election,
                stored_by,
                has_committed,
                lease,
                is_lease_given_up,
            } => {
                self.push(2, 2);
                self.push(log_at_election.0, 2);
                self.push(stored_by.bits(), 3);
                self.push_flag(*has_committed);
                self.push(*lease, 2);
                self.push_flag(*is_lease_given_up);
            }
        }
    }
}

impl Hash for State {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        let mut bits = Bits::default();
        for member in &self.members {
            bits.push_member(member);
        }
        for record in &self.terms {
            bits.push(record.leader.map_or(3, |Id(id)| id), 2);
            bits.push(record.told_to_campaign.bits(), 3);
        }
        bits.push(self.acknowledged.0, 2);
        bits.push_flag(self.violations.two_leaders);
        bits.push_flag(self.violations.promise_broken);
        bits.push_flag(self.violations.write_lost);
        assert!(bits.len <= u128::BITS, "a state doesn't fit");
        hasher.write_u128(bits.value);
    }
}
