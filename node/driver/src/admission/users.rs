//! Users take turns, and within the turns of one user its connections do.

use std::collections::{BTreeMap, VecDeque};

use super::turns::{TURN_BYTES, Turns};

/// Identifies a user among those whose writes wait at this member.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct UserId(pub(crate) u64);

impl UserId {
    /// Stands for members, and for all clients while authentication is off.
    pub(crate) const NONE: Self = Self(0);
}

/// A queue of items `T` for each connection `K` of each user.
///
/// Invariants: `order` has each key of `users` once, and each of these users has an item.
#[derive(Debug)]
pub(super) struct UserTurns<K, T> {
    users: BTreeMap<UserId, Turns<K, T>>,
    order: VecDeque<UserId>,
    /// The bytes of the present turn.
    taken: usize,
    /// The user whose turn ended with the latest item. Users who arrive before the next item go ahead of it.
    just_served: Option<UserId>,
}

impl<K: Copy + Ord, T> UserTurns<K, T> {
    pub(super) fn new() -> Self {
        Self {
            users: BTreeMap::new(),
            order: VecDeque::new(),
            taken: 0,
            just_served: None,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.order.is_empty()
    }

    pub(super) fn items(&self) -> impl Iterator<Item = &T> {
        self.users.values().flat_map(Turns::items)
    }

    pub(super) fn push(&mut self, user: UserId, connection: K, bytes: usize, item: T) {
        let turns = self.users.entry(user).or_insert_with(Turns::new);
        if turns.is_empty() {
            let last = self.order.back().copied();
            let overtaken = usize::from(last.is_some() && last == self.just_served);
            self.order.insert(self.order.len() - overtaken, user);
        }
        turns.push(connection, bytes, item);
    }

    /// Returns the next item of the first user in line who `qualifies`.
    pub(super) fn pop(&mut self, qualifies: impl Fn(&UserId) -> bool) -> Option<T> {
        let place = self.order.iter().position(qualifies)?;
        let user = self.order.remove(place)?;
        let turns = self.users.get_mut(&user)?;
        let (bytes, item) = (turns.next_bytes()?, turns.pop()?);
        // A user who overtakes others gets a single item.
        let taken = (place == 0).then(|| std::mem::take(&mut self.taken) + bytes);
        self.just_served = None;
        match (turns.next_bytes(), taken) {
            (None, _) => drop(self.users.remove(&user)),
            (Some(next), Some(taken)) if taken + next <= TURN_BYTES => {
                self.taken = taken;
                self.order.push_front(user);
            }
            (Some(_), _) => {
                self.just_served = Some(user);
                self.order.push_back(user);
            }
        }
        Some(item)
    }

    pub(super) fn extract(&mut self, is_over: impl Fn(&T) -> bool) -> Vec<T> {
        let mut over = Vec::new();
        self.users.retain(|_, turns| {
            over.append(&mut turns.extract(&is_over));
            !turns.is_empty()
        });
        self.order.retain(|user| self.users.contains_key(user));
        over
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn newcomers_overtake_a_served_user_but_never_starve_it() {
        let (mut turns, mut order) = (UserTurns::new(), String::new());
        (0..3).for_each(|_| turns.push(UserId(0), 0, TURN_BYTES, 'B'));
        for newcomer in 1..=6 {
            order.extend(turns.pop(|_| true));
            turns.push(UserId(newcomer), 0, TURN_BYTES, 'n');
        }
        assert_eq!(order, "BnBnnB");
    }

    #[test]
    fn a_single_user_changes_no_order() {
        let (mut nested, mut flat) = (UserTurns::new(), Turns::new());
        for item in 0..1_000_usize {
            let (connection, bytes) = (item * item % 7, item * 617 % 3_000);
            nested.push(UserId(1), connection, bytes, item);
            flat.push(connection, bytes, item);
            if !item.is_multiple_of(3) {
                assert_eq!(nested.pop(|_| true), flat.pop());
            }
        }
    }
}
