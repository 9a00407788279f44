//! The state that the tasks of a running backup share.

use std::cell::{Cell, Ref, RefCell};

use anyhow::Result;
use bytes::Bytes;
use jiff::Timestamp;
use tokio::sync::Notify;

use super::Settings;
use super::monitor::{Monitor, Task};
use super::queue::Queue;
use crate::bucket::Bucket;
use crate::catalog::{Catalog, History, Object};
use crate::client::{Cursor, Session};
use crate::format::{Header, Revision};
use crate::name::{HistoryId, Kind, Name};
use crate::workplace::Workplace;

/// The things that stay for the life of the process.
pub(super) struct Job<'a> {
    pub(super) bucket: &'a Bucket,
    pub(super) place: &'a Workplace,
    pub(super) cluster: &'a Session,
    pub(super) settings: Settings,
    pub(super) monitor: &'a Monitor,
    has_uploaded: Cell<bool>,
}

/// The history that is being written.
pub(super) struct Recording<'a> {
    pub(super) job: &'a Job<'a>,
    pub(super) id: HistoryId,
    pub(super) queue: RefCell<Queue>,
    /// Whether the cluster is known to continue the revisions that have arrived.
    pub(super) is_confirmed: Cell<bool>,
    /// Whether it is known not to continue them.
    pub(super) is_broken: Cell<bool>,
    /// The size of all changes that this process has stored, before compression.
    pub(super) raw_bytes: Cell<u64>,
    /// The last listing, with the objects that this process has written since.
    history: RefCell<History>,
    stored: Cell<Cursor>,
    is_closed: Cell<bool>,
    changed: Notify,
}

impl<'a> Job<'a> {
    pub(super) fn new(
        bucket: &'a Bucket,
        place: &'a Workplace,
        cluster: &'a Session,
        settings: Settings,
        monitor: &'a Monitor,
    ) -> Self {
        Self {
            bucket,
            place,
            cluster,
            settings,
            monitor,
            has_uploaded: Cell::new(false),
        }
    }

    /// Shows the result of an attempt. Passes an error on only if it ends the process.
    pub(super) fn outcome<T>(&self, task: Task, result: Result<T>) -> Result<Option<T>> {
        if !self.settings.keeps_trying && !self.has_uploaded.get() {
            return result.map(Some);
        }
        self.monitor
            .set_error(self.place, task, result.as_ref().err());
        Ok(result.ok())
    }
}

impl<'a> Recording<'a> {
    pub(super) fn new(job: &'a Job<'a>, history: History, stored: Cursor) -> Self {
        job.monitor.show_history(&history);
        Self {
            job,
            id: history.id,
            queue: RefCell::new(Queue::after(stored.revision)),
            is_confirmed: Cell::new(false),
            is_broken: Cell::new(false),
            raw_bytes: Cell::new(0),
            history: RefCell::new(history),
            stored: Cell::new(stored),
            is_closed: Cell::new(false),
            changed: Notify::new(),
        }
    }

    pub(super) fn history(&self) -> Ref<'_, History> {
        self.history.borrow()
    }

    /// Returns the revision that the next `changes` follows.
    pub(super) fn stored(&self) -> Cursor {
        self.stored.get()
    }

    pub(super) fn is_closed(&self) -> bool {
        self.is_closed.get()
    }

    /// Tells the uploader to store the rest and to end.
    pub(super) fn close(&self) {
        self.is_closed.set(true);
        self.changed.notify_waiters();
    }

    /// Waits for a condition. It is checked after each change of this state.
    pub(super) async fn until(&self, holds: impl Fn() -> bool) {
        while !holds() {
            self.changed.notified().await;
        }
    }

    /// Waits until the changes reach a revision, and lets the uploader store them before its interval ends.
    pub(super) async fn await_stored(&self, revision: i64) {
        self.until(|| self.queue.borrow().last() >= revision).await;
        if self.stored().revision < revision {
            self.queue.borrow_mut().close_batch();
            self.changed.notify_waiters();
        }
        self.until(|| self.stored().revision >= revision).await;
    }

    pub(super) fn enqueue(&self, revisions: &[Revision], newest: Cursor) {
        self.queue.borrow_mut().push(revisions, newest);
        if newest.revision == self.stored().revision && newest.digest.is_some() {
            self.stored.set(newest);
        }
        self.changed.notify_waiters();
    }

    /// Removes the oldest batch, which is stored now.
    pub(super) fn dequeue(&self, last: Cursor, raw_bytes: usize) {
        self.queue.borrow_mut().pop();
        self.stored.set(last);
        self.raw_bytes.set(self.raw_bytes.get() + raw_bytes as u64);
        self.changed.notify_waiters();
    }

    /// Writes any object but a base.
    pub(super) async fn put(
        &self,
        kind: Kind,
        time: Timestamp,
        header: Header,
        frames: Bytes,
    ) -> Result<Name> {
        let Job { bucket, place, .. } = self.job;
        let name = bucket.name(self.id, kind, time);
        let bytes = bucket.put(place, name, header, frames).await?;
        self.add(Object { name, bytes });
        Ok(name)
    }

    /// Notes an object that this process has written.
    pub(super) fn add(&self, object: Object) {
        self.job.has_uploaded.set(true);
        self.job.monitor.count_written(object.bytes);
        self.history.borrow_mut().insert(object);
        self.job.monitor.show_history(&self.history());
        self.changed.notify_waiters();
    }

    /// Lists the bucket, since another process may have added or deleted objects.
    pub(super) async fn refresh(&self) -> Result<Catalog> {
        let before = self.history().clone();
        let catalog = self.job.bucket.catalog().await?;
        let mut listed = catalog.history(self.id).cloned().unwrap_or(History {
            id: self.id,
            objects: Vec::new(),
        });
        for object in self
            .history()
            .objects
            .iter()
            .filter(|it| !before.contains(it.name))
        {
            listed.insert(*object);
        }
        self.job.monitor.show_catalog(&catalog);
        self.job.monitor.show_history(&listed);
        self.history.replace(listed);
        Ok(catalog)
    }
}
