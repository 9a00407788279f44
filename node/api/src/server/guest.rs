//! Closes the connections for which there is no memory.

use std::sync::Arc;
use std::time::Duration;

use raftery_replica::memory::ConnectionMemory;
use raftery_replica::pool::Held;
use tokio_util::sync::CancellationToken;

/// The time in which a guest can begin a login or a probe. It also limits the rate at which refused clients come back.
const GUEST_TIME: Duration = Duration::from_secs(1);

/// Cancels `close` when a guest's `turn` is over, or when the connection loses its memory. Must be dropped with the
/// connection.
pub(super) async fn close_without_memory(
    memory: Arc<ConnectionMemory>,
    mut turn: Option<Held>,
    close: CancellationToken,
) {
    if turn.is_some() {
        tokio::time::sleep(GUEST_TIME).await;
        match memory.is_guest() {
            true => {
                memory.note_dismissal();
                close.cancel();
            }
            false => drop(turn.take()),
        }
    }
    memory.evicted().cancelled().await;
    close.cancel();
}
