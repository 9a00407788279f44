//! Commands: the log entries that the state machine executes.
//!
//! An encoded command has this layout:
//!
//! ```text
//! 0   u8      version of this layout: 1, or 2 with a login
//! 1   u64 LE  origin: the member whose client waits for the result
//! 9   u64 LE  request: a number by which the origin finds that client; unique across restarts
//! 17  u8      how the command uses the lease clock: see [`ClockUse`]
//! 18  ...     in layout 2, the [`Login`] of the client; then the command. Both are encoded with postcard
//! ```
//!
//! The header has a fixed size, so that the driver reads it without decoding the command. A member that can't decode a command must exit, since skipping it would make the member
//! diverge. Therefore new variants are only ever added at the end of [`Command`].
//!
//! Protobuf is not used, because it skips unknown fields. It would also need a second set of types, and a conversion
//! for every write.

use bytes::Bytes;
use raftery_behaviour::Scoring;
use raftery_fs::le::u64_at;
use raftery_ledger::LedgerBatch;
use raftery_raft::MemberId;
use raftery_store::{AnswerOptions, RequestError, StoreError, WriteOp, WriteResult};
use serde::{Deserialize, Serialize};

use crate::alarms::{Alarm, AlarmKind};
use crate::auth::{AuthChange, AuthError, Login, Need};
use crate::cluster_version::ClusterVersion;
use crate::error::{CommandError, LeaseError, MembershipError};
use crate::import::{ImportError, ImportStep};
use crate::leases::{LEASE_TTL_MAX_S, LeaseRenewal};
use crate::live_move::MoveStep;
use crate::members::is_peer_url;
use crate::prefix_rules::{QuotaChange, QuotaRuleError};

const LAYOUT_VERSION: u8 = 1;
/// Used only while authentication is on.
const LAYOUT_WITH_LOGIN: u8 = 2;
const HEADER_BYTES: usize = 18;
const CLOCK_USE_AT: usize = 17;

/// The largest encoded command. All members have the same limit. It exceeds the largest request that a
/// member can be configured to accept from clients, which is 10 MiB.
pub const COMMAND_BYTES_MAX: usize = 12 << 20;

/// A command, executed by every member when its entry is applied.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Command {
    /// Writes keys for a client.
    Write {
        /// The client's write.
        op: WriteOp,
        /// Bytes of memory that are reserved for the response. The write fails on every member if its
        /// response needs more. `None` for writes that return at most one key.
        answer_bytes_max: Option<u64>,
    },
    /// Opens the cluster for clients.
    OpenCluster,
    /// Changes the scoring settings of the cluster.
    SetScoring(Scoring),
    /// Binds a blank disk to the member that was added with one of these peer URLs.
    BindDisk {
        /// The incarnation: the number that identifies the blank disk.
        incarnation: u64,
        /// The peer URLs of the blank disk's node. One of them must belong to the added member.
        peer_urls: Vec<String>,
    },
    /// Publishes a member's name and client URLs.
    Publish {
        /// The ID of the member.
        id: u64,
        /// The name of the member.
        name: String,
        /// The client URLs of the member.
        client_urls: Vec<String>,
    },
    /// Changes the peer URLs of a member.
    UpdateMember {
        /// The ID of the member.
        id: u64,
        /// The new peer URLs of the member.
        peer_urls: Vec<String>,
    },
    /// Records the verdicts and measurements of one window.
    Ledger(LedgerBatch),
    /// Records that the ledger's batches up to `index` are in MongoDB.
    LedgerExported {
        /// Raft index of the newest exported batch.
        index: u64,
    },
    /// Raises the cluster version, which enables new kinds of entries, messages and scoring rules.
    SetClusterVersion {
        /// The new version.
        version: ClusterVersion,
    },
    /// Raises or ends an alarm.
    SetAlarm {
        /// The alarm.
        alarm: Alarm,
        /// True to raise the alarm, false to end it.
        is_raised: bool,
    },
    /// Records whether a member has space for more data.
    ReportSpace {
        /// The ID of the member.
        id: u64,
        /// Whether the member has space.
        has_space: bool,
    },
    /// Advances the lease clock; see [`crate::lease_clock`].
    AdvanceLeaseClock {
        /// The present value, in milliseconds.
        to_ms: u64,
    },
    /// Creates a lease.
    GrantLease {
        /// The ID of the lease. Never 0.
        lease: i64,
        /// The time to live, in seconds.
        ttl_s: u64,
    },
    /// Renews leases.
    RenewLeases {
        /// The requests of clients, collected for a moment.
        renewals: Vec<LeaseRenewal>,
    },
    /// Revokes a lease and deletes its keys.
    RevokeLease {
        /// The ID of the lease.
        lease: i64,
    },
    /// Revokes those of these leases that have expired. A lease that was renewed since the leader proposed
    /// this stays.
    ExpireLeases {
        /// The IDs of the leases.
        leases: Vec<i64>,
    },
    /// Advances the lease clock after an outage, and gives each lease its whole time to live again.
    RestartLeases {
        /// The present value of the lease clock, in milliseconds.
        to_ms: u64,
    },
    /// Takes a step of an import.
    Import(ImportStep),
    /// Records that one member has continued alone after a lost quorum.
    EndLineage {
        /// The lineage that the member has left.
        lineage: u64,
        /// The revision rises by this number, and all history is compacted. With 0, neither happens.
        bump: u64,
    },
    /// Changes users or roles.
    Auth(AuthChange),
    /// Identifies the leader of this entry's term; see [`crate::Leadership`].
    MarkLeadership {
        /// A random number of the leader's process.
        id: u64,
    },
    /// Lets a member with a damaged store exit; see [`crate::ExitRequest`]. It has no effect if the state has changed
    /// since the leader's decision.
    GrantExit {
        /// The ID of the member.
        id: u64,
        /// The member that had the permission before.
        previous: Option<u64>,
        /// The index of the configuration whose votes the leader has counted.
        membership_index: u64,
    },
    /// Changes the rules of quotas by prefix. Needs [`ClusterVersion::PREFIX_QUOTAS`].
    ChangeQuotas(QuotaChange),
}

/// How a command uses the lease clock.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClockUse {
    /// Not at all: 0.
    None,
    /// The command sets deadlines, so the clock must be up to date: 1.
    Reads,
    /// The command advances the clock: 2.
    Advances,
}

impl Command {
    /// Returns true if a cluster appends such commands although nobody changes its data.
    pub(crate) fn is_routine(&self) -> bool {
        matches!(
            self,
            Self::Ledger(_)
                | Self::LedgerExported { .. }
                | Self::AdvanceLeaseClock { .. }
                | Self::RenewLeases { .. }
        )
    }

    /// Returns the right that the command's login must have when it is applied; `None` for commands that
    /// members propose for themselves, or for several clients at once.
    #[must_use]
    pub fn need(&self) -> Option<Need<'_>> {
        match self {
            Self::Write { op, .. } => Some(Need::Write(op)),
            Self::GrantLease { .. } => Some(Need::AnyUser),
            Self::RevokeLease { lease } => Some(Need::UseLeases(std::slice::from_ref(lease))),
            Self::Auth(_) | Self::ChangeQuotas(_) => Some(Need::Root),
            Self::OpenCluster
            | Self::SetAlarm { .. }
            | Self::UpdateMember { .. }
            | Self::SetScoring(_)
            | Self::BindDisk { .. }
            | Self::Publish { .. }
            | Self::Ledger(_)
            | Self::LedgerExported { .. }
            | Self::SetClusterVersion { .. }
            | Self::ReportSpace { .. }
            | Self::AdvanceLeaseClock { .. }
            | Self::RenewLeases { .. }
            | Self::ExpireLeases { .. }
            | Self::RestartLeases { .. }
            | Self::Import(_)
            | Self::MarkLeadership { .. }
            | Self::GrantExit { .. }
            | Self::EndLineage { .. } => None,
        }
    }

    /// Returns true for commands that a follower may forward to the leader. Only the leader itself
    /// proposes the others, and it never accepts them from a peer.
    #[must_use]
    pub fn is_forwarded(&self) -> bool {
        match self {
            Self::Write { .. }
            | Self::BindDisk { .. }
            | Self::Publish { .. }
            | Self::UpdateMember { .. }
            | Self::SetAlarm { .. }
            | Self::ReportSpace { .. }
            | Self::GrantLease { .. }
            | Self::RenewLeases { .. }
            | Self::RevokeLease { .. } => true,
            Self::Import(step) => !matches!(step, ImportStep::Await | ImportStep::Adopt(_)),
            Self::Auth(change) => !matches!(change, AuthChange::Declare(_)),
            Self::ChangeQuotas(change) => !matches!(change, QuotaChange::Replace(_)),
            Self::OpenCluster
            | Self::SetScoring(_)
            | Self::Ledger(_)
            | Self::LedgerExported { .. }
            | Self::SetClusterVersion { .. }
            | Self::AdvanceLeaseClock { .. }
            | Self::ExpireLeases { .. }
            | Self::RestartLeases { .. }
            | Self::MarkLeadership { .. }
            | Self::GrantExit { .. }
            | Self::EndLineage { .. } => false,
        }
    }

    /// Returns true for commands that rebind or move a member, or that can stop writes. Followers in a
    /// managed cluster may not forward them.
    #[must_use]
    pub fn is_administrative(&self) -> bool {
        matches!(
            self,
            Self::BindDisk { .. }
                | Self::UpdateMember { .. }
                | Self::ChangeQuotas(_)
                | Self::SetAlarm {
                    is_raised: true,
                    ..
                }
        )
    }

    fn clock_use(&self) -> ClockUse {
        match self {
            Self::GrantLease { .. }
            | Self::RenewLeases { .. }
            | Self::Import(
                ImportStep::Finish { .. }
                | ImportStep::FinishWithUsers { .. }
                | ImportStep::Move {
                    step: MoveStep::Finish { .. },
                    ..
                },
            ) => ClockUse::Reads,
            Self::AdvanceLeaseClock { .. } | Self::RestartLeases { .. } => ClockUse::Advances,
            Self::Write { .. }
            | Self::OpenCluster
            | Self::SetScoring(_)
            | Self::BindDisk { .. }
            | Self::Publish { .. }
            | Self::UpdateMember { .. }
            | Self::Ledger(_)
            | Self::LedgerExported { .. }
            | Self::SetClusterVersion { .. }
            | Self::SetAlarm { .. }
            | Self::ReportSpace { .. }
            | Self::RevokeLease { .. }
            | Self::ExpireLeases { .. }
            | Self::Import(_)
            | Self::Auth(_)
            | Self::ChangeQuotas(_)
            | Self::MarkLeadership { .. }
            | Self::GrantExit { .. }
            | Self::EndLineage { .. } => ClockUse::None,
        }
    }
}

/// The reason why the leader refuses a command that a peer forwarded.
#[derive(Debug, thiserror::Error)]
pub enum ForwardError {
    /// The command can't be decoded, so no member could apply it.
    #[error(transparent)]
    Command(#[from] CommandError),
    /// The command is too large.
    #[error(transparent)]
    TooLarge(#[from] TooLarge),
    /// The write is invalid; the same request of a client would be refused.
    #[error("invalid write: {0}")]
    Write(RequestError),
    /// The membership change is invalid; the same request of a client would be refused.
    #[error(transparent)]
    Membership(#[from] MembershipError),
    /// The lease is invalid; the same request of a client would be refused.
    #[error(transparent)]
    Lease(#[from] LeaseError),
    /// The step of an import is invalid; the same request of a client would be refused.
    #[error(transparent)]
    Import(#[from] ImportError),
    /// The rule of a quota is invalid; the same request of a client would be refused.
    #[error(transparent)]
    Quota(#[from] QuotaRuleError),
    /// The command belongs to a member other than the sender.
    #[error("the command belongs to member {0}, but another member sent it")]
    Origin(MemberId),
    /// Only the leader itself may propose commands of this kind.
    #[error("only the leader may propose this command")]
    LeaderOnly,
    /// The command would change what the operator or the leader decides.
    #[error("a member of a managed cluster may not request this change")]
    Managed,
}

/// The request exceeds the size limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("request has {bytes} bytes; the limit is {bytes_max}")]
pub struct TooLarge {
    /// The encoded size of the request.
    pub bytes: usize,
    /// The largest encoded size that is allowed.
    pub bytes_max: usize,
}

/// Decodes and checks a command that member `from` forwarded. Every member can apply a command that
/// passes this check.
///
/// # Errors
/// See [`ForwardError`].
pub fn check_forwarded(from: MemberId, data: &[u8]) -> Result<Command, ForwardError> {
    // Check the size first: decoding takes several times as much memory.
    check_size(data.len())?;
    let ClientRequestId { origin, .. } = decode_client_request_id(data)?;
    if origin != from {
        return Err(ForwardError::Origin(origin));
    }
    let command = decode(data)?;
    match &command {
        Command::Write {
            answer_bytes_max: AnswerOptions::BEFORE_LIMITS,
            ..
        } => return Err(ForwardError::LeaderOnly),
        Command::Write { op, .. } => {
            // The member that got the client's request has checked it against its own limit of
            // operations. Here the size of the command limits them.
            op.validate(usize::MAX).map_err(ForwardError::Write)?;
        }
        Command::UpdateMember { peer_urls, .. } => {
            if let Some(url) = peer_urls.iter().find(|url| !is_peer_url(url)) {
                return Err(MembershipError::InvalidUrl(url.clone()).into());
            }
        }
        Command::Publish { id, .. } | Command::ReportSpace { id, .. } if *id != from.0 => {
            return Err(ForwardError::Origin(MemberId(*id)));
        }
        Command::GrantLease { lease, ttl_s } => check_grant(*lease, *ttl_s)?,
        Command::Import(ImportStep::Await | ImportStep::Adopt(_))
        | Command::EndLineage { .. }
        | Command::ChangeQuotas(QuotaChange::Replace(_))
        | Command::Auth(AuthChange::Declare(_)) => {
            return Err(ForwardError::LeaderOnly);
        }
        Command::Import(step) => step.validate()?,
        Command::ChangeQuotas(change) => change.validate()?,
        Command::BindDisk { .. }
        | Command::Publish { .. }
        | Command::SetAlarm { .. }
        | Command::ReportSpace { .. }
        | Command::RenewLeases { .. }
        | Command::Auth(_)
        | Command::RevokeLease { .. } => {}
        Command::OpenCluster
        | Command::SetScoring(_)
        | Command::Ledger(_)
        | Command::LedgerExported { .. }
        | Command::SetClusterVersion { .. }
        | Command::MarkLeadership { .. }
        | Command::GrantExit { .. }
        | Command::AdvanceLeaseClock { .. }
        | Command::ExpireLeases { .. }
        | Command::RestartLeases { .. } => return Err(ForwardError::LeaderOnly),
    }
    Ok(command)
}

/// Checks the ID and the time to live of a new lease.
///
/// # Errors
/// If the ID is 0, which stands for no lease, or the time to live is out of range.
pub fn check_grant(lease: i64, ttl_s: u64) -> Result<(), LeaseError> {
    if lease == 0 {
        return Err(LeaseError::NotFound(lease));
    }
    if ttl_s == 0 || ttl_s > LEASE_TTL_MAX_S {
        return Err(LeaseError::TtlOutOfRange(ttl_s));
    }
    Ok(())
}

/// Checks the size of an encoded command.
///
/// # Errors
/// If the command is too large.
pub fn check_size(bytes: usize) -> Result<(), TooLarge> {
    if bytes > COMMAND_BYTES_MAX {
        return Err(TooLarge {
            bytes,
            bytes_max: COMMAND_BYTES_MAX,
        });
    }
    Ok(())
}

/// The result of applying a command or a membership change; the same on every member.
#[derive(Debug)]
pub enum Outcome {
    /// The result of [`Command::Write`].
    Write(Result<WriteResult, StoreError>),
    /// The result of [`Command::BindDisk`]: the member ID that is bound to the disk.
    Bound(Result<MemberId, MembershipError>),
    /// The result of [`Command::UpdateMember`].
    Updated(Result<(), MembershipError>),
    /// An alarm because of which a write wasn't executed.
    Refused(AlarmKind),
    /// The command wasn't executed, because its login lacks a right.
    Denied(AuthError),
    /// The result of [`Command::Auth`].
    Auth(Result<(), AuthError>),
    /// The result of [`Command::ChangeQuotas`].
    Quotas(Result<(), QuotaRuleError>),
    /// The result of [`Command::SetAlarm`]: whether the alarm is active after it was raised, or was active
    /// before it ended.
    Alarm(bool),
    /// The result of [`Command::GrantLease`] in the table of leases: the ID of the lease. A client gets
    /// [`Outcome::LeaseChanged`].
    Granted(Result<i64, LeaseError>),
    /// The result of [`Command::RenewLeases`]: the times to live in seconds; 0 for leases that don't exist.
    Renewed(Vec<u64>),
    /// The result of [`Command::RevokeLease`] in the table of leases. A client gets
    /// [`Outcome::LeaseChanged`].
    Revoked(Result<(), LeaseError>),
    /// The result of [`Command::GrantLease`] or [`Command::RevokeLease`]: the store's revision right after it.
    LeaseChanged(Result<i64, LeaseError>),
    /// The result of [`Command::Import`]. Clients' writes get an error while a cluster imports.
    Import(Result<(), ImportError>),
    /// A membership change was applied.
    Membership,
    /// A command that can't fail was applied.
    Done,
}

/// Identifies the client that waits for an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientRequestId {
    /// The member whose client waits.
    pub origin: MemberId,
    /// The number by which that member finds the client.
    pub request: u64,
}

/// Stands for the waiting client in commands that the leader itself proposes: no client waits for them.
pub const NO_CLIENT: ClientRequestId = ClientRequestId {
    origin: MemberId(0),
    request: 0,
};

/// Encodes a command as the payload of a log entry.
///
/// # Errors
/// If a value can't be encoded, which can't happen for a `Command`.
pub fn encode(waiter: ClientRequestId, command: &Command) -> Result<Bytes, CommandError> {
    encode_as(waiter, None, command)
}

/// Like [`encode`], with the login whose rights are checked when the command is applied. Without one, the
/// command counts as anonymous.
///
/// # Errors
/// As [`encode`].
pub fn encode_as(
    waiter: ClientRequestId,
    login: Option<&Login>,
    command: &Command,
) -> Result<Bytes, CommandError> {
    let mut header = Vec::with_capacity(256);
    header.push(login.map_or(LAYOUT_VERSION, |_| LAYOUT_WITH_LOGIN));
    header.extend_from_slice(&waiter.origin.0.to_le_bytes());
    header.extend_from_slice(&waiter.request.to_le_bytes());
    header.push(command.clock_use() as u8);
    if let Some(login) = login {
        postcard::to_extend(login, &mut header)?;
    }
    postcard::to_extend(command, &mut header)?;
    Ok(header.into())
}

/// Reads which client waits for an encoded command, without decoding the command.
///
/// # Errors
/// If this build doesn't know the layout.
pub fn decode_client_request_id(data: &[u8]) -> Result<ClientRequestId, CommandError> {
    let layout = || CommandError::Layout(data.first().copied());
    if !matches!(data.first(), Some(&(LAYOUT_VERSION | LAYOUT_WITH_LOGIN))) {
        return Err(layout());
    }
    let header = data.get(..CLOCK_USE_AT).ok_or_else(layout)?;
    Ok(ClientRequestId {
        origin: MemberId(u64_at(header, 1)),
        request: u64_at(header, 9),
    })
}

/// Returns the login of an encoded command if it has one, without decoding the command.
#[must_use]
pub fn decode_login(data: &[u8]) -> Option<Login> {
    let rest = data.get(HEADER_BYTES..)?;
    (data[0] == LAYOUT_WITH_LOGIN).then(|| postcard::from_bytes(rest).ok())?
}

/// Returns how an encoded command uses the lease clock, without decoding the command.
#[must_use]
pub fn clock_use(data: &[u8]) -> ClockUse {
    match data.get(CLOCK_USE_AT) {
        Some(1) => ClockUse::Reads,
        Some(2) => ClockUse::Advances,
        // `decode` refuses other values.
        _ => ClockUse::None,
    }
}

/// Returns true if an encoded command can make the store larger, and for commands that can't be decoded.
#[must_use]
pub fn adds_data(data: &[u8]) -> bool {
    match decode(data) {
        Ok(Command::Write { op, .. }) => op.adds(),
        Ok(Command::Import(ImportStep::Move { step, .. })) => match step {
            MoveStep::Writes { writes, .. } => !writes.is_empty(),
            MoveStep::Leases { .. } => true,
            MoveStep::Begin
            | MoveStep::Hold
            | MoveStep::SourceUrls { .. }
            | MoveStep::Seal { .. }
            | MoveStep::Finish { .. }
            | MoveStep::Cancel => false,
        },
        Ok(Command::Import(step)) => {
            matches!(step, ImportStep::Writes { .. } | ImportStep::Leases { .. })
        }
        Ok(Command::Ledger(_) | Command::GrantLease { .. }) | Err(_) => true,
        Ok(
            Command::OpenCluster
            | Command::SetScoring(_)
            | Command::BindDisk { .. }
            | Command::Publish { .. }
            | Command::UpdateMember { .. }
            | Command::LedgerExported { .. }
            | Command::SetClusterVersion { .. }
            | Command::SetAlarm { .. }
            | Command::ReportSpace { .. }
            | Command::AdvanceLeaseClock { .. }
            | Command::RenewLeases { .. }
            | Command::RevokeLease { .. }
            | Command::ExpireLeases { .. }
            | Command::RestartLeases { .. }
            | Command::Auth(_)
            | Command::ChangeQuotas(_)
            | Command::MarkLeadership { .. }
            | Command::GrantExit { .. }
            | Command::EndLineage { .. },
        ) => false,
    }
}

/// Decodes a command.
///
/// # Errors
/// If this build doesn't know the layout or the command.
pub fn decode(data: &[u8]) -> Result<Command, CommandError> {
    decode_with_login(data).map(|(_, command)| command)
}

/// Decodes a command and its login.
///
/// # Errors
/// As [`decode`].
pub fn decode_with_login(data: &[u8]) -> Result<(Login, Command), CommandError> {
    decode_client_request_id(data)?;
    let (header, rest) = data
        .split_at_checked(HEADER_BYTES)
        .ok_or(CommandError::Layout(Some(LAYOUT_VERSION)))?;
    let (login, command) = match header[0] {
        LAYOUT_WITH_LOGIN => postcard::take_from_bytes(rest)?,
        _ => (Login::Anonymous, rest),
    };
    let command: Command = postcard::from_bytes(command)?;
    let clock_use = header[CLOCK_USE_AT];
    if clock_use != command.clock_use() as u8 {
        return Err(CommandError::Layout(Some(clock_use)));
    }
    Ok((login, command))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_comes_back_as_it_went_in() {
        let waiter_in = ClientRequestId {
            origin: MemberId(7),
            request: 9,
        };
        let command = Command::SetScoring(Scoring::default());
        let data = encode(waiter_in, &command).unwrap();
        assert_eq!(decode_client_request_id(&data).unwrap(), waiter_in);
        assert_eq!(decode(&data).unwrap(), command);
    }

    #[test]
    fn an_unknown_layout_or_kind_is_an_error() {
        assert!(matches!(
            decode(&[9; 40]),
            Err(CommandError::Layout(Some(9)))
        ));
        let mut data = vec![LAYOUT_VERSION];
        data.extend_from_slice(&[0; 17]);
        data.push(200);
        assert!(matches!(decode(&data), Err(CommandError::Command(_))));
    }

    #[test]
    fn the_header_tells_which_commands_need_the_lease_clock() {
        let grant = Command::GrantLease { lease: 7, ttl_s: 9 };
        let advance = Command::AdvanceLeaseClock { to_ms: 5 };
        for (command, expected) in [
            (Command::OpenCluster, ClockUse::None),
            (grant, ClockUse::Reads),
            (advance, ClockUse::Advances),
        ] {
            let mut data = encode(NO_CLIENT, &command).unwrap().to_vec();
            assert_eq!(clock_use(&data), expected);
            data[CLOCK_USE_AT] ^= 3;
            assert!(matches!(decode(&data), Err(CommandError::Layout(_))));
        }
    }
}
