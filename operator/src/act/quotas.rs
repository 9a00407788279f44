//! Sets the quotas through the leader's admin service.

use raftery_plan::quotas::Rule;
use raftery_proto::admin::ConfigureRequest;
use raftery_proto::quotas as wire;

use crate::api::DesiredCluster;
use crate::error::Error;
use crate::observe::{CHANGE_TIMEOUT, Snapshot, with_deadline};

/// The name of the request in errors, events and metrics.
pub(crate) const CONFIGURE_QUOTAS: &str = "ConfigureQuotas";

/// Replaces all rules. `leader` is the ordinal of the leader.
pub(crate) async fn configure_quotas(
    desired: &DesiredCluster,
    snapshot: &Snapshot,
    leader: u32,
    rules: &[Rule],
) -> Result<(), Error> {
    let rules = Vec::from_iter(rules.iter().map(|rule| wire::Rule {
        name: rule.name.clone(),
        prefix: rule.prefix.clone().into(),
        each: rule.each,
        bytes_max: rule.bytes_max,
        keys_max: rule.keys_max,
    }));
    let request = with_deadline(ConfigureRequest {
        cluster_config: None,
        prefix_quotas: Some(wire::Rules { rules }),
    });
    let client = &snapshot.credentials.node_client;
    let pod = &snapshot.children.pods[&leader];
    let call = client.call(pod, CHANGE_TIMEOUT, |mut node| async move {
        node.configure(request).await.map(drop)
    });
    call.await.map_err(|status| {
        Error::from_node(desired.goal.pod_name(leader), CONFIGURE_QUOTAS, &status)
    })
}
