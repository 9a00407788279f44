//! Diagnoses a cluster that waits for newer data, or has lost acknowledged writes, because volumes were restored.

use raftery_behaviour::MemberId;
use raftery_config::Remedy;
use raftery_proto::insight::{MemberResponse, MissingWrites};

use super::{Sightings, name, own_name};
use crate::finding::{Finding, Level};

const RUNBOOK: &str = "RafteryWritesMissing";

impl Sightings {
    /// Returns the reason why no leader is elected although a quorum runs, if that is a restored volume.
    pub(super) fn withheld_votes(&self) -> Option<Finding> {
        if self.confirmed().is_some() {
            return None;
        }
        self.awaited_writes().or_else(|| self.waiting_copies())
    }

    /// Returns the members that `raftery accept-loss` concerns, with their addresses.
    pub fn members_with_a_loss_to_accept(&self) -> Vec<(String, String)> {
        let mut views = self.members_that_respond();
        views.retain(|it| {
            self.awaits_absent_member(it) || it.missing_writes.is_some_and(|it| it.is_overwritten)
        });
        let located = |it: &MemberResponse| Some((own_name(it), self.address(it.id)?.clone()));
        Vec::from_iter(views.into_iter().filter_map(located))
    }

    /// Returns the proof that the voters lack an entry, and the member that has the proof.
    pub(super) fn awaited_entry(&self) -> Option<(&MemberResponse, MissingWrites)> {
        self.proof(|it| !it.is_overwritten)
    }

    pub(super) fn overwritten_writes(&self) -> Option<Finding> {
        let (witness, missing) = self.proof(|it| it.is_overwritten)?;
        let text = format!(
            "{}, but the cluster has continued without it, because volumes were restored. Keep the data of that member: \
             if it still has these writes, it is quarantined when it returns. Restart the clients, because revisions \
             were issued twice. To end this report, run {}.",
            self.describe_proof(witness, missing),
            self.accept_loss_command()
        );
        Some(Finding::new(Level::Bad, "Acknowledged writes were lost", text).with_runbook(RUNBOOK))
    }

    fn awaited_writes(&self) -> Option<Finding> {
        let (witness, missing) = self.awaited_entry()?;
        let absent = witness
            .members
            .iter()
            .filter(|it| self.view(it.id).is_none());
        let absent = Vec::from_iter(absent.map(name));
        let (start, condition) = match absent.is_empty() {
            true => (String::new(), "no member can return with its newer data"),
            false => (
                format!(" {}", Remedy::to("bring them back").start(&absent)),
                "they are permanently lost",
            ),
        };
        let recovery = (!self.supervision.has_operator).then(|| self.last_resort(condition));
        let text = format!(
            "{}, but no voter that responds has it, because volumes were restored. No leader is elected without these \
             writes. Delete no data directory.{start}{}",
            self.describe_proof(witness, missing),
            recovery.unwrap_or_default()
        );
        Some(
            Finding::new(Level::Bad, "Acknowledged writes are missing", text).with_runbook(RUNBOOK),
        )
    }

    fn waiting_copies(&self) -> Option<Finding> {
        let mut copies = self.members_that_respond();
        copies.retain(|it| it.is_waiting_copy);
        let awaited = copies.first()?.awaited_members.iter();
        let mut awaited = Vec::from_iter(awaited.map(|id| self.name_of(*id)));
        if awaited.is_empty() {
            awaited.push("the other members".to_owned());
        }
        let remedy = match copies.iter().any(|it| self.awaits_absent_member(it)) {
            true => format!(
                "Start them, or repair the network. Only if their data is permanently lost, run {}, which gives up the \
                 writes that only they have. Restoring a backup may lose less. Nothing is lost if the volume was moved \
                 while its member was stopped.",
                self.accept_loss_command()
            ),
            false => "They are running, so repair the network or the peer URLs.".to_owned(),
        };
        let text = format!(
            "The volume of {} is a copy, which may lack writes that were acknowledged later. A copy does not vote until \
             {} can be reached. {remedy}",
            Vec::from_iter(copies.iter().map(|it| own_name(it))).join(" and "),
            awaited.join(" and "),
        );
        let finding = Finding::new(Level::Bad, "A copied volume waits for newer data", text);
        Some(finding.with_runbook("RafteryNoLeader"))
    }

    /// Returns true if this is a copy that waits for a member which doesn't respond to clients either.
    fn awaits_absent_member(&self, view: &MemberResponse) -> bool {
        let awaited = &view.awaited_members;
        let all_run = !awaited.is_empty() && awaited.iter().all(|id| self.view(*id).is_some());
        view.is_waiting_copy && !all_run
    }

    fn proof(&self, has: fn(&MissingWrites) -> bool) -> Option<(&MemberResponse, MissingWrites)> {
        let mut views = self.members_that_respond().into_iter();
        views.find_map(|view| Some((view, view.missing_writes.filter(has)?)))
    }

    fn describe_proof(&self, witness: &MemberResponse, missing: MissingWrites) -> String {
        let holder = match missing.holder == witness.id {
            true => "it".to_owned(),
            false => self.name_of(missing.holder),
        };
        format!(
            "{} can prove that {holder} had stored the committed log entry {}",
            own_name(witness),
            missing.index
        )
    }

    fn accept_loss_command(&self) -> String {
        let views = self.members_that_respond().into_iter();
        let addresses = Vec::from_iter(views.filter_map(|it| self.address(it.id).cloned()));
        self.invocation.accept_loss_command(&addresses.join(","))
    }

    fn name_of(&self, id: u64) -> String {
        let peer = (self.views().flat_map(|it| &it.members)).find(|it| it.id == id);
        peer.map_or_else(|| format!("member {}", MemberId(id)), name)
    }
}
