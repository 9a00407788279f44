//! Keeps the connection to one member, and tells a failure of the member from a refusal by the cluster.

use std::cell::RefCell;
use std::error::Error;
use std::time::Duration;

use tokio::time::timeout;
use tonic::{Code, Status};

use crate::connection::{Connection, describe};
use crate::login::is_denial;

/// A connection that is opened at the first call, and again after it has broken. Calls may overlap.
#[derive(Default)]
pub struct Link(RefCell<Option<Connection>>);

impl Link {
    /// Returns false if the next call must connect first.
    pub fn is_connected(&self) -> bool {
        self.0.borrow().is_some()
    }

    /// Makes one attempt, whose `limit` counts after `connect`. A failure of the member has the code `Unavailable`,
    /// and either its `name` or the error of `connect`.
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
            None => connect().await.map_err(Status::unavailable)?,
        };
        let failed = |cause: String| Err(Status::unavailable(format!("{}: {cause}", name())));
        let (is_intact, answer) = match timeout(limit, call(&mut connection)).await {
            Ok(Err(status)) if is_transient(&status) => {
                (status.source().is_none(), failed(describe(&status)))
            }
            Ok(answer) => (true, answer),
            Err(_) => (
                false,
                failed(format!("no answer within {} s", limit.as_secs_f32())),
            ),
        };
        self.0.replace(is_intact.then_some(connection));
        answer
    }
}

/// Returns true if another member, or a later attempt, may succeed. etcd sends some errors of leader changes and of
/// load with the code Unknown.
pub fn is_transient(status: &Status) -> bool {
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
