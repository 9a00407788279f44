//! No entry is committed before the cluster version that introduces its kind: an older member would end.

use raftery_raft::{LogIndex, Payload};
use raftery_state::ClusterVersion;
use raftery_state::command::{self, Command};

use super::{Invariant, Observation};

#[derive(Debug, Default)]
pub(super) struct EntriesAwaitTheirVersion {
    last: LogIndex,
    version: ClusterVersion,
}

impl Invariant for EntriesAwaitTheirVersion {
    fn name(&self) -> &'static str {
        "entries await their cluster version"
    }

    fn observe(&mut self, observation: &Observation<'_>) -> Result<(), String> {
        let Observation::Applied { entries, .. } = observation else {
            return Ok(());
        };
        for entry in *entries {
            if entry.id.index <= self.last {
                continue;
            }
            self.last = entry.id.index;
            let Payload::Data(data) = &entry.payload else {
                continue;
            };
            match command::decode(data) {
                Ok(Command::SetClusterVersion { version }) => self.version = version,
                Ok(Command::RestartLeases { .. })
                    if self.version < ClusterVersion::RESTARTS_LEASES =>
                {
                    return Err(format!(
                        "{} restarts leases at version {}",
                        entry.id, self.version
                    ));
                }
                Ok(Command::MarkLeadership { .. })
                    if self.version < ClusterVersion::MARKS_LEADERSHIPS =>
                {
                    return Err(format!(
                        "{} is a mark at version {}",
                        entry.id, self.version
                    ));
                }
                _ => {}
            }
        }
        Ok(())
    }
}
