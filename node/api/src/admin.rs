//! The admin service, for the operator.
//!
//! Membership changes are idempotent by member ID. A change that was made before succeeds again, even if
//! the caller expects an older configuration.

mod certificates;
mod status;
mod users;

use std::time::SystemTime;

use raftery_config::{OPERATOR_COMMON_NAME, parse_url};
use raftery_login::Passwords;
use raftery_proto::admin as pb;
use raftery_proto::admin::admin_server::Admin;
use raftery_proto::insight::{Action, ClientName};
use raftery_raft::{MemberId, RoleKind, Status as Raft};
use raftery_replica::error::RequestError;
use raftery_replica::grpc_status::{NOT_LEADER, to_status};
use raftery_replica::handle::{Handle, LedgerRows, MembershipChange};
use raftery_replica::identity::{AssignError, Assignment};
use raftery_replica::recovery::RecoverError;
use raftery_state::{MemberRecord, MembershipError};
use tonic::{Code, Request, Response, Status};

use self::status::status_response;
use crate::entrance::CODES;
use crate::etcd::quotas::decode_rule;
use crate::journal::unix_ms;
use crate::server::tls::NodeTls;

/// Number of ledger rows in an answer if the request has no limit.
const LEDGER_ROWS_DEFAULT: usize = 1_000;
/// Limit on the number of ledger rows in an answer.
const LEDGER_ROWS_MAX: usize = 10_000;

pub(super) struct AdminService {
    handle: Handle,
    tls: NodeTls,
    passwords: Passwords,
}

impl AdminService {
    pub(super) fn new(handle: Handle, tls: NodeTls) -> Self {
        let passwords = Passwords::for_operator(handle.config().auth.bcrypt_cost, handle.metrics());
        Self {
            handle,
            tls,
            passwords,
        }
    }

    fn leader_status(&self) -> Result<Raft, Status> {
        let raft = self
            .handle
            .status()
            .ok_or_else(|| self.handle.not_running())
            .map_err(admin_error_status)?;
        if raft.role == RoleKind::Leader {
            Ok(raft)
        } else {
            Err(admin_error_status(RequestError::NotLeader {
                leader: raft.leader,
            }))
        }
    }

    async fn change_membership(
        &self,
        (method, subject): (&str, String),
        change: MembershipChange,
        expected: u64,
    ) -> Result<Response<pb::ChangeResponse>, Status> {
        let expected = Some(expected).filter(|index| *index != 0);
        let changed = self
            .handle
            .membership()
            .change_membership_here(change, expected)
            .await;
        let config_index = self.record(method, subject, changed)?;
        Ok(Response::new(pb::ChangeResponse { config_index }))
    }

    /// Records the result of a change among the administrative requests, and returns it.
    fn record<T>(
        &self,
        method: &str,
        subject: String,
        result: Result<T, RequestError>,
    ) -> Result<T, Status> {
        let result = result.map_err(admin_error_status);
        let code = result.as_ref().err().map_or(Code::Ok, Status::code);
        self.handle.actions().record(Action {
            at_unix_ms: unix_ms(SystemTime::now()),
            method: format!("/raftery.admin.v1.Admin/{method}"),
            client: Some(ClientName {
                user: OPERATOR_COMMON_NAME.to_owned(),
                address: String::new(),
            }),
            subject,
            code: CODES[code as usize].to_owned(),
            count: 1,
        });
        result
    }
}

/// Converts an error to a gRPC status. If this member isn't the leader, the message names the leader.
fn admin_error_status(error: RequestError) -> Status {
    match error {
        RequestError::NotLeader { leader } => {
            let leader = leader.map_or(0, |leader| leader.0);
            Status::failed_precondition(format!("{NOT_LEADER}; leader is {leader:x}"))
        }
        error => to_status(&error),
    }
}

/// Builds the answer to a request for a membership change that was made before.
fn already_done_response(raft: &Raft) -> Result<Response<pb::ChangeResponse>, Status> {
    Ok(Response::new(pb::ChangeResponse {
        config_index: raft.membership.index.0,
    }))
}

fn parse_member_id(id: u64) -> Result<MemberId, Status> {
    if id == 0 {
        Err(Status::invalid_argument("the member ID must not be 0"))
    } else {
        Ok(MemberId(id))
    }
}

fn parse_urls(urls: &[String]) -> Result<Vec<String>, Status> {
    let checked =
        |url: &String| parse_url(url).map_err(|e| Status::invalid_argument(e.to_string()));
    urls.iter().map(checked).collect()
}

#[tonic::async_trait]
impl Admin for AdminService {
    #[inline]
    async fn status(
        &self,
        request: Request<pb::StatusRequest>,
    ) -> Result<Response<pb::StatusResponse>, Status> {
        self.handle.set_claim_uid(&request.get_ref().claim_uid);
        let mut response = status_response(&self.handle).await;
        response.tls = Some(certificates::status(&self.tls, &self.handle).await);
        Ok(Response::new(response))
    }

    #[inline]
    async fn request_certificate(
        &self,
        request: Request<pb::RequestCertificateRequest>,
    ) -> Result<Response<pb::RequestCertificateResponse>, Status> {
        let request = request.into_inner();
        let (own, expected) = (self.handle.incarnation(), request.incarnation);
        if own != expected {
            return Err(Status::failed_precondition(format!(
                "this node's disk has incarnation {own:x}, not {expected:x}"
            )));
        }
        let signing_request = certificates::request(&self.tls, request.port()).await?;
        Ok(Response::new(pb::RequestCertificateResponse {
            signing_request,
        }))
    }

    #[inline]
    async fn install_certificate(
        &self,
        request: Request<pb::InstallCertificateRequest>,
    ) -> Result<Response<pb::InstallCertificateResponse>, Status> {
        let request = request.into_inner();
        certificates::install(&self.tls, request.port(), request.certificate).await?;
        Ok(Response::new(pb::InstallCertificateResponse {}))
    }

    #[inline]
    async fn assign(
        &self,
        request: Request<pb::AssignRequest>,
    ) -> Result<Response<pb::AssignResponse>, Status> {
        let request = request.into_inner();
        let assignment = Assignment {
            incarnation: request.incarnation,
            cluster_id: request.cluster_id,
            lineage: request.lineage,
            member_id: parse_member_id(request.member_id)?,
            creates_cluster: request.creates_cluster,
            cluster_version: request.cluster_version,
        };
        self.handle
            .assign_identity(assignment)
            .await
            .map_err(|error| assign_error_status(&error))?;
        Ok(Response::new(pb::AssignResponse {}))
    }

    #[inline]
    async fn recover(
        &self,
        request: Request<pb::RecoverRequest>,
    ) -> Result<Response<pb::RecoverResponse>, Status> {
        let pb::RecoverRequest {
            member_id,
            lineage,
            bump_revision,
        } = request.into_inner();
        let recorded = self
            .handle
            .membership()
            .recover(MemberId(member_id), lineage, bump_revision)
            .await;
        recorded.map_err(|error| recover_error_status(&error))?;
        Ok(Response::new(pb::RecoverResponse {}))
    }

    #[inline]
    async fn end_lineage(
        &self,
        request: Request<pb::EndLineageRequest>,
    ) -> Result<Response<pb::EndLineageResponse>, Status> {
        let pb::EndLineageRequest { member_id, lineage } = request.into_inner();
        let ended = self
            .handle
            .membership()
            .end_lineage(MemberId(member_id), lineage);
        ended.map_err(|error| recover_error_status(&error))?;
        Ok(Response::new(pb::EndLineageResponse {}))
    }

    #[inline]
    async fn compare(
        &self,
        request: Request<pb::CompareRequest>,
    ) -> Result<Response<pb::CompareResponse>, Status> {
        let ids = request.into_inner().member_ids;
        if ids.iter().all(|id| *id == self.handle.header().member_id) {
            return Err(Status::invalid_argument(
                "member_ids must name another member",
            ));
        }
        let others = ids.into_iter().map(MemberId).collect();
        self.handle
            .start_comparison(others)
            .map_err(admin_error_status)?;
        Ok(Response::new(pb::CompareResponse {}))
    }

    #[inline]
    async fn add_learner(
        &self,
        request: Request<pb::AddLearnerRequest>,
    ) -> Result<Response<pb::ChangeResponse>, Status> {
        let request = request.into_inner();
        let id = parse_member_id(request.id)?;
        let raft = self.leader_status()?;
        let incarnation = Some(request.incarnation).filter(|incarnation| *incarnation != 0);
        if let Some(known) = self.handle.members().await.get(&id) {
            return if known.incarnation == incarnation {
                already_done_response(&raft)
            } else {
                Err(to_status(&MembershipError::IncarnationTaken { id }.into()))
            };
        }
        if request.peer_urls.is_empty() {
            return Err(Status::invalid_argument("peer_urls must not be empty"));
        }
        let record = MemberRecord {
            name: request.name,
            peer_urls: parse_urls(&request.peer_urls)?,
            client_urls: parse_urls(&request.client_urls)?,
            incarnation,
            promote_when_ready: false,
        };
        let change = MembershipChange::AddLearner { id, record };
        let action = ("AddLearner", format!("member {:x}", id.0));
        self.change_membership(action, change, request.expected_config_index)
            .await
    }

    #[inline]
    async fn promote(
        &self,
        request: Request<pb::PromoteRequest>,
    ) -> Result<Response<pb::ChangeResponse>, Status> {
        let request = request.into_inner();
        let id = parse_member_id(request.id)?;
        let raft = self.leader_status()?;
        if raft.membership.voters.contains(&id) {
            return already_done_response(&raft);
        }
        self.change_membership(
            ("Promote", format!("member {:x}", id.0)),
            MembershipChange::Promote { id },
            request.expected_config_index,
        )
        .await
    }

    #[inline]
    async fn remove(
        &self,
        request: Request<pb::RemoveRequest>,
    ) -> Result<Response<pb::ChangeResponse>, Status> {
        let request = request.into_inner();
        let id = parse_member_id(request.id)?;
        let raft = self.leader_status()?;
        if raft.membership.removed.contains(&id) {
            return already_done_response(&raft);
        }
        self.change_membership(
            ("Remove", format!("member {:x}", id.0)),
            MembershipChange::Remove { id },
            request.expected_config_index,
        )
        .await
    }

    #[inline]
    async fn swap(
        &self,
        request: Request<pb::SwapRequest>,
    ) -> Result<Response<pb::ChangeResponse>, Status> {
        let request = request.into_inner();
        let promote = parse_member_id(request.promote)?;
        let remove = parse_member_id(request.remove)?;
        let raft = self.leader_status()?;
        let membership = &raft.membership;
        if membership.voters.contains(&promote) && membership.removed.contains(&remove) {
            return already_done_response(&raft);
        }
        if remove == raft.id {
            return Err(Status::failed_precondition(
                "cannot remove the leader: transfer leadership to another member first",
            ));
        }
        let change = MembershipChange::Swap { promote, remove };
        let subject = format!("member {:x} replaces member {:x}", promote.0, remove.0);
        self.change_membership(("Swap", subject), change, request.expected_config_index)
            .await
    }

    #[inline]
    async fn transfer(
        &self,
        request: Request<pb::TransferRequest>,
    ) -> Result<Response<pb::TransferResponse>, Status> {
        let raft = self.leader_status()?;
        let pb::TransferRequest { to, is_automatic } = request.into_inner();
        let to = Some(to).filter(|to| *to != 0).map(MemberId);
        let leader = if to == Some(raft.id) {
            raft.id
        } else {
            let leader = match is_automatic {
                true => self.handle.membership().pass_leadership(to).await,
                false => self.handle.membership().transfer_leader(to).await,
            };
            let target = leader.as_ref().ok().copied().or(to);
            let subject = target.map_or_else(String::new, |id| format!("member {:x}", id.0));
            self.record("Transfer", subject, leader)?
        };
        Ok(Response::new(pb::TransferResponse {
            leader_id: leader.0,
        }))
    }

    #[inline]
    async fn open(
        &self,
        _request: Request<pb::OpenRequest>,
    ) -> Result<Response<pb::OpenResponse>, Status> {
        self.leader_status()?;
        if !self.handle.is_open() {
            self.handle
                .open_cluster()
                .await
                .map_err(admin_error_status)?;
        }
        Ok(Response::new(pb::OpenResponse {}))
    }

    #[inline]
    async fn declare_users(
        &self,
        request: Request<pb::DeclareUsersRequest>,
    ) -> Result<Response<pb::DeclareUsersResponse>, Status> {
        self.leader_status()?;
        let declaration =
            users::declaration(&self.handle, &self.passwords, request.into_inner()).await?;
        let declared = self.handle.declare_users(declaration).await;
        declared.map_err(admin_error_status)?;
        Ok(Response::new(pb::DeclareUsersResponse {}))
    }

    #[inline]
    async fn await_import(
        &self,
        _request: Request<pb::AwaitImportRequest>,
    ) -> Result<Response<pb::AwaitImportResponse>, Status> {
        self.leader_status()?;
        if !self.handle.imports().is_importing() && !self.handle.is_open() {
            self.handle
                .imports()
                .await_import()
                .await
                .map_err(admin_error_status)?;
        }
        Ok(Response::new(pb::AwaitImportResponse {}))
    }

    #[inline]
    async fn configure(
        &self,
        request: Request<pb::ConfigureRequest>,
    ) -> Result<Response<pb::ConfigureResponse>, Status> {
        let request = request.into_inner();
        if request.cluster_config.is_none() && request.prefix_quotas.is_none() {
            return Err(Status::invalid_argument("cluster_config is missing"));
        }
        let present = self.handle.scoring().await;
        let scoring = (request.cluster_config).map_or(present, |config| config.scoring(present));
        scoring
            .validate()
            .map_err(|error| Status::invalid_argument(error.to_string()))?;
        self.leader_status()?;
        if let Some(quotas) = request.prefix_quotas {
            let rules = quotas.rules.into_iter().map(decode_rule).collect();
            let replaced = self.handle.replace_prefix_quotas(rules).await;
            self.record("Configure", "quotas".to_owned(), replaced)?;
        }
        if scoring != present {
            self.handle
                .set_scoring(scoring)
                .await
                .map_err(admin_error_status)?;
        }
        Ok(Response::new(pb::ConfigureResponse {}))
    }

    #[inline]
    async fn ledger(
        &self,
        request: Request<pb::LedgerRequest>,
    ) -> Result<Response<pb::LedgerResponse>, Status> {
        let request = request.into_inner();
        let limit = match usize::try_from(request.limit) {
            Ok(0) => LEDGER_ROWS_DEFAULT,
            Ok(limit) => limit.min(LEDGER_ROWS_MAX),
            Err(_) => LEDGER_ROWS_MAX,
        };
        let rows = async |from_index, limit| {
            let rows = self.handle.view().ledger_rows(from_index, limit).await;
            rows.map_err(|error| Status::internal(error.to_string()))
        };
        let mut ledger = rows(request.from_index, limit).await?;
        // Callers take an empty answer for the end of the ledger. So skip batches without verdicts,
        // which a leader without followers writes.
        while ledger.rows.iter().all(|row| row.batch.verdicts.is_empty()) {
            let Some(last) = ledger.rows.last() else {
                break;
            };
            ledger = rows(last.index + 1, LEDGER_ROWS_MAX).await?;
        }
        Ok(Response::new(ledger_response(&ledger, limit)))
    }
}

fn assign_error_status(error: &AssignError) -> Status {
    let text = error.to_string();
    match error {
        AssignError::IncarnationMismatch { .. }
        | AssignError::NotBlank { .. }
        | AssignError::NotManaged => Status::failed_precondition(text),
        AssignError::Zero => Status::invalid_argument(text),
        AssignError::Write(_) => Status::internal(text),
        AssignError::Stopped => Status::unavailable(text),
    }
}

fn recover_error_status(error: &RecoverError) -> Status {
    match error {
        RecoverError::NotManaged
        | RecoverError::Blank
        | RecoverError::OtherIdentity { .. }
        | RecoverError::HasLeader
        | RecoverError::NotMember => Status::failed_precondition(error.to_string()),
        RecoverError::Write(_) => Status::internal(error.to_string()),
    }
}

/// Returns at most `rows_max` ledger rows, but only whole batches and at least one. The caller can
/// therefore continue after the index of the last row without missing any.
fn ledger_response(ledger: &LedgerRows, rows_max: usize) -> pb::LedgerResponse {
    let mut rows = Vec::new();
    for row in &ledger.rows {
        if !rows.is_empty() && rows.len() + row.batch.verdicts.len() > rows_max {
            break;
        }
        rows.extend(
            (0..)
                .zip(&row.batch.verdicts)
                .map(|(ordinal, verdict)| pb::LedgerRow {
                    index: row.index,
                    ordinal,
                    term: row.batch.term,
                    window: row.batch.window.0,
                    at_unix_ms: row.batch.at_unix_ms,
                    member_id: verdict.member.0,
                    points: verdict.points,
                    reason: verdict.reason.name().to_owned(),
                }),
        );
    }
    pb::LedgerResponse {
        rows,
        oldest_index: ledger.oldest_index,
        exported_index: ledger.exported_index,
    }
}

#[cfg(test)]
mod admin_test;
