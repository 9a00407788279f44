//! The requests of clients: puts, compare-and-puts, deletes, compactions and gets of a few
//! registers, leases that delete registers when they expire, and changes of users.

use std::fmt;

use bytes::Bytes;
use fastrand::Rng;
use raftery_driver::CALLER_CONNECTION_BITS;
use raftery_fs::MemFs;
use raftery_raft::{Instant, MemberId, Payload, ReadId};
use raftery_state::auth::Auth;
use raftery_state::command::{self, ClientRequestId, Command};
use raftery_state::{CommandError, LeaseRenewal};
use raftery_store::{
    Compare, CompareResult, CompareTarget, DeleteRangeOp, KeyRange, PutOp, RangeOp, ReadError,
    Store, TxnOp, TxnRequestOp, WriteOp,
};

use crate::key::Key;
use crate::users::{User, UserChange};

/// Usual size of a value, so that logs fill several segments.
const VALUE_BYTES: usize = 64;
/// Maximum size of the occasional large value, which fills several sectors.
pub(crate) const LARGE_BYTES_MAX: u64 = 3000;
/// The store packs values from this size on.
pub(crate) const PACKED_BYTES_MIN: usize = 2 << 10;
/// The numbers that each write has for its attempts.
const ATTEMPT_NUMBERS: u64 = 10_000;
/// The members' own commands have numbers from here on.
pub(crate) const FIRST_OWN_REQUEST: u64 = 1 << 60;
/// The number of leases that clients renew at the same time.
const HELD_LEASES: usize = 3;
/// Their time to live in seconds.
const TTL_S: u64 = 1;

impl Key {
    /// Returns the register's value in `store`.
    pub(crate) fn read(self, store: &Store<MemFs>) -> Result<Value, ReadError> {
        let found = store.range(&RangeOp::new(KeyRange::Key(self.name())))?;
        let value = found.kvs.first();
        Ok(value.map(|found| WriteId::of(&found.value)))
    }
}

/// The unique ID of a client's write, which is also the value it writes. Never 0.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct WriteId(pub(crate) u64);

/// A register's value: the write that set it.
pub(crate) type Value = Option<WriteId>;

/// What a write does.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Operation {
    Put(Key),
    /// Writes only if the register has this value.
    Swap(Key, Value),
    Delete(Key),
    /// Compacts the history before this revision.
    Compact(i64),
    /// Grants a lease. Its ID is the number of the write.
    Grant {
        ttl_s: u64,
    },
    /// Like `Put`, and attaches the register to a lease.
    Attach(Key, i64),
    Renew(i64),
    Revoke(i64),
    ChangeUsers(UserChange),
}

/// A client's write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Write {
    pub(crate) id: WriteId,
    pub(crate) operation: Operation,
    /// `None` for an anonymous client.
    pub(crate) user: Option<User>,
    /// When the client sent it, in simulated time. Entries don't contain this.
    pub(crate) asked_at: Instant,
    /// The size of the value of a greedy client; 0 for other clients. Entries don't tell this.
    greedy_bytes: usize,
    /// Tells the connections of a greedy client apart. Entries don't tell this.
    pub(crate) connection: u8,
    /// Number of the attempt, starting at 0.
    attempt: u64,
}

/// The number of a request. Each attempt to execute a write has its own.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct RequestId(pub(crate) u64);

impl RequestId {
    /// Returns the request of a client that an entry contains; `None` for other entries.
    pub(crate) fn of(payload: &Payload) -> Option<Self> {
        let Payload::Data(data) = payload else {
            return None;
        };
        let request = command::decode_client_request_id(data).ok()?.request;
        (1..FIRST_OWN_REQUEST)
            .contains(&request)
            .then_some(Self(request))
    }

    pub(crate) fn write(self) -> WriteId {
        WriteId(self.0 / ATTEMPT_NUMBERS)
    }
}

impl Write {
    pub(crate) fn request(self) -> RequestId {
        RequestId(self.id.0 * ATTEMPT_NUMBERS + self.attempt)
    }

    /// Returns the next attempt; `None` after the last one.
    pub(crate) fn again(self, attempts_max: u64) -> Option<Self> {
        let attempt = self.attempt + 1;
        (attempt < attempts_max.min(ATTEMPT_NUMBERS)).then_some(Self { attempt, ..self })
    }

    /// Encodes the write as the command of a client of `origin`. `now` is the simulated time.
    pub(crate) fn encode(self, now: Instant, origin: MemberId) -> Result<Bytes, CommandError> {
        let waiter = ClientRequestId {
            origin,
            request: self.request().0,
        };
        let login = self.user.map(User::login);
        command::encode_as(waiter, login.as_ref(), &self.command(now))
    }

    /// Returns the numbers of the client's user and connection.
    pub(crate) fn caller(self) -> u64 {
        let connection = 1 + u64::from(self.greedy_bytes > 0) + u64::from(self.connection);
        (self.user.map_or(0, User::number) << CALLER_CONNECTION_BITS) | connection
    }

    /// Whether the write asks for the previous value. Only the member whose client waits reads it.
    pub(crate) fn prev_kv(self) -> bool {
        self.id.0.is_multiple_of(4)
    }

    fn command(self, now: Instant) -> Command {
        let prev_kv = self.prev_kv();
        let put = |key: Key| PutOp {
            key: key.name(),
            value: match self.greedy_bytes {
                0 => self.id.value(),
                bytes => vec![b'g'; bytes].into(),
            },
            prev_kv,
            ..PutOp::default()
        };
        let op = match self.operation {
            Operation::Put(key) => WriteOp::Put(put(key)),
            Operation::Attach(key, lease) => WriteOp::Put(PutOp { lease, ..put(key) }),
            Operation::Grant { ttl_s } => {
                let lease = self.id.lease();
                return Command::GrantLease { lease, ttl_s };
            }
            Operation::Renew(lease) => {
                let waited_ms = now.since(self.asked_at).as_millis();
                let waited_ms = u32::try_from(waited_ms).expect("clients give up before");
                let renewals = vec![LeaseRenewal { lease, waited_ms }];
                return Command::RenewLeases { renewals };
            }
            Operation::Revoke(lease) => return Command::RevokeLease { lease },
            Operation::ChangeUsers(change) => return Command::Auth(change.get().clone()),
            Operation::Swap(key, expected) => WriteOp::Txn(TxnOp {
                compare: vec![Compare {
                    range: KeyRange::Key(key.name()),
                    result: CompareResult::Equal,
                    target: expected.map_or(CompareTarget::Version(0), |id| {
                        CompareTarget::Value(id.value())
                    }),
                }],
                success: vec![TxnRequestOp::Put(put(key))],
                failure: Vec::new(),
            }),
            Operation::Delete(key) => WriteOp::DeleteRange(DeleteRangeOp {
                range: KeyRange::Key(key.name()),
                prev_kv,
            }),
            Operation::Compact(revision) => WriteOp::Compact { revision },
        };
        Command::Write {
            op,
            answer_bytes_max: Some(1 << 40),
        }
    }

    /// Returns the write that an entry contains; `None` for other entries.
    pub(crate) fn of(payload: &Payload) -> Option<Self> {
        let Payload::Data(data) = payload else {
            return None;
        };
        let (login, command) = command::decode_with_login(data).ok()?;
        let operation = match command {
            Command::Write { op, .. } => Operation::of(op)?,
            Command::GrantLease { ttl_s, .. } => Operation::Grant { ttl_s },
            Command::RenewLeases { renewals } => Operation::Renew(renewals.first()?.lease),
            Command::RevokeLease { lease } => Operation::Revoke(lease),
            Command::Auth(change) => Operation::ChangeUsers(UserChange::of(&change)?),
            _ => return None,
        };
        let request = RequestId::of(payload)?;
        Some(Self {
            id: request.write(),
            operation,
            user: User::of(&login),
            asked_at: Instant::default(),
            greedy_bytes: 0,
            connection: 0,
            attempt: request.0 % ATTEMPT_NUMBERS,
        })
    }
}

impl Operation {
    /// Returns the operation that the store executes.
    fn of(op: WriteOp) -> Option<Self> {
        Some(match op {
            WriteOp::Put(put) if put.lease != 0 => Operation::Attach(Key::of(&put.key)?, put.lease),
            WriteOp::Put(put) => Operation::Put(Key::of(&put.key)?),
            WriteOp::Txn(txn) => {
                let compare = txn.compare.first()?;
                let expected = match &compare.target {
                    CompareTarget::Value(value) => Some(WriteId::of(value)),
                    _ => None,
                };
                Operation::Swap(Key::of(compare.range.start())?, expected)
            }
            WriteOp::DeleteRange(delete) => Operation::Delete(Key::of(delete.range.start())?),
            WriteOp::Compact { revision } => Operation::Compact(revision),
        })
    }
}

impl WriteId {
    /// The ID of the lease that this write grants.
    pub(crate) fn lease(self) -> i64 {
        i64::try_from(self.0).expect("a small number")
    }

    /// Returns the size of this write's value.
    pub(crate) fn value_bytes(self) -> usize {
        match self.0 % 20 {
            0 => usize::try_from(self.0 % LARGE_BYTES_MAX)
                .expect("small")
                .max(8),
            _ => VALUE_BYTES,
        }
    }

    /// Returns the register's value for this write.
    pub(crate) fn value(self) -> Bytes {
        let mut bytes = self.0.to_le_bytes().to_vec();
        bytes.resize(self.value_bytes(), b'v');
        Bytes::from(bytes)
    }

    /// Returns the write that set this value.
    pub(crate) fn of(value: &[u8]) -> Self {
        let id = value.first_chunk().copied().unwrap_or_default();
        Self(u64::from_le_bytes(id))
    }
}

impl fmt::Display for Write {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let id = self.id.0;
        if let Some(user) = self.user {
            write!(f, "{}: ", user.name)?;
        }
        match self.operation {
            Operation::Put(key) => write!(f, "put {} = {id}", key.0),
            Operation::Swap(key, expected) => {
                let expected = expected.map_or(0, |id| id.0);
                write!(f, "put {} = {id} if {expected}", key.0)
            }
            Operation::Delete(key) => write!(f, "delete {} ({id})", key.0),
            Operation::Compact(revision) => write!(f, "compact before {revision} ({id})"),
            Operation::Grant { .. } => write!(f, "grant lease {id}"),
            Operation::Attach(key, lease) => write!(f, "put {} = {id} with lease {lease}", key.0),
            Operation::Renew(lease) => write!(f, "renew lease {lease} ({id})"),
            Operation::Revoke(lease) => write!(f, "revoke lease {lease} ({id})"),
            Operation::ChangeUsers(change) => write!(f, "{:?} ({id})", change.get()),
        }
    }
}

/// Creates the requests of all clients and counts the answers.
#[derive(Debug)]
pub(crate) struct Clients {
    next: u64,
    /// The values that clients saw last, which compare-and-puts expect.
    seen: [Value; Key::COUNT],
    /// The highest revision that clients know.
    revision: i64,
    /// The leases that clients renew. Others are left to expire.
    leases: [Option<i64>; HELD_LEASES],
    /// How many steps towards turning authentication on were sent.
    granting_steps: usize,
    pub(crate) acknowledged: u64,
    /// Compare-and-puts that wrote their value, and those that found another one.
    pub(crate) swapped: u64,
    pub(crate) not_swapped: u64,
    pub(crate) deleted: u64,
    pub(crate) compactions: u64,
    pub(crate) reads: u64,
    pub(crate) granted: u64,
    pub(crate) renewed: u64,
    /// Renewals of leases that had expired or were revoked.
    pub(crate) renewed_late: u64,
    pub(crate) user_changes: u64,
    /// Writes that were refused for lack of a right.
    pub(crate) denied: u64,
}

impl Clients {
    /// The requests have the numbers after `last`.
    pub(crate) fn new(last: u64) -> Self {
        Self {
            next: last,
            seen: [None; Key::COUNT],
            revision: 0,
            acknowledged: 0,
            swapped: 0,
            not_swapped: 0,
            deleted: 0,
            compactions: 0,
            reads: 0,
            leases: [None; HELD_LEASES],
            granted: 0,
            renewed: 0,
            renewed_late: 0,
            granting_steps: 0,
            user_changes: 0,
            denied: 0,
        }
    }

    /// Returns the next write, which a client sends at the simulated time `now`.
    pub(crate) fn next_write(&mut self, rng: &mut Rng, now: Instant) -> Write {
        let key = Key::random(rng);
        let operation = match rng.u8(0..56) {
            48.. => self.lease_operation(rng, key),
            0..16 => Operation::Swap(key, self.seen[key.place()]),
            16..22 => Operation::Delete(key),
            22 => Operation::Compact((self.revision - rng.i64(0..40)).max(0)),
            _ => Operation::Put(key),
        };
        self.write(now, operation)
    }

    /// Like `next_write`, as some user. `auth` contains the users that the client's member knows.
    pub(crate) fn next_write_of_user(&mut self, rng: &mut Rng, now: Instant, auth: &Auth) -> Write {
        let mut write = self.next_write(rng, now);
        write.user = User::random(rng, auth);
        if !auth.is_enabled() && rng.bool() {
            write.operation = Operation::ChangeUsers(UserChange::granting(self.granting_steps));
            self.granting_steps += 1;
        } else if rng.u8(..6) == 0 {
            write.operation = Operation::ChangeUsers(UserChange::random(rng));
            if rng.u8(..4) > 0 {
                write.user = Some(User::ROOT);
            }
        }
        write
    }

    fn lease_operation(&mut self, rng: &mut Rng, key: Key) -> Operation {
        let held = rng.usize(..HELD_LEASES);
        let Some(lease) = self.leases[held] else {
            return Operation::Grant { ttl_s: TTL_S };
        };
        match rng.u8(0..24) {
            0 => Operation::Revoke(lease),
            1 => {
                // The client leaves without revoking its lease.
                self.leases[held] = None;
                Operation::Attach(key, lease)
            }
            2..10 => Operation::Attach(key, lease),
            _ => Operation::Renew(lease),
        }
    }

    /// Returns a write that no member refuses.
    fn write(&mut self, asked_at: Instant, operation: Operation) -> Write {
        self.next += 1;
        Write {
            id: WriteId(self.next),
            operation,
            user: (self.granting_steps > 0).then_some(User::ROOT),
            asked_at,
            greedy_bytes: 0,
            connection: 0,
            attempt: 0,
        }
    }

    pub(crate) fn grant(&mut self, now: Instant, ttl_s: u64) -> Write {
        self.write(now, Operation::Grant { ttl_s })
    }

    pub(crate) fn attach(&mut self, now: Instant, key: Key, lease: i64) -> Write {
        self.write(now, Operation::Attach(key, lease))
    }

    pub(crate) fn put(&mut self, now: Instant, key: Key) -> Write {
        self.write(now, Operation::Put(key))
    }

    /// Returns a write with a value of this size. Its comparison fails, so that only links and logs carry it.
    pub(crate) fn greedy(&mut self, now: Instant, key: Key, greedy_bytes: usize) -> Write {
        Write {
            greedy_bytes,
            ..self.write(now, Operation::Swap(key, Some(WriteId(u64::MAX))))
        }
    }

    pub(crate) fn next_read(&mut self) -> ReadId {
        self.next += 1;
        ReadId(self.next)
    }

    /// A write was answered from a state at `revision`.
    pub(crate) fn written(&mut self, write: &Write, took_effect: bool, revision: i64) {
        self.acknowledged += 1;
        self.revision = self.revision.max(revision);
        match write.operation {
            Operation::Put(key) => self.seen[key.place()] = Some(write.id),
            Operation::Swap(key, _) if took_effect => {
                self.swapped += 1;
                self.seen[key.place()] = Some(write.id);
            }
            Operation::Swap(..) => self.not_swapped += 1,
            Operation::Delete(key) => {
                self.deleted += 1;
                self.seen[key.place()] = None;
            }
            Operation::Compact(_) => self.compactions += u64::from(took_effect),
            Operation::ChangeUsers(_) => self.user_changes += u64::from(took_effect),
            Operation::Grant { .. } => {
                self.granted += 1;
                if let Some(free) = self.leases.iter_mut().find(|lease| lease.is_none()) {
                    *free = Some(write.id.lease());
                }
            }
            Operation::Attach(key, _) if took_effect => self.seen[key.place()] = Some(write.id),
            Operation::Renew(_) if took_effect => self.renewed += 1,
            // The lease is gone now.
            Operation::Attach(_, lease) | Operation::Renew(lease) | Operation::Revoke(lease) => {
                self.renewed_late += u64::from(matches!(write.operation, Operation::Renew(_)));
                for held in &mut self.leases {
                    *held = held.filter(|held| *held != lease);
                }
            }
        }
    }

    pub(crate) fn read(&mut self, key: Key, value: Value) {
        self.reads += 1;
        self.seen[key.place()] = value;
    }
}
