//! One writer of random requests, with the state that each of them must lead to.
//!
//! Members die under it. So it repeats each request until it is answered, and no request takes effect twice.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, ensure};
use etcd_client::{
    Client, Compare, CompareOp, DeleteOptions, LeaseGrantOptions, PutOptions, Txn, TxnOp,
};
use fastrand::Rng;
use jiff::Timestamp;
use raftery_e2e::wait;

use super::TIMEOUT;
use super::state::Pair;

const KEYS: u8 = 24;
const USERS_MAX: usize = 4;
/// Each transaction puts this key, and compares its version.
const COUNTER: &str = "counter";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// A state, with the times of the request that has led to it.
#[derive(Clone, Debug)]
pub(super) struct Step<T> {
    pub(super) state: T,
    pub(super) sent: Timestamp,
    /// [`Timestamp::MAX`] until then.
    pub(super) answered: Timestamp,
}

pub(super) struct Model {
    /// By revision.
    pub(super) keys: BTreeMap<i64, Step<BTreeMap<String, Pair>>>,
    /// The names of all users, after each change.
    pub(super) users: Vec<Step<Vec<String>>>,
    /// The time to live of each lease that was ever granted. None expires.
    pub(super) ttls: BTreeMap<i64, i64>,
}

pub(super) struct Writer<'a> {
    model: &'a RefCell<Model>,
    clients: Vec<Client>,
    rng: Rng,
    leases: Vec<i64>,
}

impl<T> Step<T> {
    fn new(state: T) -> Self {
        Self {
            state,
            sent: Timestamp::now(),
            answered: Timestamp::MAX,
        }
    }
}

impl Model {
    pub(super) fn new() -> Self {
        Self {
            keys: [(1, Step::new(BTreeMap::new()))].into(),
            users: vec![Step::new(Vec::new())],
            ttls: BTreeMap::new(),
        }
    }

    pub(super) fn revision(&self) -> i64 {
        self.keys.len() as i64
    }
}

impl<'a> Writer<'a> {
    pub(super) fn new(model: &'a RefCell<Model>, clients: Vec<Client>, rng: Rng) -> Self {
        Self {
            model,
            clients,
            rng,
            leases: Vec::new(),
        }
    }

    pub(super) async fn send_one(&mut self) -> Result<()> {
        match self.rng.u8(..100) {
            0 => {
                let revision = (self.model.borrow().revision() - self.rng.i64(0..200)).max(1);
                self.repeat("compacted", async |mut it| it.compact(revision, None).await)
                    .await
            }
            1..3 => self.change_users().await,
            3..7 => {
                let (id, ttl) = (self.rng.i64(1..), self.rng.i64(3_600..1_000_000));
                self.leases.push(id);
                self.model.borrow_mut().ttls.insert(id, ttl);
                let options = || Some(LeaseGrantOptions::new().with_id(id));
                self.repeat("already exists", async |mut it| {
                    it.lease_grant(ttl, options()).await
                })
                .await
            }
            7..11 if self.leases.len() > 8 => self.revoke().await,
            _ => self.transact().await,
        }
    }

    async fn transact(&mut self) -> Result<()> {
        let (revision, mut keys) = self.next_revision();
        let counted = Compare::version(
            COUNTER,
            CompareOp::Equal,
            keys.get(COUNTER).map_or(0, |it| it.version),
        );
        let mut puts = vec![(COUNTER.to_owned(), 0)];
        let (first, mut operations) = (self.rng.u8(..KEYS), Vec::new());
        for offset in 0..self.rng.u8(..5) {
            let group = format!("{:02}/", (first + offset) % KEYS);
            let key = format!("{group}{}", self.rng.u8(..3));
            match self.rng.u8(..8) {
                0 => {
                    keys.retain(|key, _| !key.starts_with(&group));
                    operations.push(TxnOp::delete(
                        group,
                        Some(DeleteOptions::new().with_prefix()),
                    ));
                }
                1 => {
                    keys.remove(&key);
                    operations.push(TxnOp::delete(key, None));
                }
                2..5 => puts.push((key, self.rng.choice(&self.leases).copied().unwrap_or(0))),
                _ => puts.push((key, 0)),
            }
        }
        for (key, lease) in puts {
            let value = self
                .rng
                .alphanumeric()
                .to_string()
                .repeat(self.rng.usize(..40));
            operations.push(TxnOp::put(
                &*key,
                &*value,
                Some(PutOptions::new().with_lease(lease)),
            ));
            let (create_revision, version) = keys
                .get(&key)
                .map_or((revision, 1), |it| (it.create_revision, it.version + 1));
            keys.insert(
                key,
                Pair {
                    value,
                    create_revision,
                    mod_revision: revision,
                    version,
                    lease,
                },
            );
        }
        let txn = Txn::new().when([counted]).and_then(operations);
        self.model
            .borrow_mut()
            .keys
            .insert(revision, Step::new(keys));
        self.repeat("no error", async |mut it| it.txn(txn.clone()).await)
            .await?;
        self.note_answer(revision);
        Ok(())
    }

    async fn revoke(&mut self) -> Result<()> {
        let id = self.leases.remove(self.rng.usize(..self.leases.len()));
        let (revision, mut keys) = self.next_revision();
        if keys.extract_if(.., |_, pair| pair.lease == id).count() > 0 {
            self.model
                .borrow_mut()
                .keys
                .insert(revision, Step::new(keys));
        }
        self.repeat("not found", async |mut it| it.lease_revoke(id).await)
            .await?;
        self.note_answer(revision);
        Ok(())
    }

    /// Adds a user with a new name, or deletes the oldest one.
    async fn change_users(&mut self) -> Result<()> {
        let count = self.model.borrow().users.len();
        let mut names = self.model.borrow().users[count - 1].state.clone();
        let (new, oldest) = (
            format!("user-{count:06}"),
            (names.len() == USERS_MAX).then(|| names.remove(0)),
        );
        names.extend(oldest.is_none().then(|| new.clone()));
        self.model.borrow_mut().users.push(Step::new(names));
        match oldest {
            Some(name) => {
                self.repeat("not found", async |mut it| it.user_delete(&*name).await)
                    .await?;
            }
            None => {
                self.repeat("already exists", async |mut it| {
                    it.user_add(&*new, "password", None).await
                })
                .await?;
            }
        }
        self.model.borrow_mut().users[count].answered = Timestamp::now();
        Ok(())
    }

    /// Returns the next revision, and the keys before it.
    fn next_revision(&self) -> (i64, BTreeMap<String, Pair>) {
        let model = self.model.borrow();
        (
            model.revision() + 1,
            model.keys[&model.revision()].state.clone(),
        )
    }

    fn note_answer(&self, revision: i64) {
        if let Some(step) = self.model.borrow_mut().keys.get_mut(&revision) {
            step.answered = Timestamp::now();
        }
    }

    /// Sends a request to random members, until it succeeds or its error shows that it has.
    async fn repeat<T>(
        &mut self,
        done_before: &str,
        send: impl AsyncFn(Client) -> Result<T, etcd_client::Error>,
    ) -> Result<()> {
        let attempt = async || {
            let client = self.clients[self.rng.usize(..self.clients.len())].clone();
            if let Err(error) = tokio::time::timeout(REQUEST_TIMEOUT, send(client)).await? {
                ensure!(error.to_string().contains(done_before), error);
            }
            Ok(())
        };
        wait::until("a request is answered", TIMEOUT, attempt)
            .await
            .map(drop)
    }
}
