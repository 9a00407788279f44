//! Reads a range as a stream of chunks. A chunk is read while the client takes the previous one, so a stream
//! needs little memory however large the range is.

use std::sync::Arc;

use parking_lot::Mutex;
use raftery_state::auth::Need;
use raftery_store::{ChunkedRange, KeyRange, RangeChunk, RangeOp};
use tokio_util::task::AbortOnDropHandle;

use super::{
    FIRST_STEP_VISITS, STEP_VISITS, UNRESERVED_BYTES_MAX, check, pairs_bytes, run_blocking,
    run_in_steps,
};
use crate::client::Client;
use crate::error::RequestError;
use crate::handle::Header;
use crate::limits::answers::ReservedMemory;
use crate::limits::caller::Caller;
use crate::repair_wait::RepairWait;
use crate::running::RunningMember;

/// The size of a chunk. Its last value may exceed it.
const CHUNK_BYTES: u64 = 512 << 10;
/// Memory of a stream: the chunk that is sent, its encoded form, and the next chunk.
const STREAM_BYTES: u64 = 4 * CHUNK_BYTES;

/// A range that is read chunk by chunk, at one revision.
#[derive(Debug)]
pub struct RangeStream {
    running: Arc<RunningMember>,
    caller: Caller,
    client: Client,
    range: KeyRange,
    /// The first chunk, if it was complete after a few visits.
    first: Option<RangeChunk>,
    read: Arc<Mutex<ChunkedRange>>,
    /// Reads the next chunk.
    reading: Option<AbortOnDropHandle<Result<RangeChunk, RequestError>>>,
}

impl Client {
    /// Begins to read a range as a stream. The read is linearizable unless `serializable` is set.
    /// Ignores the sort options and the filters of `op`. The caller must hold the reserved memory until the
    /// stream ends.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn range_stream(
        &self,
        op: RangeOp,
        serializable: bool,
    ) -> Result<(RangeStream, Option<ReservedMemory>), RequestError> {
        let running = self.prepare_read(serializable).await?;
        let mut wait = RepairWait::default();
        loop {
            let error = match self.begin_stream(running, &op).await {
                Ok(begun) => return Ok(begun),
                Err(error) => error,
            };
            wait.for_value(&running.shared, error).await?;
        }
    }

    async fn begin_stream(
        &self,
        running: &Arc<RunningMember>,
        op: &RangeOp,
    ) -> Result<(RangeStream, Option<ReservedMemory>), RequestError> {
        let (caller, memory) = (Caller::current(), &running.answers.memory);
        let mut reserved = None;
        loop {
            let (read, first) = {
                let state = running.read_state().await;
                check(&state, &self.login, Need::Read(&op.range))?;
                let mut read = state.store.begin_chunks(op)?;
                let cold = read.begin_step(&state.store, FIRST_STEP_VISITS, CHUNK_BYTES)?;
                if cold.is_empty() {
                    let first = read.finish_step(cold, CHUNK_BYTES)?;
                    (read, first)
                } else {
                    (state.store.begin_chunks(op)?, None)
                }
            };
            let is_small = |chunk: &RangeChunk| {
                chunk.end.is_some() && pairs_bytes(&chunk.kvs) <= UNRESERVED_BYTES_MAX
            };
            if reserved.is_none() && !first.as_ref().is_some_and(is_small) {
                reserved = memory.try_take(caller, STREAM_BYTES);
                if reserved.is_none() {
                    // Wait without the chunk, and then begin again.
                    drop((read, first));
                    reserved = Some(memory.take(caller, STREAM_BYTES).await);
                    continue;
                }
            }
            let stream = RangeStream {
                running: Arc::clone(running),
                caller,
                client: self.for_stream(),
                range: op.range.clone(),
                first,
                read: Arc::new(Mutex::new(read)),
                reading: None,
            };
            return Ok((stream, reserved));
        }
    }
}

impl RangeStream {
    /// Returns the next chunk. Don't call this again after the last one or an error.
    ///
    /// # Errors
    /// See [`RequestError`]. The store refuses to read on if the revision has been compacted since the
    /// previous chunk.
    pub async fn next_chunk(&mut self) -> Result<RangeChunk, RequestError> {
        let chunk = match self.first.take() {
            Some(first) => first,
            None => {
                let reading = self.reading.take().unwrap_or_else(|| self.begin_chunk());
                reading.await.map_err(|_| RequestError::Stopped)??
            }
        };
        self.client.check_stream(Need::Read(&self.range))?;
        if chunk.end.is_none() {
            self.reading = Some(self.begin_chunk());
        }
        Ok(chunk)
    }

    fn begin_chunk(&self) -> AbortOnDropHandle<Result<RangeChunk, RequestError>> {
        let (running, read) = (Arc::clone(&self.running), Arc::clone(&self.read));
        AbortOnDropHandle::new(tokio::spawn(self.caller.scope(async move {
            let mut wait = RepairWait::default();
            loop {
                let error = match read_chunk(&running, Arc::clone(&read)).await {
                    Ok(chunk) => return Ok(chunk),
                    Err(error) => error,
                };
                wait.for_value(&running.shared, error).await?;
            }
        })))
    }

    /// Returns the header for a response that is sent now.
    #[must_use]
    pub fn header(&self) -> Header {
        self.running.header()
    }
}

/// Reads the next chunk. After a failure, `position` is unchanged.
async fn read_chunk(
    running: &Arc<RunningMember>,
    position: Arc<Mutex<ChunkedRange>>,
) -> Result<RangeChunk, RequestError> {
    let chunk = run_blocking(running, move |running, reservation| {
        let mut position = position.lock();
        let mut read = position.clone();
        // The stream's memory covers the chunk.
        let chunk = run_in_steps(reservation, |reservation| {
            let cold = read.begin_step(&running.lock_state().store, STEP_VISITS, CHUNK_BYTES)?;
            reservation.turn.take_if(|_| !cold.is_empty());
            Ok(read.finish_step(cold, CHUNK_BYTES)?)
        })?;
        *position = read;
        Ok(chunk)
    });
    Ok(chunk.await?.0)
}
