//! Keeps the connection to one member, and tells a failure of the member from a refusal by the cluster.

use std::cell::RefCell;
use std::error::Error;
use std::time::Duration;

use raftery_proto::Failure;
use tokio::time::timeout;
use tonic::Status;

use crate::connection::{Connection, describe};

/// A connection that is opened at the first call, and again after it has broken. Calls may overlap.
#[derive(Default)]
pub struct Link(RefCell<Option<Connection>>);

impl Link {
    /// Returns false if the next call must connect first.
    pub fn is_connected(&self) -> bool {
        self.0.borrow().is_some()
    }

    /// Makes one attempt, whose `limit` counts after `connect`. A failure of the member has the code `Unavailable`,
    /// keeps its [`Failure`], and contains either the `name` or the error of `connect`.
    pub async fn call<T>(
        &self,
        name: impl Fn() -> String,
        connect: impl AsyncFnOnce() -> Result<Connection, String>,
        limit: Duration,
        call: impl AsyncFnOnce(&mut Connection) -> Result<T, Status>,
    ) -> Result<T, Status> {
        let known = self.0.borrow().clone();
        let mut connection = match known {
            Some(connection) => connection,
            None => (connect().await)
                .map_err(|it| Failure::Unreachable.mark(Status::unavailable(it)))?,
        };
        let failed = |failure: Failure, cause: String| {
            Err(failure.mark(Status::unavailable(format!("{}: {cause}", name()))))
        };
        let (is_intact, answer) = match timeout(limit, call(&mut connection)).await {
            Ok(Err(status)) if is_transient(&status) => {
                let answer = failed(Failure::of(&status), describe(&status));
                (status.source().is_none(), answer)
            }
            Ok(answer) => (true, answer),
            Err(_) => {
                let cause = format!("no answer within {} s", limit.as_secs_f32());
                (false, failed(Failure::TimedOut, cause))
            }
        };
        self.0.replace(is_intact.then_some(connection));
        answer
    }
}

/// Returns true if another member, or a later attempt, may succeed.
pub fn is_transient(status: &Status) -> bool {
    Failure::of(status).is_transient()
}
