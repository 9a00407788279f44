//! Keeps a connection to one member of a cluster, and goes on with the next one after a failure.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Result, anyhow};
use raftery_proto::imports::Source;
use tokio::time::{Instant, sleep};
use tonic::{Code, Status};

use crate::connection::{Authorized, Connection, describe};
use crate::link::Link;
use crate::members::{Members, try_each};

/// The time limit for small calls.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// The same for calls that read all data. Pings find a dead member sooner.
pub const LONG_CALL_TIMEOUT: Duration = Duration::from_secs(3_600);
/// An election ends within this time.
const READ_PATIENCE: Duration = Duration::from_secs(3);
const RETRY_AFTER: Duration = Duration::from_millis(100);

/// Makes calls to whichever member works. Calls may overlap.
pub struct Session {
    members: Rc<dyn Members>,
    /// Counts the failures. The member follows from it.
    pub(crate) turn: Cell<usize>,
    /// Each turn has its own, so that a late answer brings no earlier connection back.
    link: RefCell<Rc<Link>>,
    /// The turn in which the caller has given up on a step of an import.
    pub(crate) abandoned_turn: Cell<Option<usize>>,
    /// The number of members that the last step of an import did not reach.
    pub(crate) members_left_out: Cell<u32>,
    /// The source of an import whose last step may have taken effect.
    pub(crate) finishing: Cell<Option<Source>>,
}

impl Session {
    /// Connects at the first call.
    pub fn new(members: Rc<dyn Members>) -> Self {
        Self {
            members,
            turn: Cell::new(0),
            link: RefCell::default(),
            abandoned_turn: Cell::new(None),
            members_left_out: Cell::new(0),
            finishing: Cell::new(None),
        }
    }

    /// Returns a session with a connection of its own, so that a large stream delays no other call.
    pub fn separate(&self) -> Self {
        Self {
            turn: self.turn.clone(),
            ..Self::new(Rc::clone(&self.members))
        }
    }

    /// Connects now, to the first member that answers. `on_skip` gets the failures of those before it.
    pub async fn connect(&self, on_skip: impl FnMut(&str)) -> Result<Connection, Status> {
        let connect = async |_| self.attempt(CALL_TIMEOUT, async |it| Ok(it.clone())).await;
        try_each(0..self.members.count(), on_skip, connect).await
    }

    /// Returns the name of the member that gets the next call.
    pub fn member_name(&self) -> String {
        self.members.name(self.turn.get() % self.members.count())
    }

    /// Lets the next call go to the next member.
    pub fn leave_member(&self) {
        self.turn.set(self.turn.get() + 1);
        self.link.take();
    }

    /// Makes one attempt. `Unavailable` means that another one may succeed.
    pub async fn try_once<T>(
        &self,
        limit: Duration,
        call: impl AsyncFn(Authorized) -> Result<T, Status>,
    ) -> Result<T, Status> {
        let user = self.members.user();
        let attempt = self.attempt(limit, async |it| match self.members.logs_in_first() {
            true => it.call_as(user, call).await,
            false => it.call(user, call).await,
        });
        attempt.await
    }

    /// Tries each member once, and goes on for `patience`.
    pub async fn call<T>(
        &self,
        limit: Duration,
        patience: Duration,
        call: impl AsyncFn(Authorized) -> Result<T, Status>,
    ) -> Result<T, Status> {
        let give_up_at = Instant::now() + patience;
        let is_patient = |_: &Status| Instant::now() < give_up_at;
        self.call_while(limit, is_patient, call).await
    }

    /// Tries each member once, and then goes on while `is_patient`, which sees each transient failure.
    pub async fn call_while<T>(
        &self,
        limit: Duration,
        mut is_patient: impl FnMut(&Status) -> bool,
        call: impl AsyncFn(Authorized) -> Result<T, Status>,
    ) -> Result<T, Status> {
        let mut untried = self.members.count();
        loop {
            let status = match self.try_once(limit, &call).await {
                Err(status) if status.code() == Code::Unavailable => status,
                answer => return answer,
            };
            untried = untried.saturating_sub(1);
            match (is_patient(&status), untried) {
                (false, 0) => return Err(status),
                (true, 0) => sleep(RETRY_AFTER).await,
                _ => {}
            }
        }
    }

    /// Makes a small call that outlasts an election. An error begins with "cannot", which `what` continues.
    pub async fn read<T>(
        &self,
        what: &str,
        call: impl AsyncFn(Authorized) -> Result<T, Status>,
    ) -> Result<T> {
        self.read_within(CALL_TIMEOUT, what, call).await
    }

    /// Like [`Session::read`], with another time limit for each attempt.
    pub async fn read_within<T>(
        &self,
        limit: Duration,
        what: &str,
        call: impl AsyncFn(Authorized) -> Result<T, Status>,
    ) -> Result<T> {
        let answer = self.call(limit, READ_PATIENCE, call).await;
        answer.map_err(|status| failure(what, &status))
    }

    async fn attempt<T>(
        &self,
        limit: Duration,
        call: impl AsyncFnOnce(&mut Connection) -> Result<T, Status>,
    ) -> Result<T, Status> {
        let (turn, link) = (self.turn.get(), Rc::clone(&self.link.borrow()));
        let member = turn % self.members.count();
        let name = || self.members.name(member);
        let connect = async || self.members.connect(member).await;
        // Without the box, the futures of callers nest deeper than the compiler allows.
        let answer = Box::pin(link.call(name, connect, limit, call)).await;
        if self.turn.get() == turn && matches!(&answer, Err(it) if it.code() == Code::Unavailable) {
            self.leave_member();
        }
        answer
    }
}

fn failure(what: &str, status: &Status) -> anyhow::Error {
    match status.code() {
        Code::Unimplemented => {
            anyhow!("cannot {what}: this needs the client port of Raftery, or of etcd 3.4 or later")
        }
        _ => anyhow!("cannot {what}: {}", describe(status)),
    }
}
