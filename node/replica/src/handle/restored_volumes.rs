//! Records and explains what the driver has found out about restored volumes.

use std::time::Duration;

use raftery_config::shell_quote;
use raftery_driver::{MissingWrites, VolumeStatus};
use raftery_raft::MemberId;
use tracing::{error, warn};

use super::Handle;
use crate::data::volume_record::birth_time;
use crate::error::RequestError;
use crate::requests::DriverInput;
use crate::tasks::driver::Input;
use crate::transport::codec::encode_stamp;

/// How often a member looks for the return of those whose writes were given up.
const RETURN_PERIOD: Duration = Duration::from_secs(2);

impl Handle {
    /// Stores and logs the driver's findings, until the member stops.
    pub async fn follow_volume_status(self) {
        let Ok(running) = self.running() else {
            return;
        };
        let data_dir = self.config().data_dir.clone();
        let Ok(born) = tokio::task::spawn_blocking(move || birth_time(&data_dir)).await else {
            return;
        };
        let mut changes = running.shared.volume_status.subscribe();
        let mut logged = None;
        loop {
            let status = changes.borrow_and_update().clone();
            running.volume_record.send_if_modified(|record| {
                let before = record.clone();
                if status.is_current || record.born_unix_ns == 0 {
                    record.born_unix_ns = born;
                }
                let evidence = status.evidence.iter();
                record.evidence = (evidence.map(|(id, it)| (id.0, encode_stamp(*it)))).collect();
                let membership = self.status().map(|it| it.membership);
                record.given_up.retain(|&id| {
                    let is_removed = membership
                        .iter()
                        .any(|it| it.removed.contains(&MemberId(id)));
                    !is_removed && self.view().round_trip(MemberId(id)).is_none()
                });
                *record != before
            });
            let finding = self.describe_volume_status(&status);
            match finding.as_ref().filter(|_| finding != logged) {
                Some(text) if status.missing.is_some() => error!("{text}"),
                Some(text) => warn!("{text}"),
                None => {}
            }
            logged = finding;
            let is_waiting = !self.given_up_members().is_empty();
            tokio::select! {
                changed = changes.changed() => if changed.is_err() { return },
                () = tokio::time::sleep(RETURN_PERIOD), if is_waiting => {}
            }
        }
    }

    /// Returns the driver's present findings.
    #[must_use]
    pub fn volume_status(&self) -> VolumeStatus {
        let running = self.running_cell().get();
        running.map_or_else(VolumeStatus::default, |it| {
            it.shared.volume_status.borrow().clone()
        })
    }

    /// Returns the absent members whose writes a user has given up.
    #[must_use]
    pub fn given_up_members(&self) -> Vec<u64> {
        let running = self.running_cell().get();
        running.map_or_else(Vec::new, |it| it.volume_record.borrow().given_up.clone())
    }

    /// Returns why this member prevents an election although a quorum runs, and what a person can do.
    #[must_use]
    pub fn withheld_vote(&self) -> Option<String> {
        let status = self.volume_status();
        let is_missing = status.missing.is_some_and(|it| !it.is_overwritten);
        (self.describe_volume_status(&status)).filter(|_| is_missing || status.is_waiting_copy)
    }

    /// Called with the UID of the PVC on which this node runs, whenever the operator asks for its status.
    pub fn set_claim_uid(&self, uid: &str) {
        let Some(running) = self.running_cell().get().filter(|_| !uid.is_empty()) else {
            return;
        };
        let is_current = running.shared.volume_status.borrow().is_current;
        running.volume_record.send_if_modified(|record| {
            if record.claim_uid == uid {
                return false;
            }
            if is_current || record.claim_uid.is_empty() {
                uid.clone_into(&mut record.claim_uid);
                return true;
            }
            // An error means that the driver has ended.
            let _ = running.driver.inputs.send(DriverInput::Copied.into());
            false
        });
    }

    /// Ends the wait of a copy, and the report of overwritten writes.
    ///
    /// # Errors
    /// If no member runs.
    pub async fn accept_loss(&self) -> Result<(), RequestError> {
        let (running, status) = (self.running()?, self.volume_status());
        if status.is_waiting_copy {
            let awaited = Vec::from_iter(status.awaited.iter().map(|id| id.0));
            (running.volume_record).send_modify(|record| record.given_up = awaited);
        }
        let inputs = &running.driver.inputs;
        let (reply, published) = tokio::sync::oneshot::channel();
        // An error means that the driver has ended, which the reply shows too.
        let _ = inputs.send(DriverInput::AcceptLoss.into());
        let _ = inputs.send(Input::PublishStatus(reply));
        published.await.map_err(|_| RequestError::Stopped)?;
        warn!("a user has accepted the loss of the writes that this member's data may lack");
        Ok(())
    }

    fn describe_volume_status(&self, status: &VolumeStatus) -> Option<String> {
        let awaited = Vec::from_iter(status.awaited.iter().map(|id| self.label(*id))).join(", ");
        let accept = self.command("accept-loss");
        if let Some(MissingWrites {
            holder,
            entry,
            is_overwritten,
        }) = status.missing
        {
            let holder = self.label(holder);
            let remedy = match is_overwritten {
                true => format!(
                    "the cluster has continued without it, because volumes were restored. Keep the data of that member, \
                     and restart the clients. To end this report, run {accept}"
                ),
                false => format!(
                    "no voter that responds has it, because volumes were restored. No leader is elected until a member \
                     with these writes returns. If none can, force a recovery; {} prints the steps",
                    self.command("status")
                ),
            };
            Some(format!(
                "acknowledged writes are missing: {holder} had stored the committed log entry {}, but {remedy}",
                entry.index
            ))
        } else if status.is_waiting_copy {
            let awaited = Some(awaited).filter(|it| !it.is_empty());
            Some(format!(
                "this member's volume is a copy, so it does not vote while members that may have newer data are absent: \
                 {}. Start them. If their data is permanently lost, run {accept}, which gives up the writes that only they have",
                awaited.as_deref().unwrap_or("all others")
            ))
        } else {
            (!awaited.is_empty()).then(|| {
                format!(
                    "this member cannot vote until these members respond: {awaited}. Start them"
                )
            })
        }
    }

    /// Returns the ID of a member, and its name if this member knows it.
    fn label(&self, id: MemberId) -> String {
        let members = self.running_cell().get().map(|it| it.shared.members());
        let name = members.and_then(|it| Some(it.borrow().get(&id)?.name.clone()));
        match name.filter(|it| !it.is_empty()) {
            Some(name) => format!("{name} (member {id})"),
            None => format!("member {id}"),
        }
    }

    /// Returns a command of the command line for this cluster, in backticks.
    fn command(&self, verb: &str) -> String {
        let config = self.config();
        let name = (config
            .start
            .cluster_name(&config.initial_advertise_peer_urls))
        .filter(|_| self.is_managed());
        if let Some((namespace, name)) = name.as_ref().and_then(|it| it.split_once('/')) {
            return format!("`kubectl raftery {verb} {name} -n {namespace}`");
        }
        let endpoints = shell_quote(&config.advertise_client_urls.join(","));
        format!("`raftery {verb} --endpoint {endpoints}`")
    }
}
