//! The keys that clients use.

use bytes::Bytes;
use fastrand::Rng;

/// Only a few, so that clients access the same ones.
const KEYS: u8 = 8;

/// A register, which is a key of the store.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Key(pub(crate) u8);

impl Key {
    pub(crate) const COUNT: usize = KEYS as usize;

    pub(crate) fn random(rng: &mut Rng) -> Self {
        Self(rng.u8(0..KEYS))
    }

    pub(crate) fn place(self) -> usize {
        self.0.into()
    }

    /// The store's key for the register.
    pub(crate) fn name(self) -> Bytes {
        Bytes::from(format!("register {}", self.0))
    }

    pub(crate) fn of(name: &[u8]) -> Option<Self> {
        name.last().map(|digit| Self(digit - b'0'))
    }
}
