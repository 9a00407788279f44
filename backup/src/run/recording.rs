//! The state that the tasks of a running backup share.

use std::cell::{Cell, Ref, RefCell};
use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use anyhow::{Context, Result};
use bytes::Bytes;
use jiff::Timestamp;
use raftery_client::Session;
use tokio::sync::{Mutex, Notify};
use tokio::time::Instant;

use super::Settings;
use super::monitor::{Monitor, Task};
use super::queue::Queue;
use super::trail::Trail;
use crate::bucket::Bucket;
use crate::catalog::{
    Bond, Care, Catalog, Cluster, Conflicts, History, Label, Link, Object, Standing,
};
use crate::client::Cursor;
use crate::format::{Fingerprint, Header, Revision};
use crate::name::{HistoryId, Kind, Name};
use crate::workplace::Workplace;

/// The things that stay for the life of the process.
pub(super) struct Job<'a> {
    pub(super) bucket: &'a Bucket,
    pub(super) place: &'a Workplace,
    pub(super) cluster: &'a Session,
    pub(super) settings: Settings,
    pub(super) monitor: &'a Monitor,
    /// The history and the revision at which another process has stopped this one, until it stores a recovery point.
    pub(super) contested_at: Cell<Option<(HistoryId, i64)>>,
    pub(super) conflicts: RefCell<Conflicts>,
    /// A restore in place postpones routine bases and verifications. They would void its receipt, or prolong its downtime.
    pub(super) defers_upkeep: Cell<bool>,
    has_uploaded: Cell<bool>,
    /// The store's newest time, and when it was first listed.
    store_time: Cell<(Option<Timestamp>, Instant)>,
}

/// The revision after which a recording adds to its history.
#[derive(Clone, Copy)]
pub(super) enum Outset {
    Beginning(i64),
    /// The history's newest revision, with its fingerprint if an object has that.
    Head(Cursor, Option<Fingerprint>),
}

/// The history that is being written.
pub(super) struct Recording<'a> {
    pub(super) job: &'a Job<'a>,
    pub(super) id: HistoryId,
    /// As it was at the start.
    pub(super) cluster: Cluster,
    /// As it was at the start.
    pub(super) retention: Duration,
    /// Keeps the retention from deleting a chain while it is read.
    pub(super) old_objects: Mutex<()>,
    pub(super) queue: RefCell<Queue>,
    pub(super) trail: RefCell<Trail>,
    pub(super) standing: Cell<Standing>,
    /// Lets one task at a time change `standing`.
    pub(super) announcing: Mutex<()>,
    /// The links that wait until their revisions are stored.
    pub(super) deferred_links: Mutex<Vec<Link>>,
    /// Whether another process has announced a state that the cluster may lack. Nothing more is stored then.
    pub(super) is_contested: Cell<bool>,
    /// Whether the cluster is known to continue the revisions that have arrived.
    pub(super) is_confirmed: Cell<bool>,
    /// Whether it is known not to continue them.
    pub(super) is_broken: Cell<bool>,
    /// The size of all changes that this process has stored, before compression.
    pub(super) raw_bytes: Cell<u64>,
    /// The last listing, with the objects that this process has written since.
    history: RefCell<History>,
    /// Keeps an older listing from replacing a newer one.
    listing: Mutex<()>,
    care: RefCell<Care>,
    /// The other candidates for a restore, which the start has compared with the cluster.
    compared: BTreeSet<HistoryId>,
    /// The newest point that this process has written.
    last_point: Cell<Option<Name>>,
    doubt: Cell<Option<&'static str>>,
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
            contested_at: Cell::new(None),
            conflicts: RefCell::default(),
            defers_upkeep: Cell::new(monitor.order().is_some_and(|it| it.settings.is_some())),
            has_uploaded: Cell::new(false),
            store_time: Cell::new((None, Instant::now())),
        }
    }

    /// Returns for how long the listings have had the same newest object.
    pub(super) fn unchanged_for(&self, catalog: &Catalog) -> Duration {
        let last = catalog.last_stored_at();
        if self.store_time.get().0 != last {
            self.store_time.set((last, Instant::now()));
        }
        self.store_time.get().1.elapsed()
    }

    /// Returns the user's retention, or else that of the backup.
    pub(super) fn retention(&self, catalog: &Catalog, history: &History) -> Duration {
        (self.settings.retention).unwrap_or_else(|| catalog.retention_of(history))
    }

    /// Returns a fault if this process would continue an encrypted backup in plaintext without the user's consent. Also
    /// returns whether the cluster is backed up that way already.
    pub(super) fn downgrade(&self, catalog: &Catalog, id: HistoryId) -> Option<(String, bool)> {
        if self.bucket.keys.encrypts() || self.settings.allows_plaintext {
            return None;
        }
        let found = catalog.downgrade_by(id)?;
        let verb = if found.has_begun { "is" } else { "would be" };
        let fault = format!(
            "the history {} is encrypted, but the newer data {verb} stored in plaintext. Name the key in --key-file, \
             or accept that with --allow-plaintext",
            found.encrypted
        );
        Some((fault, found.has_begun))
    }

    /// Shows the faults that only a person's choice ends.
    fn show_choices(&self, catalog: &Catalog, history: &History) {
        let (monitor, downgrade) = (self.monitor, self.downgrade(catalog, history.id));
        monitor.show_rivals(self.place, self.bucket.url(), catalog, history);
        monitor.show_downgrade(self.place, downgrade.map(|(fault, _)| fault));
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
    pub(super) fn new(
        job: &'a Job<'a>,
        catalog: &Catalog,
        cluster: Cluster,
        history: History,
        outset: Outset,
        deferred_links: Vec<Link>,
    ) -> Self {
        let (stored, trail, standing) = match outset {
            Outset::Beginning(revision) => (
                Cursor {
                    revision,
                    digest: None,
                },
                Trail::beginning(revision),
                Standing::beginning(random()),
            ),
            Outset::Head(head, fingerprint) => (
                head,
                Trail::continuing(fingerprint.unwrap_or(Fingerprint::at_origin(head.revision))),
                Standing::continuing(random(), head.revision, history.newest_stamp()),
            ),
        };
        job.monitor.show_history(&history);
        job.show_choices(catalog, &history);
        Self {
            cluster,
            retention: job.retention(catalog, &history),
            old_objects: Mutex::default(),
            listing: Mutex::default(),
            care: RefCell::default(),
            compared: catalog
                .candidates(history.owner())
                .iter()
                .map(|it| it.id)
                .collect(),
            last_point: Cell::new(None),
            doubt: Cell::new(None),
            job,
            id: history.id,
            queue: RefCell::new(Queue::after(stored.revision)),
            trail: RefCell::new(trail),
            standing: Cell::new(standing),
            announcing: Mutex::default(),
            deferred_links: Mutex::new(deferred_links),
            is_contested: Cell::new(false),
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
        if let Ok(mut history) = self.history.try_borrow_mut() {
            history.now = Timestamp::now();
        }
        self.history.borrow()
    }

    pub(super) fn care(&self) -> Ref<'_, Care> {
        self.care.borrow()
    }

    pub(super) fn fingerprint(&self, revision: i64) -> Result<Fingerprint> {
        let fingerprint = self.trail.borrow().at(revision);
        fingerprint.with_context(|| format!("revision {revision} has not arrived"))
    }

    pub(super) fn change_care(&self, change: impl FnOnce(&mut Care)) {
        change(&mut self.care.borrow_mut());
        self.show();
    }

    /// Ends the recording, so that the history is chosen again.
    pub(super) fn doubt(&self, cause: &'static str) {
        self.doubt.set(Some(cause));
        self.is_confirmed.set(false);
        self.is_broken.set(true);
        self.changed.notify_waiters();
    }

    pub(super) async fn doubted(&self) -> &'static str {
        self.until(|| self.doubt.get().is_some()).await;
        self.doubt.get().unwrap_or_default()
    }

    /// Returns the revision that the next `changes` follows.
    pub(super) fn stored(&self) -> Cursor {
        self.stored.get()
    }

    pub(super) fn has_written_point(&self) -> bool {
        self.last_point.get().is_some()
    }

    pub(super) fn is_closed(&self) -> bool {
        self.is_closed.get()
    }

    /// Tells the uploader to store the rest and to end.
    pub(super) fn close(&self) {
        self.is_closed.set(true);
        self.show();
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
        for revision in revisions {
            self.trail.borrow_mut().push(revision);
        }
        if newest.revision == self.stored().revision && newest.digest.is_some() {
            self.stored.set(newest);
        }
        self.changed.notify_waiters();
    }

    /// Removes the oldest batch, which is stored now.
    pub(super) fn dequeue(&self, last: Cursor, raw_bytes: usize) {
        self.queue.borrow_mut().pop();
        self.trail.borrow_mut().forget_before(last.revision);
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
        self.add(name, bytes);
        if matches!(kind, Kind::Point { .. }) {
            self.last_point.set(Some(name));
            self.job.contested_at.set(None);
            self.job.conflicts.take();
        }
        Ok(name)
    }

    /// Notes an object that this process has written.
    pub(super) fn add(&self, name: Name, bytes: u64) -> Object {
        let object = Object {
            name,
            bytes,
            stored_at: name.time,
        };
        self.job.has_uploaded.set(true);
        self.job.monitor.count_written(object.bytes);
        self.history.borrow_mut().insert(object);
        self.show();
        self.changed.notify_waiters();
        object
    }

    /// Lists the bucket, since another process may have added or deleted objects.
    pub(super) async fn refresh(&self) -> Result<Catalog> {
        let (job, _turn) = (self.job, self.listing.lock().await);
        let (before, point) = (self.history().clone(), self.last_point.get());
        let mut catalog = job.bucket.catalog().await?;
        // A person who deletes a chosen history takes the choice back.
        let own = || {
            before.labels.iter().filter(|it| match it {
                Label::Link(link) => link.bond != Bond::Chosen,
                Label::Intent(_) => false,
                _ => true,
            })
        };
        if catalog
            .directory(self.id)
            .is_none_or(|it| !own().all(|label| it.labels.contains(label)))
        {
            // Somebody has deleted the history, and it begins again.
            for label in own() {
                job.bucket.put_label(self.id, label).await?;
            }
            catalog = job.bucket.catalog().await?;
        }
        let mut listed = catalog.directory(self.id).cloned().with_context(|| {
            format!(
                "the listing of {} lacks the history {}",
                job.bucket.url(),
                self.id
            )
        })?;
        job.monitor.show_size(&catalog);
        job.show_choices(&catalog, &listed);
        job.monitor
            .show_clock(listed.objects.iter().find(|it| Some(it.name) == point));
        if catalog
            .rivals(&listed)
            .iter()
            .any(|it| self.cluster.may_have_written(it) && !self.compared.contains(&it.id))
        {
            self.doubt("another process may have begun a history for the same cluster");
        }
        for object in self
            .history()
            .objects
            .iter()
            .filter(|it| !before.contains(it.name))
        {
            listed.insert(*object);
        }
        self.history.replace(listed);
        self.change_care(|care| care.retain(&self.history()));
        Ok(catalog)
    }

    fn show(&self) {
        let (history, care, monitor) = (self.history(), self.care(), self.job.monitor);
        monitor.show_history(&history);
        monitor.show_care(
            &care,
            !self.is_broken.get() && care.vouches_for(&history, self.stored().revision),
        );
    }
}

pub(super) fn random() -> u64 {
    RandomState::new().hash_one(())
}
