//! Lets readers use the store while a large write is executed.
//!
//! A write only appends to the histories of its keys, and raises the store's revision as its last step.
//! Until then, ranges and events don't contain any of its changes.

use std::ops::DerefMut;

/// Access to a value for its only writer. The writer tells the lock when readers may use the value. A
/// mutable borrow locks them out again.
///
/// While [`crate::Store::is_writing`], readers may read ranges, events and blobs. Other writers must
/// wait, and so must hashes, rewrites, estimates of work and lists of a lease's keys.
pub trait WriteLock: DerefMut {
    /// Called between two short steps. Gives readers a turn if they were locked out for some time.
    fn pause(&mut self);

    /// Called between two steps that only read, to show that a long write doesn't hang. A pause shows that, too.
    ///
    /// This is no method, because a call on a `&mut Self` would select the empty implementation below.
    fn report_progress(lock: &Self);

    /// Called before the writer reads. If `reads_long` returns true, others may read as well.
    fn share_if(&mut self, reads_long: impl FnOnce(&Self::Target) -> bool);
}

/// A value that is borrowed mutably has no readers.
impl<T> WriteLock for &mut T {
    fn pause(&mut self) {}

    fn report_progress(_: &Self) {}

    fn share_if(&mut self, _: impl FnOnce(&T) -> bool) {}
}

#[cfg(test)]
#[path = "write_lock_test.rs"]
mod write_lock_test;
