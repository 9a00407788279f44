//! Sends a prepared file, with or without its history.

use std::sync::Arc;

use raftery_proto::imports::{Progress, StepRequest};
use tonic::{Code, Status};

use crate::error::SendError;
use crate::prepare::Prepared;
use crate::sender::Sender;

/// Imports a file, or the rest of it. `call` is `Import.Step`. Returns the cluster's last answer.
///
/// If the cluster refuses the whole file, it is offered [`Prepared::without_history`]. The whole file comes first, since
/// it needs no memory for the keys, and since an earlier release may have begun with it.
///
/// The sender may share a memory limit of `limit_bytes` with the imported keys.
///
/// # Errors
/// See [`SendError`].
pub async fn send<F: Future<Output = Result<Progress, Status>>>(
    prepared: &Arc<Prepared>,
    limit_bytes: u64,
    mut call: impl FnMut(StepRequest) -> F,
    mut on_progress: impl FnMut(&Progress),
) -> Result<Progress, SendError> {
    let mut sender =
        Sender::new(Arc::clone(prepared), &mut call, &mut on_progress).within(limit_bytes);
    let refusal = match sender.send().await.map_err(SendError::from) {
        // The quota is too small, or the cluster has begun without the history.
        Err(SendError::Refused(status))
            if !sender.has_begun()
                && matches!(status.code(), Code::OutOfRange | Code::FailedPrecondition) =>
        {
            status
        }
        ended => return ended,
    };
    drop(sender);
    let whole = Arc::clone(prepared);
    match tokio::task::spawn_blocking(move || whole.without_history(limit_bytes)).await {
        Ok(Ok(Some(live))) => {
            let mut sender = Sender::new(Arc::new(live), call, on_progress).within(limit_bytes);
            Ok(sender.send().await?)
        }
        Ok(Err(error)) => Err(error.into()),
        Ok(Ok(None)) | Err(_) => Err(SendError::Refused(refusal)),
    }
}
