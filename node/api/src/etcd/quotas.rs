//! Raftery's service for quotas by prefix.

use bytes::Bytes;
use raftery_proto::quotas as pb;
use raftery_proto::quotas::quotas_server::Quotas;
use raftery_replica::client::Client;
use raftery_replica::handle::Handle;
use raftery_state::{ClusterVersion, QuotaChange, QuotaRule, QuotaUsage};
use raftery_store::LiveCount;
use tonic::{Request, Response, Status};

use super::large::respond;
use super::open;
use crate::server::unread::UnreadAnswers;

pub(super) struct QuotasService(pub(super) UnreadAnswers);

#[tonic::async_trait]
impl Quotas for QuotasService {
    #[inline]
    async fn list(
        &self,
        request: Request<pb::ListRequest>,
    ) -> Result<Response<pb::Report>, Status> {
        let (
            client,
            pb::ListRequest {
                prefix,
                limit,
                serializable,
            },
        ) = open(request)?;
        if !serializable && client.handle().is_open() {
            client.handle().catch_up_if_led().await?;
        }
        let limit = if limit == 0 { u32::MAX } else { limit };
        let found = client.prefix_quotas(prefix, limit as usize).await?;
        let report = report(client.handle(), found);
        respond(&self.0, None, move || report).await
    }

    #[inline]
    async fn set(
        &self,
        request: Request<pb::Rule>,
    ) -> Result<Response<pb::ChangeResponse>, Status> {
        let (client, rule) = open(request)?;
        change(&client, QuotaChange::Set(decode_rule(rule))).await
    }

    #[inline]
    async fn delete(
        &self,
        request: Request<pb::DeleteRequest>,
    ) -> Result<Response<pb::ChangeResponse>, Status> {
        let (client, request) = open(request)?;
        change(&client, QuotaChange::Delete(request.name)).await
    }
}

async fn change(
    client: &Client,
    change: QuotaChange,
) -> Result<Response<pb::ChangeResponse>, Status> {
    if client.handle().is_managed() {
        return Err(Status::failed_precondition(
            "an operator manages this cluster; change spec.quotas of its RaftCluster instead",
        ));
    }
    client.change_prefix_quotas(change).await?;
    Ok(Response::new(pb::ChangeResponse {}))
}

pub(crate) fn decode_rule(rule: pb::Rule) -> QuotaRule {
    QuotaRule {
        name: rule.name,
        prefix: rule.prefix,
        each: rule.each,
        bytes_max: rule.bytes_max,
        keys_max: rule.keys_max,
    }
}

pub(crate) fn report(handle: &Handle, found: Vec<QuotaUsage>) -> pb::Report {
    let prefix_usage = |(prefix, used): (Bytes, LiveCount)| pb::PrefixUsage {
        prefix,
        bytes: used.bytes,
        keys: used.keys,
    };
    let rule_usage = |usage: QuotaUsage| pb::RuleUsage {
        refusals: handle.prefix_quota_refusals(&usage.rule.name),
        rule: Some(pb::Rule {
            name: usage.rule.name,
            prefix: usage.rule.prefix,
            each: usage.rule.each,
            bytes_max: usage.rule.bytes_max,
            keys_max: usage.rule.keys_max,
        }),
        is_counting: usage.is_counting,
        prefixes: usage.prefixes.into_iter().map(prefix_usage).collect(),
        prefix_count: usage.prefix_count,
    };
    pb::Report {
        is_enabled: handle.view().cluster_version() >= ClusterVersion::PREFIX_QUOTAS,
        rules: found.into_iter().map(rule_usage).collect(),
        is_compaction_undecided: handle.is_compaction_undecided(),
    }
}
