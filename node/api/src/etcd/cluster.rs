//! etcd's Cluster service, which lists and changes the members. If an operator manages the cluster,
//! this service only lists them: the operator would undo changes by others.

use raftery_config::parse_url;
use raftery_proto::Failure;
use raftery_proto::etcdserverpb as pb;
use raftery_proto::etcdserverpb::cluster_server::Cluster;
use raftery_raft::MemberId;
use raftery_replica::error::RequestError;
use raftery_replica::handle::{Handle, MembershipChange, Overview};
use raftery_replica::identity::random_id;
use raftery_state::{MemberRecord, Members, MembershipError};
use tonic::{Request, Response, Status};

const MANAGED_MEMBERSHIP_MESSAGE: &str = "etcdserver: an operator manages the membership of this \
     cluster: edit its RaftCluster instead (kubectl scale raftcluster, or spec.replicas)";

pub(crate) struct ClusterService {
    pub(super) handle: Handle,
}

impl ClusterService {
    fn check_change_allowed(&self) -> Result<(), Status> {
        if self.handle.is_managed() {
            let refusal = Status::failed_precondition(MANAGED_MEMBERSHIP_MESSAGE);
            return Err(Failure::Managed.mark(refusal));
        }
        Ok(())
    }

    /// A header without a revision, as in etcd's Cluster service.
    fn header(&self) -> pb::ResponseHeader {
        crate::etcd::convert::header(&self.handle.header(), 0)
    }

    /// Returns the members after a change. The leader may be another member, so this waits until the
    /// change is applied here. If that fails, the list may be old: the change itself has succeeded, so
    /// the request must not fail.
    async fn members_after_change(&self) -> Vec<pb::Member> {
        let overview = self.handle.view().overview().await.or_else(|error| {
            tracing::debug!(%error, "membership change not applied here yet; the response may list old members");
            self.handle.view().local_overview()
        });
        overview.map(proto_members).unwrap_or_default()
    }

    /// Returns a random ID that was never used in this cluster.
    fn random_member_id(&self, members: &Members) -> Result<MemberId, Status> {
        let removed = self
            .handle
            .status()
            .map(|raft| raft.membership.removed)
            .unwrap_or_default();
        loop {
            let id = MemberId(random_id()?);
            if !members.contains_key(&id) && !removed.contains(&id) {
                return Ok(id);
            }
        }
    }
}

fn proto_members(overview: Overview) -> Vec<pb::Member> {
    let member = |(id, record)| proto_member(id, record, overview.learners.contains(&id));
    overview.members.into_iter().map(member).collect()
}

fn proto_member(id: MemberId, record: MemberRecord, is_learner: bool) -> pb::Member {
    pb::Member {
        id: id.0,
        name: record.name,
        peer_ur_ls: record.peer_urls,
        client_ur_ls: record.client_urls,
        is_learner,
    }
}

/// Validates peer URLs and brings them into the form in which members store them. Requires at least
/// one.
fn parse_peer_urls(given: &[String]) -> Result<Vec<String>, RequestError> {
    if given.is_empty() {
        return Err(MembershipError::InvalidUrl(String::new()).into());
    }
    let invalid = |url: &String| MembershipError::InvalidUrl(url.clone()).into();
    given
        .iter()
        .map(|url| parse_url(url).map_err(|_| invalid(url)))
        .collect()
}

#[tonic::async_trait]
impl Cluster for ClusterService {
    /// Adds every member as a learner. If the client asked for a voter, the leader promotes the learner
    /// once it has caught up. A voter without data would raise the quorum but could not contribute to
    /// it. The answer calls the member what the client asked for, since scripts look at that. The member
    /// list calls it a learner until it votes, since clients choose their endpoints by that.
    #[inline]
    async fn member_add(
        &self,
        request: Request<pb::MemberAddRequest>,
    ) -> Result<Response<pb::MemberAddResponse>, Status> {
        self.check_change_allowed()?;
        let request = request.into_inner();
        let record = MemberRecord {
            peer_urls: parse_peer_urls(&request.peer_ur_ls)?,
            promote_when_ready: !request.is_learner,
            ..MemberRecord::default()
        };
        let id = self.random_member_id(&self.handle.view().local_overview()?.members)?;
        let member = proto_member(id, record.clone(), request.is_learner);
        let change = MembershipChange::AddLearner { id, record };
        self.handle.membership().change_membership(change).await?;
        let mut members = self.members_after_change().await;
        // The answer must contain the new member, even if the change isn't applied here yet: scripts build
        // its --initial-cluster from the list.
        members.retain(|known| known.id != member.id);
        members.push(member.clone());
        members.sort_by_key(|member| member.id);
        let header = Some(self.header());
        Ok(Response::new(pb::MemberAddResponse {
            header,
            member: Some(member),
            members,
        }))
    }

    #[inline]
    async fn member_remove(
        &self,
        request: Request<pb::MemberRemoveRequest>,
    ) -> Result<Response<pb::MemberRemoveResponse>, Status> {
        self.check_change_allowed()?;
        let id = MemberId(request.into_inner().id);
        self.handle
            .membership()
            .change_membership(MembershipChange::Remove { id })
            .await?;
        let mut members = self.members_after_change().await;
        members.retain(|member| member.id != id.0);
        Ok(Response::new(pb::MemberRemoveResponse {
            header: Some(self.header()),
            members,
        }))
    }

    #[inline]
    async fn member_update(
        &self,
        request: Request<pb::MemberUpdateRequest>,
    ) -> Result<Response<pb::MemberUpdateResponse>, Status> {
        self.check_change_allowed()?;
        let request = request.into_inner();
        let urls = parse_peer_urls(&request.peer_ur_ls)?;
        self.handle
            .membership()
            .update_member(MemberId(request.id), urls)
            .await?;
        let members = self.members_after_change().await;
        Ok(Response::new(pb::MemberUpdateResponse {
            header: Some(self.header()),
            members,
        }))
    }

    #[inline]
    async fn member_list(
        &self,
        request: Request<pb::MemberListRequest>,
    ) -> Result<Response<pb::MemberListResponse>, Status> {
        let members = proto_members(match request.into_inner().linearizable {
            true => self.handle.view().overview().await?,
            false => self.handle.view().local_overview()?,
        });
        Ok(Response::new(pb::MemberListResponse {
            header: Some(self.header()),
            members,
        }))
    }

    #[inline]
    async fn member_promote(
        &self,
        request: Request<pb::MemberPromoteRequest>,
    ) -> Result<Response<pb::MemberPromoteResponse>, Status> {
        self.check_change_allowed()?;
        let id = MemberId(request.into_inner().id);
        self.handle
            .membership()
            .change_membership(MembershipChange::Promote { id })
            .await?;
        let members = self.members_after_change().await;
        Ok(Response::new(pb::MemberPromoteResponse {
            header: Some(self.header()),
            members,
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_peer_urls_are_refused() {
        assert_eq!(
            parse_peer_urls(&["http://a:1".into()]),
            Ok(vec!["http://a:1".into()])
        );
        for bad in [
            vec![],
            vec!["a:1".to_owned()],
            vec!["http://a:1".into(), "http://a".into()],
        ] {
            let error = parse_peer_urls(&bad).expect_err("not URLs");
            assert!(matches!(
                error,
                RequestError::Membership(MembershipError::InvalidUrl(_))
            ));
        }
    }
}
