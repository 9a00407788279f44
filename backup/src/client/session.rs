//! Keeps a connection to one member of a cluster, and goes on with the next one after a failure.

use std::cell::{Cell, RefCell};
use std::error::Error;
use std::rc::Rc;
use std::time::Duration;

use futures::future::LocalBoxFuture;
use tokio::time::{Instant, sleep, timeout};
use tonic::{Code, Status};

use super::connection::{Authorized, Connection, describe};
use super::login::{User, is_denial};

/// The time limit for small calls.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// The same for calls that read all data. Pings find a dead member sooner.
pub(crate) const LONG_CALL_TIMEOUT: Duration = Duration::from_secs(3_600);
/// A list of a million leases fits.
pub(crate) const MESSAGE_BYTES_MAX: usize = 64 << 20;
const RETRY_AFTER: Duration = Duration::from_millis(100);

/// The members of a cluster, by their position. There is at least one.
pub trait Members {
    /// Returns their number.
    fn count(&self) -> usize;
    /// Returns a member's name for messages.
    fn name(&self, member: usize) -> String;
    /// Returns the user who logs in when a call is denied.
    fn user(&self) -> Option<&User>;
    /// Connects to a member. The error names it.
    fn connect(&self, member: usize) -> LocalBoxFuture<'_, Result<Connection, String>>;
}

/// Makes calls to whichever member works. Calls may overlap.
pub struct Session {
    members: Rc<dyn Members>,
    /// Counts the failures. The member follows from it.
    turn: Cell<usize>,
    connection: RefCell<Option<Connection>>,
}

impl Session {
    /// Connects at the first call.
    pub fn new(members: Rc<dyn Members>) -> Self {
        Self {
            members,
            turn: Cell::new(0),
            connection: RefCell::new(None),
        }
    }

    /// Returns a session with a connection of its own, so that a large stream delays no other call.
    pub(crate) fn separate(&self) -> Self {
        Self {
            turn: self.turn.clone(),
            ..Self::new(Rc::clone(&self.members))
        }
    }

    /// Lets the next call go to the next member.
    pub(crate) fn leave_member(&self) {
        self.turn.set(self.turn.get() + 1);
        self.connection.take();
    }

    /// Makes one attempt. `Unavailable` means that another one may succeed.
    pub(crate) async fn try_once<T>(
        &self,
        limit: Duration,
        call: impl AsyncFn(Authorized) -> Result<T, Status>,
    ) -> Result<T, Status> {
        let (turn, known) = (self.turn.get(), self.connection.borrow().clone());
        let member = turn % self.members.count();
        let attempt = async {
            let mut connection = match known {
                Some(connection) => connection,
                None => self
                    .members
                    .connect(member)
                    .await
                    .map_err(Status::unavailable)?,
            };
            let answer = timeout(limit, connection.call(self.members.user(), call)).await;
            if self.turn.get() == turn {
                self.connection.replace(Some(connection));
            }
            let failed = |cause: &str| {
                Status::unavailable(format!("{}: {cause}", self.members.name(member)))
            };
            match answer {
                Ok(Err(status)) if is_transient(&status) => Err(failed(&describe(&status))),
                Ok(answer) => answer,
                Err(_) => Err(failed(&format!("no answer within {limit:?}"))),
            }
        };
        let answer = attempt.await;
        if self.turn.get() == turn
            && answer
                .as_ref()
                .is_err_and(|it| it.code() == Code::Unavailable)
        {
            self.leave_member();
        }
        answer
    }

    /// Tries each member once, and goes on for `patience`.
    pub async fn call<T>(
        &self,
        limit: Duration,
        patience: Duration,
        call: impl AsyncFn(Authorized) -> Result<T, Status>,
    ) -> Result<T, Status> {
        let (give_up_at, mut untried) = (Instant::now() + patience, self.members.count());
        loop {
            untried = untried.saturating_sub(1);
            match self.try_once(limit, &call).await {
                Err(status) if status.code() != Code::Unavailable => return Err(status),
                Err(_) if untried > 0 => {}
                Err(_) if Instant::now() < give_up_at => sleep(RETRY_AFTER).await,
                answer => return answer,
            }
        }
    }
}

/// etcd sends some errors of leader changes and of load with the code Unknown.
fn is_transient(status: &Status) -> bool {
    let has_code = matches!(
        status.code(),
        Code::Unavailable
            | Code::Unknown
            | Code::Internal
            | Code::Cancelled
            | Code::DeadlineExceeded
            | Code::ResourceExhausted
    );
    status.source().is_some()
        || (has_code && !is_denial(status))
        || status.message().contains("learner")
}
