//! Keys are counted and listed as clients see them.

use anyhow::{Context, Result};
use etcd_client::{Permission, Txn, TxnOp};
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::outcome::Outcome;
use raftery_proto::etcdserverpb::AuthenticateRequest;
use raftery_proto::etcdserverpb::auth_client::AuthClient;
use raftery_proto::insight as pb;
use tonic::metadata::AsciiMetadataValue;
use tonic::{Code, Request, Status};

use super::{TIMEOUT, insight, member};
use crate::snapshots::channel;

const PASSWORD: &str = "secret";

#[tokio::test(flavor = "multi_thread")]
async fn a_recovered_member_counts_and_lists_only_real_keys() -> Outcome {
    let mut cluster = Cluster::new(1)?;
    cluster.set("bcrypt-cost", "4");
    cluster.start().await?;
    let node = &mut cluster.nodes[0];
    let mut client = node.client().await?;
    let names = |prefix| Vec::from_iter((0..120).map(|number| format!("{prefix}/{number:03}")));
    for prefix in ["a", "b", "c"] {
        let puts = names(prefix)
            .into_iter()
            .map(|key| TxnOp::put(key, "", None));
        client
            .txn(Txn::new().and_then(Vec::from_iter(puts)))
            .await?;
    }
    node.kill()?;
    node.set("force-new-cluster", "true");
    node.set("bump-revision", "1000000000");
    node.start()?;
    node.serves(TIMEOUT).await?;
    let described = member(node).await?;
    assert!(described.revision > 1_000_000_000);
    assert_eq!(described.keys, 360);
    assert_eq!(node.metric("etcd_debugging_mvcc_keys_total").await?, 360);

    let mut client = node.client().await?;
    client.role_add("reader").await?;
    for permission in [
        Permission::read("a/"),
        Permission::write("b/"),
        Permission::read("c/"),
    ] {
        let permission = permission.with_prefix();
        client.role_grant_permission("reader", permission).await?;
    }
    for name in ["root", "reader"] {
        client.user_add(name, PASSWORD, None).await?;
        client.user_grant_role(name, name).await?;
    }
    client.auth_enable().await?;
    let (root, reader) = (log_in(node, "root").await?, log_in(node, "reader").await?);

    let all = pages(node, &root, "", "").await?;
    assert_eq!(Vec::from_iter(all.iter().map(Vec::len)), [200, 160]);
    assert_eq!(all.concat(), ["a", "b", "c"].map(names).concat());
    let readable = pages(node, &reader, "", "").await?;
    assert_eq!(readable.concat(), ["a", "c"].map(names).concat());
    assert_eq!(
        pages(node, &reader, "", "/007").await?,
        [["a/007", "c/007"]]
    );
    assert_eq!(pages(node, &reader, "c/", "007").await?, [["c/007"]]);
    let refusal = pages(node, &reader, "b/", "").await.err();
    let refusal: Status = refusal.context("b/ is listed")?.downcast()?;
    assert_eq!(refusal.code(), Code::PermissionDenied);

    for (token, code) in [(&root, Code::Ok), (&reader, Code::PermissionDenied)] {
        let request = with_token(token, pb::RequestsRequest {});
        let refusal = insight(node)?.requests(request).await.err();
        assert_eq!(refusal.map_or(Code::Ok, |it| it.code()), code);
    }
    Ok(())
}

async fn log_in(node: &Node, name: &str) -> Result<AsciiMetadataValue> {
    let (name, password) = (name.to_owned(), PASSWORD.to_owned());
    let mut auth = AuthClient::new(channel(node)?);
    let response = auth.authenticate(AuthenticateRequest { name, password });
    Ok(response.await?.into_inner().token.parse()?)
}

fn with_token<M>(token: &AsciiMetadataValue, message: M) -> Request<M> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("token", token.clone());
    request
}

/// Returns the names on each page.
async fn pages(
    node: &Node,
    token: &AsciiMetadataValue,
    prefix: &'static str,
    contains: &'static str,
) -> Result<Vec<Vec<String>>> {
    let mut request = pb::KeysRequest {
        prefix: prefix.into(),
        contains: contains.into(),
        ..Default::default()
    };
    let (mut insight, mut pages) = (insight(node)?, Vec::new());
    loop {
        let page = insight.keys(with_token(token, request.clone())).await?;
        let pb::KeysResponse { keys, next } = page.into_inner();
        pages.push(Vec::from_iter(
            keys.iter().map(|key| key.name.escape_ascii().to_string()),
        ));
        if next.is_empty() {
            return Ok(pages);
        }
        request.after = next;
    }
}
