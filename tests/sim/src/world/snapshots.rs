//! Sends, receives and installs snapshots. Their chunks get lost, corrupted and duplicated.

use std::time::Duration;

use fastrand::Rng;
use raftery_fs::MemFs;
use raftery_raft::{Instant, LogId, MemberId, SnapshotMeta, Term};
use raftery_store::{Snapshot, SnapshotChunk, SnapshotError, StoreIoError};

use super::{BrokenProperty, World};
use crate::disk::DiskError;
use crate::faults::{happens, micros};
use crate::invariants::Observation;
use crate::member::{Input, Member, Patient, Running};
use crate::queue::Event;
use crate::streams::{Received, Receiving, Sending};

/// Small chunks, so that transfers take long and are often interrupted.
const CHUNK_BYTES: usize = 6 << 10;
/// Number of failed chunks after which the sender gives up.
const FAILURES_MAX: u32 = 12;

/// A transfer that was idle for this long may be replaced by another one.
const PATIENCE: Duration = Duration::from_millis(200);

/// The result of sending a chunk.
enum Chunk {
    Taken,
    /// The receiver has the complete snapshot, verified and durable.
    Last,
    Failed,
    /// An error of the receiver's disk.
    Died(DiskError),
}

impl World<'_> {
    /// Starts to send a snapshot.
    pub(super) fn send_snapshot(
        &mut self,
        id: MemberId,
        to: MemberId,
        term: Term,
    ) -> Result<(), BrokenProperty> {
        let member = self.members.get_mut(&id).expect("installed");
        let process = member.process;
        let running = member.running.as_mut().expect("it runs");
        let sending = match Sending::new(&mut running.node.state, term) {
            Ok(sending) => sending,
            Err(error) if error.is_out_of_space() => {
                let event = Event::Streamed {
                    member: id,
                    process,
                    to,
                    last: None,
                };
                self.schedule_in(PATIENCE, event);
                return Ok(());
            }
            Err(error) => return self.disk_failed(id, error),
        };
        let (last, size) = (sending.meta.last, sending.snapshot.size());
        running.sending.insert(to, sending);
        self.print(format_args!(
            "{id} sends {to} a snapshot at {last}, {size} bytes"
        ));
        let takes = micros(&mut self.rng, 300, 5_000);
        self.schedule_in(
            takes,
            Event::Stream {
                member: id,
                process,
                to,
            },
        );
        Ok(())
    }

    /// Sends the next chunk of a snapshot.
    pub(super) fn stream(&mut self, id: MemberId, to: MemberId) -> Result<(), BrokenProperty> {
        let process = self.members[&id].process;
        let Some(sending) = self.sending(id, to) else {
            return Ok(());
        };
        let (failures, last) = (sending.failures, sending.meta.last);
        match self.chunk(id, to)? {
            Chunk::Taken => {
                let takes = if happens(&mut self.rng, self.fault_rates.slow_chunks) {
                    self.faults().slow_chunks += 1;
                    micros(&mut self.rng, 50_000, 400_000)
                } else {
                    micros(&mut self.rng, 300, 3_000)
                };
                self.schedule_in(
                    takes,
                    Event::Stream {
                        member: id,
                        process,
                        to,
                    },
                );
                Ok(())
            }
            Chunk::Last => {
                self.report.snapshots += 1;
                self.print(format_args!("{to} received the snapshot of {id} at {last}"));
                // The message about the end of the transfer may get lost as well.
                let told = (self.rng.u8(0..8) > 0).then_some(last);
                let takes = micros(&mut self.rng, 300, 50_000);
                let event = Event::Streamed {
                    member: id,
                    process,
                    to,
                    last: told,
                };
                self.schedule_in(takes, event);
                self.offer(id, to)
            }
            Chunk::Died(error) if error.is_out_of_space() => {
                self.running(to).receiving = None;
                self.faults().unplaced_snapshots += 1;
                self.turn(to, Input::FreeSpace)?;
                self.streamed(id, to, None)
            }
            Chunk::Died(error) => {
                let pause = micros(&mut self.rng, 5_000, 50_000);
                self.schedule_in(
                    pause,
                    Event::Stream {
                        member: id,
                        process,
                        to,
                    },
                );
                self.disk_failed(to, error)
            }
            Chunk::Failed if failures < FAILURES_MAX => {
                let sending = self.sending(id, to).expect("it was started");
                sending.failures += 1;
                let pause = micros(&mut self.rng, 5_000, 60_000);
                self.schedule_in(
                    pause,
                    Event::Stream {
                        member: id,
                        process,
                        to,
                    },
                );
                Ok(())
            }
            Chunk::Failed => {
                self.faults().given_up += 1;
                self.streamed(id, to, None)
            }
        }
    }

    fn sending(&mut self, id: MemberId, to: MemberId) -> Option<&mut Sending> {
        let running = self.members.get_mut(&id)?.running.as_mut()?;
        running.sending.get_mut(&to)
    }

    fn chunk(&mut self, id: MemberId, to: MemberId) -> Result<Chunk, BrokenProperty> {
        if self.network.is_cut(id, to) || self.network.is_cut(to, id) {
            return Ok(Chunk::Failed);
        }
        let is_lost = happens(&mut self.rng, self.fault_rates.bad_chunks);
        let is_bad = happens(&mut self.rng, self.fault_rates.bad_chunks);
        let is_doubled = happens(&mut self.rng, self.fault_rates.bad_chunks);
        // Remove the receiver from the map to access both members.
        let Some(mut receiver) = self.members.remove(&to) else {
            return Ok(Chunk::Failed);
        };
        let result = self.chunk_to(id, &mut receiver, is_lost, is_bad, is_doubled);
        self.members.insert(to, receiver);
        result
    }

    fn chunk_to(
        &mut self,
        id: MemberId,
        receiver: &mut Member,
        is_lost: bool,
        is_bad: bool,
        is_doubled: bool,
    ) -> Result<Chunk, BrokenProperty> {
        let has_little_memory = self.options.has_little_memory();
        let Some(running) = receiver.running.as_mut().filter(|r| !r.is_suspended()) else {
            return Ok(Chunk::Failed);
        };
        if running.node.received.is_some() {
            // Another snapshot is being installed. A new transfer would remove its files.
            return Ok(Chunk::Failed);
        }
        let sender = self.members.get_mut(&id).and_then(|m| m.running.as_mut());
        let sender = sender.expect("it runs");
        let sending = sender
            .sending
            .get_mut(&receiver.disk.id)
            .expect("it was started");
        let snapshot = &sending.snapshot;
        let of_this = |receiving: &Receiving| receiving.id == snapshot.id();
        let is_other =
            |other: &Receiving| other.id != snapshot.id() && self.now.since(other.heard) < PATIENCE;
        if running.receiving.as_ref().is_some_and(is_other) {
            return Ok(Chunk::Failed);
        }
        if !running.receiving.as_ref().is_some_and(of_this)
            && let Err(error) = start_receiving(running, snapshot, self.now)
        {
            return Ok(Chunk::Died(error.into()));
        }
        let receiving = running.receiving.as_mut().expect("it was started");
        receiving.heard = self.now;
        let at = receiving.receiver.received();
        let chunk = snapshot.read_chunk(at, CHUNK_BYTES);
        let chunk = chunk.map_err(|error| ("snapshots can be read", error.to_string()))?;
        let faults = &mut self.report.faults;
        if is_lost {
            faults.lost_chunks += 1;
            return Ok(Chunk::Failed);
        }
        faults.resumed += u64::from(sending.failures > 0 && at > 0);
        let unexpected = |error: SnapshotError| ("valid chunks are accepted", error.to_string());
        if is_bad && !chunk.bytes.is_empty() {
            faults.bad_chunks += 1;
            let chunk = corrupted(&mut self.rng, chunk);
            return match receiving.receiver.write(&chunk) {
                Err(SnapshotError::Checksum { .. }) => Ok(Chunk::Failed),
                Err(error) => Err(unexpected(error)),
                Ok(()) => Err(("corrupted chunks are rejected", format!("{id}: at {at}"))),
            };
        }
        match receiving.receiver.write(&chunk) {
            Ok(()) => {}
            Err(SnapshotError::Io(error)) => return Ok(Chunk::Died(error.into())),
            Err(error) => return Err(unexpected(error)),
        }
        if is_doubled && !chunk.bytes.is_empty() {
            faults.doubled_chunks += 1;
            match receiving.receiver.write(&chunk) {
                Err(SnapshotError::Offset { .. }) => {}
                again => {
                    return Err(("duplicated chunks are rejected", format!("{id}: {again:?}")));
                }
            }
        }
        if receiving.receiver.received() < snapshot.size() {
            return Ok(Chunk::Taken);
        }
        let whole = running.receiving.take().expect("it was started");
        let finished = if has_little_memory {
            whole.receiver.finish_without_index()
        } else {
            whole.receiver.finish()
        };
        match finished {
            Ok(snapshot) => {
                let last = sending.meta.last;
                running.node.received = Some(Received { last, snapshot });
                Ok(Chunk::Last)
            }
            Err(SnapshotError::Io(error)) => Ok(Chunk::Died(error.into())),
            Err(error) => Err(unexpected(error)),
        }
    }

    /// Passes a message about the complete snapshot to the receiver's Raft, as if its sender had
    /// sent it.
    fn offer(&mut self, id: MemberId, to: MemberId) -> Result<(), BrokenProperty> {
        let running = |id: MemberId| self.members[&id].running.as_ref().expect("it runs");
        let received = running(to).node.received.as_ref().expect("it is complete");
        let input: Input = running(id).sending[&to].offer(id, to, received);
        self.deliver(to, self.members[&to].process, input)?;
        // If Raft hasn't requested the installation by now, it doesn't need the snapshot.
        let member = self.members.get_mut(&to).expect("installed");
        if let Some(running) = &mut member.running
            && !running.is_install_requested
        {
            running.node.received = None;
        }
        Ok(())
    }

    /// The sender learns that the transfer has ended.
    pub(super) fn streamed(
        &mut self,
        id: MemberId,
        to: MemberId,
        last: Option<LogId>,
    ) -> Result<(), BrokenProperty> {
        let member = self.members.get_mut(&id).expect("it runs");
        let running = member.running.as_mut().expect("it runs");
        running.sending.remove(&to);
        self.turn(id, Input::SnapshotSent(to, last)).map(drop)
    }

    /// Raft requests the installation of the received snapshot. The member may be busy.
    pub(super) fn install_snapshot(
        &mut self,
        id: MemberId,
        meta: &SnapshotMeta,
    ) -> Result<(), BrokenProperty> {
        let member = self.members.get_mut(&id).expect("it runs");
        let process = member.process;
        let running = member.running.as_mut().expect("it runs");
        let received = running.node.received.as_ref().map(|received| received.last);
        if received != Some(meta.last) {
            let what = format!(
                "{id} should install {}, but received {received:?}",
                meta.last
            );
            return Err(("only received snapshots are installed", what));
        }
        running.is_install_requested = true;
        let slowly = self.rng.bool();
        self.faults().slow_installs += u64::from(slowly);
        let takes = micros(&mut self.rng, 1, if slowly { 200_000 } else { 100 });
        self.schedule_in(
            takes,
            Event::Install {
                member: id,
                process,
            },
        );
        Ok(())
    }

    /// The received snapshot replaces the member's state.
    pub(super) fn install_received(&mut self, id: MemberId) -> Result<(), BrokenProperty> {
        let now = self.local_time(id);
        let member = self.members.get_mut(&id).expect("installed");
        let running = member.running.as_mut().expect("it runs");
        running.is_install_requested = false;
        let replaced = std::mem::take(&mut running.node.to_apply);
        let (last, retired) = match running.node.install() {
            Ok(installed) => installed,
            Err(error) => return self.disk_failed(id, error),
        };
        let lease_clock_ms = running.node.state.cluster.leases.clock_ms();
        running.node.report_changes(&mut self.report.inputs, now);
        member.disk.expected.applied = last;
        if let Err(error) = retired.remove() {
            return self.disk_failed(id, error);
        }
        self.report.installed += 1;
        self.print(format_args!("{id} installs the snapshot at {last}"));
        self.invariants
            .observe(&Observation::Installed { member: id, last })?;
        self.check_state(id)?;
        // As in the server, background work stops waiting for an entry that the snapshot has replaced.
        for Patient(writer) in replaced.into_iter().filter_map(|it| it.client) {
            self.on_background_done(id, &writer, false);
        }
        self.turn(id, Input::Installed(last, lease_clock_ms))
            .map(drop)
    }
}

fn start_receiving(
    running: &mut Running,
    snapshot: &Snapshot<MemFs>,
    now: Instant,
) -> Result<(), StoreIoError> {
    running.receiving = None;
    running.release_stage()?;
    let store = &running.node.state.store;
    let receiver = store.receive_snapshot(snapshot.size(), 0)?;
    running.receiving = Some(Receiving {
        id: snapshot.id(),
        heard: now,
        receiver,
    });
    Ok(())
}

/// Flips a random bit of a chunk.
fn corrupted(rng: &mut Rng, mut chunk: SnapshotChunk) -> SnapshotChunk {
    let mut bytes = chunk.bytes.to_vec();
    let place = rng.usize(0..bytes.len());
    bytes[place] ^= 1 << rng.u8(0..8);
    chunk.bytes = bytes.into();
    chunk
}
