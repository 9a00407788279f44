//! Derives the driver's inputs from a start, a peer's message and the applied state. All hosts share these rules.

use raftery_raft::{Entry, MemberId, Payload, PeerMessage};
use raftery_state::command::{self, Outcome};
use raftery_state::{ClusterState, Leadership, Members, Settings};

use crate::clients::Clients;
use crate::divergence::{Divergence, Stamp};
use crate::input::Input;
use crate::link::{Outgoing, Refusal};

impl<C: Clients> Input<C> {
    /// Returns the inputs that precede the first turn. `leaderships` are those in the applied state, and `divergence`
    /// is the proof that an earlier process has stored.
    pub fn at_start(
        leaderships: Vec<Leadership>,
        divergence: Option<Divergence>,
        is_restart: bool,
    ) -> impl Iterator<Item = Self> {
        let inputs = [
            Some(Self::Leaderships(leaderships)),
            divergence.map(Self::Quarantine),
            is_restart.then_some(Self::Restarted),
        ];
        inputs.into_iter().flatten()
    }

    /// Returns the input for a Raft message.
    #[must_use]
    pub fn of_message(message: PeerMessage, stamp: Option<Stamp>) -> Self {
        match stamp {
            Some(stamp) => Self::Stamped(message, stamp),
            None => Self::Message(message),
        }
    }

    /// Returns the input for a snapshot that has arrived completely. `meta` is its encoded [`ClusterState`].
    #[must_use]
    pub fn of_snapshot(message: PeerMessage, meta: &[u8]) -> Self {
        match ClusterState::decode(meta) {
            Ok(state) => Self::Snapshot(message, state.leaderships),
            // The installation reports this error.
            Err(_) => Self::Message(message),
        }
    }

    /// Returns the input that the outcome of an applied entry causes, if any.
    #[must_use]
    pub fn of_applied(entry: &Entry, outcome: &Outcome) -> Option<Self> {
        let (Outcome::Renewed(ttls), Payload::Data(data)) = (outcome, &entry.payload) else {
            return None;
        };
        let id = command::decode_client_request_id(data).ok()?;
        Some(Self::Renewed(id, ttls.clone()))
    }
}

impl Outgoing {
    /// Returns the input for the receiver of this message. `from` has sent it on the stream with this number.
    #[must_use]
    pub fn into_input<C: Clients>(self, from: MemberId, stream: u64) -> Input<C> {
        match self {
            Self::Raft(message, _, stamp) => Input::of_message(message, stamp),
            Self::Report(report) => Input::Report(from, report),
            Self::Command(data, term) => Input::Forwarded(stream, term, data),
            Self::LateRenewals(data) => Input::LateRenewals(data),
            Self::Refusal(request, refusal) => Input::Refused(from, request, refusal),
            Self::Renewed(request, ttls) => Input::RenewedBy(from, request, ttls),
            Self::Note(note) => Input::Note(from, note),
        }
    }

    /// Returns the input for the sender in case that this message is certainly not sent to `to`.
    #[must_use]
    pub fn input_if_unsent<C: Clients>(&self, to: MemberId) -> Option<Input<C>> {
        let Self::Command(data, _) = self else {
            return None;
        };
        let id = command::decode_client_request_id(data).ok()?;
        Some(Input::Refused(to, id.request, Refusal::NotLeader))
    }
}

/// Finds the changes of the applied state that the driver must learn.
#[derive(Debug, Default)]
pub struct AppliedChanges {
    members: Members,
    settings: Settings,
    /// The Raft index of the ledger batch whose scores were reported last.
    scores_index: u64,
    has_adopted: bool,
}

impl AppliedChanges {
    /// Passes an input to `report` for each change since the last call. Call this after a start, after applying
    /// entries and after installing a snapshot.
    pub fn report<C: Clients>(&mut self, cluster: &ClusterState, mut report: impl FnMut(Input<C>)) {
        if cluster.members != self.members {
            self.members.clone_from(&cluster.members);
            report(Input::MembersChanged(cluster.members.clone()));
        }
        if cluster.settings != self.settings {
            self.settings = cluster.settings;
            report(Input::SettingsChanged(cluster.settings));
        }
        if let Some(index) = cluster.adopted_at().filter(|_| !self.has_adopted) {
            self.has_adopted = true;
            report(Input::StageAdopted(index));
        }
        if cluster.ledger.last_index() != self.scores_index {
            self.scores_index = cluster.ledger.last_index();
            report(Input::ScoresChanged(cluster.ledger.scores().collect()));
        }
    }
}
