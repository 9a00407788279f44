//! The calls to a cluster that imports.

use std::time::Duration;

use anyhow::{Result, bail};
use raftery_proto::etcdserverpb::AuthStatusRequest;
use raftery_proto::etcdserverpb::auth_client::AuthClient;
use raftery_proto::imports::import_client::ImportClient;
use raftery_proto::imports::step_request::Step;
use raftery_proto::imports::{MoveRequest, MoveState, Progress, StepRequest};
use tonic::{Code, Response, Status};

use crate::connection::describe;
use crate::login::is_denial;
use crate::session::{CALL_TIMEOUT, LONG_CALL_TIMEOUT, Session};

/// A new cluster elects its first leader within this time.
const PATIENCE: Duration = Duration::from_secs(5);

/// Notes the turn of a step that is dropped before its response. Steps may overlap.
struct Unanswered<'a>(&'a Session, usize);

impl Drop for Unanswered<'_> {
    fn drop(&mut self) {
        self.0.abandoned_turn.update(|turn| turn.max(Some(self.1)));
    }
}

impl Session {
    /// Returns `None` if the cluster serves clients, but says no more, for example because it wants a login.
    pub async fn import_state(&self) -> Result<Option<MoveState>> {
        let look = async |channel| {
            ImportClient::new(channel)
                .r#move(MoveRequest::default())
                .await
        };
        match self.call(CALL_TIMEOUT, PATIENCE, look).await {
            Ok(state) => Ok(Some(state.into_inner())),
            Err(status) if status.code() != Code::Unavailable && self.serves_clients().await => {
                Ok(None)
            }
            Err(status) if status.code() == Code::Unimplemented => {
                bail!("the target must be a new cluster of Raftery")
            }
            Err(status) => bail!(
                "cannot ask the target for its state: {}. Check that a majority of the new members is running; a \
                 member that has exited names the reason in its log",
                describe(&status)
            ),
        }
    }

    /// Calls `Import.Step` once. If the caller has given up on an earlier step, this one goes to the next member.
    ///
    /// The last step may turn authentication on while its answer is lost. Only then does a denial mean that the import
    /// has finished. Otherwise somebody else has opened the cluster, with any data.
    pub async fn import_step(&self, step: StepRequest) -> Result<Progress, Status> {
        if self.abandoned_turn.take() == Some(self.turn.get()) {
            self.leave_member();
        }
        let finishing = self.finishing.get().filter(|it| Some(*it) == step.source);
        if matches!(step.step, Some(Step::Finish(_) | Step::FinishWithUsers(_))) {
            self.finishing.set(step.source);
        }
        let take = async |channel| ImportClient::new(channel).step(step.clone()).await;
        let turn = self.turn.get();
        let unanswered = Unanswered(self, turn);
        let answer = self.try_once(LONG_CALL_TIMEOUT, take).await;
        std::mem::forget(unanswered);
        let refusal = match answer {
            Err(status) if status.code() != Code::Unavailable => status,
            answer => return answer.map(Response::into_inner),
        };
        // A member with a full disk takes no stage, but the others may form a quorum.
        if refusal.code() == Code::ResourceExhausted && self.turn.get() == turn {
            self.leave_member();
        }
        // A refused step has had no effect.
        self.finishing.set(finishing);
        if !is_denial(&refusal) || !self.serves_clients().await {
            return Err(refusal);
        }
        match finishing {
            Some(source) => Ok(Progress {
                is_finished: true,
                revision: source.revision.saturating_add_unsigned(source.bump),
                ..Progress::default()
            }),
            None => Err(Status::permission_denied(format!(
                "another import has finished meanwhile, and the cluster serves its data. Use a new cluster, \
                 or log in to learn whether that is the same data: {}",
                refusal.message()
            ))),
        }
    }

    /// Like [`Session::import_step`], and passes to `warn` what delays the import or leaves a member without the data.
    pub async fn import_step_noting(
        &self,
        step: StepRequest,
        warn: impl Fn(&str),
    ) -> Result<Progress, Status> {
        let answer = self.import_step(step).await;
        match &answer {
            Err(status) if matches!(status.code(), Code::Unavailable | Code::ResourceExhausted) => {
                let (cause, next) = (status.message(), self.member_name());
                warn(&format!("Warning: {cause}; trying again with {next}"));
            }
            Ok(now)
                if now.members_left_out > self.members_left_out.replace(now.members_left_out) =>
            {
                warn(
                    "Warning: a member is down, slow or short of space, so the import continues without it. Afterwards, \
                     check with `raftery status` that it catches up. If it still runs with the data of an old cluster, \
                     stop it now, and start it with an empty data directory",
                );
            }
            Ok(_) | Err(_) => {}
        }
        answer
    }

    /// Only a cluster that serves clients answers this call, and it needs no login for it.
    pub async fn serves_clients(&self) -> bool {
        let ask = async |channel| {
            AuthClient::new(channel)
                .auth_status(AuthStatusRequest {})
                .await
        };
        self.try_once(CALL_TIMEOUT, ask).await.is_ok()
    }
}
