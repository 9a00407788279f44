//! Describes why this member is quarantined.

use raftery_raft::MemberId;
use raftery_replica::Divergence;

/// Returns the proof as a sentence, or an empty text for a member that isn't quarantined.
pub(crate) fn describe(divergence: Option<Divergence>, me: MemberId) -> String {
    match divergence {
        None => String::new(),
        Some(unknown) if unknown == Divergence::default() => {
            "its history diverged before its last start, and the file with the proof is unreadable"
                .to_owned()
        }
        Some(Divergence {
            leader,
            own,
            theirs,
        }) if leader == me => format!(
            "it has committed entries up to index {} in term {}, but before its volume was restored, it had committed \
             index {} in term {} of another history",
            own.index, own.term, theirs.index, theirs.term
        ),
        Some(Divergence {
            leader,
            own,
            theirs,
        }) => format!(
            "it has committed entries up to index {} in term {}, but the leader (member {leader}) has committed index \
             {} in term {} of another history",
            own.index, own.term, theirs.index, theirs.term
        ),
    }
}
