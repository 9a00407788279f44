//! Decides whether a caller may have an amount, and counts what everybody holds. A plain value.
//!
//! A resource has one or more *uses*, and three kinds of lanes. An amount goes into the first that has room:
//!
//! | Lane | Belongs to | One connection may have |
//! |---|---|---|
//! | common | all uses, each up to its [`Ceiling`] | half of the ceiling, or a single amount of any size that fits |
//! | reserve | one use | half of what the others have left of it. Among several users, so may each user |
//! | privileged | root, the backup and monitoring | the same |
//!
//! So a caller always leaves room for the ordinary requests of others, and large amounts never take a reserve.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::hash::Hash;

use crate::limits::caller::{Caller, User};

const COMMON: usize = 0;
const RESERVE: usize = 1;
const PRIVILEGED: usize = 2;

type PerLane = [u64; 3];

/// How much of the common lane a use may borrow.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::limits) enum Ceiling {
    /// Clients keep it for as long as they like. Such uses together leave a sixteenth for all others.
    Lasting,
    /// So many sixteenths of what the lasting uses leave.
    Sixteenths(u64),
}

/// The sizes of the lanes. They may change at any time; what is held stays held.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(in crate::limits) struct Sizes {
    pub(in crate::limits) common: u64,
    /// A part of the common lane that is unavailable for the moment. It delays amounts, but lowers no ceiling.
    pub(in crate::limits) withheld: u64,
    pub(in crate::limits) privileged: u64,
    /// The ceiling and the reserve of each use. A use without a reserve is not divided among callers.
    pub(in crate::limits) uses: Vec<(Ceiling, u64)>,
}

/// A caller with one use, which is a position in [`Sizes::uses`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) struct Holder {
    pub(super) usage: usize,
    pub(super) caller: Caller,
}

/// An amount that a caller holds.
#[derive(Debug)]
pub(super) struct Grant {
    pub(super) holder: Holder,
    pub(super) amount: u64,
    /// Differs from that of all other grants.
    pub(super) number: u64,
    lane: usize,
}

/// Invariant: `used`, `by_holder` and `by_user` are sums of the same grants, and no map has an entry of zeros.
#[derive(Debug)]
pub(super) struct Lanes {
    pub(super) sizes: Sizes,
    used: Vec<PerLane>,
    by_holder: HashMap<Holder, PerLane>,
    by_user: HashMap<(usize, User), PerLane>,
    first_user: Option<User>,
    has_several_users: bool,
    last_number: u64,
}

impl Lanes {
    pub(super) fn new(sizes: Sizes) -> Self {
        Self {
            used: vec![[0; 3]; sizes.uses.len()],
            sizes,
            by_holder: HashMap::new(),
            by_user: HashMap::new(),
            first_user: None,
            has_several_users: false,
            last_number: 0,
        }
    }

    /// Returns the most that a use may hold, if no request of another use is in flight.
    pub(super) fn size(&self, usage: usize) -> u64 {
        (self.ceiling(usage) + self.reserve(usage)).max(self.used[usage].iter().sum())
    }

    pub(super) fn held(&self) -> u64 {
        self.used.iter().flatten().sum()
    }

    /// Returns the largest amount that is worth waiting for.
    pub(super) fn amount_max(&self, usage: usize) -> u64 {
        self.ceiling(usage).max(self.reserve(usage) / 2)
    }

    /// Returns true for an amount that only the common lane can hold.
    pub(super) fn is_large(&self, usage: usize, amount: u64) -> bool {
        amount > self.reserve(usage) / 2
    }

    pub(super) fn try_take(
        &mut self,
        holder: Holder,
        amount: u64,
        skips_common: bool,
    ) -> Option<Grant> {
        let user = holder.caller.user();
        if user != User::NONE && !user.is_privileged() {
            self.has_several_users |= *self.first_user.get_or_insert(user) != user;
        }
        let lane = self.choose_lane(holder, amount, skips_common)?;
        Some(self.grant(holder, amount, lane))
    }

    /// Grants an amount whether there is room or not.
    pub(super) fn overdraw(&mut self, holder: Holder, amount: u64) -> Grant {
        self.grant(holder, amount, COMMON)
    }

    /// A grant that grows goes ahead of those that wait: its work is under way, and ends sooner.
    pub(super) fn try_resize(&mut self, grant: &mut Grant, amount: u64) -> bool {
        let amount = amount.min(self.amount_max(grant.holder.usage).max(grant.amount));
        self.release(grant);
        let lane = match amount <= grant.amount {
            true => Some(grant.lane),
            false => self.choose_lane(grant.holder, amount, false),
        };
        if let Some(lane) = lane {
            (grant.lane, grant.amount) = (lane, amount);
        }
        self.add(grant);
        lane.is_some()
    }

    pub(super) fn release(&mut self, grant: &Grant) {
        let Holder { usage, caller } = grant.holder;
        self.used[usage][grant.lane] -= grant.amount;
        subtract(&mut self.by_holder, &grant.holder, grant);
        subtract(&mut self.by_user, &(usage, caller.user()), grant);
    }

    /// Returns true if only other callers keep this amount out of the common lane.
    pub(super) fn may_borrow(&self, holder: Holder, amount: u64) -> bool {
        let held = self.held_by(holder, COMMON);
        held == 0
            || self.reserve(holder.usage) == 0
            || held + amount <= self.ceiling(holder.usage) / 2
    }

    /// Returns true if only other callers keep this amount from being granted.
    pub(super) fn is_entitled(&self, holder: Holder, amount: u64) -> bool {
        self.may_borrow(holder, amount)
            || !self.is_large(holder.usage, self.held_by(holder, RESERVE) + amount)
    }

    pub(super) fn is_kept_out_by_other_uses(&self, holder: Holder, amount: u64) -> bool {
        self.used_of(COMMON) + amount > self.available()
            && self.is_below_ceiling(holder.usage, amount)
            && self.may_borrow(holder, amount)
    }

    /// Returns by how much the common lane holds more than it may, as after it has shrunk.
    pub(super) fn overdraft(&self) -> u64 {
        self.used_of(COMMON).saturating_sub(self.available())
    }

    fn is_below_ceiling(&self, usage: usize, amount: u64) -> bool {
        self.used[usage][COMMON] + amount <= self.ceiling(usage)
    }

    /// Returns the largest holder among the connections of the largest user, if a use has more than it may.
    pub(super) fn largest_holder_if_overdrawn(&self, usage: usize) -> Option<Holder> {
        let used = self.used[usage][COMMON];
        let room = self.available().saturating_sub(self.used_of(COMMON) - used);
        if used <= room.min(self.ceiling(usage)) + self.reserve(usage) {
            return None;
        }
        let holders = self.by_holder.iter().filter(|(it, _)| it.usage == usage);
        let largest =
            holders.max_by_key(|(it, held)| (self.held_by_user(**it, COMMON), held[COMMON]));
        largest.map(|(holder, _)| *holder)
    }

    /// Returns the connections that must close for the lasting uses to borrow at most `amount`. After those that
    /// go first, the user who has borrowed most loses a connection each time: the largest, or else the newest.
    pub(super) fn connections_beyond(
        &self,
        amount: u64,
        goes_first: &dyn Fn(Caller) -> bool,
    ) -> Vec<Caller> {
        let mut excess = self.lasting().saturating_sub(amount);
        if excess == 0 {
            return Vec::new();
        }
        // A connection that logs in with a password has no user at first.
        let mut connections = HashMap::<Caller, (u64, User)>::new();
        for (holder, held) in self
            .by_holder
            .iter()
            .filter(|it| self.is_lasting(it.0.usage))
        {
            let (sum, user) = connections.entry(holder.caller.of(User::NONE)).or_default();
            (*sum, *user) = (*sum + held[COMMON], holder.caller.user().max(*user));
        }
        let mut ranked = Vec::from_iter(
            connections
                .into_iter()
                .map(|(it, (held, user))| (held, it, user, 0)),
        );
        ranked.retain(|(held, ..)| *held > 0);
        ranked.sort_unstable();
        let mut sums = HashMap::<User, u64>::new();
        for (held, _, user, sum_of_user) in &mut ranked {
            let sum = sums.entry(*user).or_default();
            *sum += *held;
            *sum_of_user = *sum;
        }
        ranked.sort_by_cached_key(|&(_, it, _, sum_of_user)| {
            Reverse((goes_first(it), sum_of_user, it))
        });
        let closed = ranked.into_iter().map_while(|(held, connection, ..)| {
            let is_needed = excess > 0;
            excess = excess.saturating_sub(held);
            is_needed.then_some(connection)
        });
        closed.collect()
    }

    fn choose_lane(&self, holder: Holder, amount: u64, skips_common: bool) -> Option<usize> {
        let usage = holder.usage;
        if !skips_common
            && self.used_of(COMMON) + amount <= self.available()
            && self.is_below_ceiling(usage, amount + self.left_to_other_users(holder))
            && self.may_borrow(holder, amount)
        {
            return Some(COMMON);
        }
        // The user's half is kept apart from the start if an amount would not come back when a second user arrives.
        let (own, of_user) = (
            self.held_by(holder, RESERVE),
            self.held_by_user(holder, RESERVE),
        );
        let held = match self.has_several_users || self.is_lasting(usage) {
            true => of_user + 2 * own,
            false => own,
        };
        if self.used[usage][RESERVE] + held + 2 * amount <= self.reserve(usage) {
            return Some(RESERVE);
        }
        if !holder.caller.user().is_privileged() {
            return None;
        }
        let of_use = |usage| self.held_by_user(Holder { usage, ..holder }, PRIVILEGED);
        let held: u64 = (0..self.used.len()).map(of_use).sum();
        (self.used_of(PRIVILEGED) + held + 2 * amount <= self.sizes.privileged)
            .then_some(PRIVILEGED)
    }

    /// Among several users, each leaves an eighth of its lasting amounts free, so that smaller users can still grow.
    fn left_to_other_users(&self, holder: Holder) -> u64 {
        if !self.has_several_users || !self.is_lasting(holder.usage) {
            return 0;
        }
        let uses = (0..self.used.len()).filter(|usage| self.is_lasting(*usage));
        uses.map(|usage| self.held_by_user(Holder { usage, ..holder }, COMMON))
            .sum::<u64>()
            / 8
    }

    fn ceiling(&self, usage: usize) -> u64 {
        let (common, lasting) = (self.sizes.common, self.lasting());
        match self.sizes.uses[usage].0 {
            Ceiling::Lasting => {
                (common - common / 16).saturating_sub(lasting - self.used[usage][COMMON])
            }
            Ceiling::Sixteenths(part) => {
                ((u128::from(common.saturating_sub(lasting)) * u128::from(part)) / 16) as u64
            }
        }
    }

    fn reserve(&self, usage: usize) -> u64 {
        self.sizes.uses[usage].1
    }

    fn available(&self) -> u64 {
        self.sizes.common.saturating_sub(self.sizes.withheld)
    }

    fn is_lasting(&self, usage: usize) -> bool {
        self.sizes.uses[usage].0 == Ceiling::Lasting
    }

    fn lasting(&self) -> u64 {
        let uses = (0..self.used.len()).filter(|usage| self.is_lasting(*usage));
        uses.map(|usage| self.used[usage][COMMON]).sum()
    }

    fn used_of(&self, lane: usize) -> u64 {
        self.used.iter().map(|used| used[lane]).sum()
    }

    fn held_by(&self, holder: Holder, lane: usize) -> u64 {
        self.by_holder.get(&holder).map_or(0, |held| held[lane])
    }

    fn held_by_user(&self, Holder { usage, caller }: Holder, lane: usize) -> u64 {
        (self.by_user.get(&(usage, caller.user()))).map_or(0, |held| held[lane])
    }

    fn grant(&mut self, holder: Holder, amount: u64, lane: usize) -> Grant {
        self.last_number += 1;
        let grant = Grant {
            holder,
            amount,
            number: self.last_number,
            lane,
        };
        self.add(&grant);
        grant
    }

    fn add(
        &mut self,
        &Grant {
            holder,
            amount,
            lane,
            ..
        }: &Grant,
    ) {
        if amount > 0 {
            self.used[holder.usage][lane] += amount;
            self.by_holder.entry(holder).or_default()[lane] += amount;
            self.by_user
                .entry((holder.usage, holder.caller.user()))
                .or_default()[lane] += amount;
        }
    }
}

fn subtract<K: Hash + Eq>(sums: &mut HashMap<K, PerLane>, key: &K, grant: &Grant) {
    if let Some(held) = sums.get_mut(key) {
        held[grant.lane] -= grant.amount;
        if *held == [0; 3] {
            sums.remove(key);
        }
    }
}
