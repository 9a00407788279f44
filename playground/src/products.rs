//! A prefix that the user can delete and get back. The load writes it only once.

use std::cell::Cell;
use std::convert::Infallible;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use raftery_client::{Endpoints, Session};
use raftery_proto::etcdserverpb as pb;
use raftery_proto::etcdserverpb::compare::{CompareTarget, TargetUnion};
use raftery_proto::etcdserverpb::kv_client::KvClient;
use raftery_proto::etcdserverpb::request_op::Request;
use raftery_proto::mvccpb::KeyValue;
use serde_json::json;

const PREFIX: &str = "/shop/products/";
const PREFIX_END: &str = "/shop/products0";
const PRODUCTS: u64 = 120;
const RETRY_PAUSE: Duration = Duration::from_millis(100);

pub(super) struct Products {
    session: Session,
    /// The last revision before the latest `delete`.
    before_delete: Cell<Option<i64>>,
}

impl Products {
    pub(super) fn new(endpoints: &Rc<Endpoints>) -> Self {
        Self {
            session: Session::new(endpoints.clone()),
            before_delete: None.into(),
        }
    }

    /// Writes the products, and then waits forever like the rest of the load.
    pub(super) async fn stock(&self) -> Infallible {
        let product = |number: u64| {
            let value = json!({ "product": number, "price": 5 + number * 7 % 90 });
            put(KeyValue {
                key: format!("{PREFIX}{number:03}").into(),
                value: value.to_string().into(),
                ..Default::default()
            })
        };
        let request = pb::TxnRequest {
            success: (0..PRODUCTS).map(product).collect(),
            ..Default::default()
        };
        while self.write(&request).await.is_err() {
            tokio::time::sleep(RETRY_PAUSE).await;
        }
        std::future::pending().await
    }

    pub(super) async fn delete(&self) -> Result<String> {
        let before = self.read(0).await?;
        ensure!(before.count > 0, "There are no keys under {PREFIX}.");
        // A delete that times out may still take effect.
        self.before_delete.set(before.header.map(|it| it.revision));
        let request = pb::DeleteRangeRequest {
            key: PREFIX.into(),
            range_end: PREFIX_END.into(),
            prev_kv: false,
        };
        let delete = async |channel| KvClient::new(channel).delete_range(request.clone()).await;
        self.session.read("delete the products", delete).await?;
        Ok(format!(
            "Deleted {} keys under {PREFIX}. The console's page Changes shows the `raftery rewind` command that brings \
             them back. In the playground, `undo` does the same.",
            before.count
        ))
    }

    /// Brings back the missing keys as `raftery rewind` does, which `make run` does not build.
    pub(super) async fn undo(&self) -> Result<String> {
        let revision = self.before_delete.get();
        let revision = revision.context("There is nothing to undo. Delete the products first.")?;
        let old = self.read(revision).await;
        let old =
            old.context("An undo needs a quorum, and works for ten minutes after the delete")?;
        let bring_back = async |pair: KeyValue| {
            let is_missing = pb::Compare {
                key: pair.key.clone(),
                target: CompareTarget::Mod.into(),
                target_union: Some(TargetUnion::ModRevision(0)),
                ..Default::default()
            };
            let request = pb::TxnRequest {
                compare: vec![is_missing],
                success: vec![put(pair)],
                failure: Vec::new(),
            };
            self.write(&request).await
        };
        let unleased = old.kvs.into_iter().filter(|pair| pair.lease == 0);
        let written = try_join_all(unleased.map(bring_back)).await?;
        Ok(format!(
            "Brought back {} keys under {PREFIX} from revision {revision}. All other keys keep their newer values.",
            written.into_iter().filter(|it| *it).count()
        ))
    }

    async fn read(&self, revision: i64) -> Result<pb::RangeResponse> {
        let request = pb::RangeRequest {
            key: PREFIX.into(),
            range_end: PREFIX_END.into(),
            revision,
            ..Default::default()
        };
        let read = async |channel| KvClient::new(channel).range(request.clone()).await;
        Ok(self
            .session
            .read("read the products", read)
            .await?
            .into_inner())
    }

    /// Returns whether the comparisons held.
    async fn write(&self, request: &pb::TxnRequest) -> Result<bool> {
        let write = async |channel| KvClient::new(channel).txn(request.clone()).await;
        let response = self.session.read("write the products", write).await?;
        Ok(response.get_ref().succeeded)
    }
}

fn put(pair: KeyValue) -> pb::RequestOp {
    let request = pb::PutRequest {
        key: pair.key,
        value: pair.value,
        ..Default::default()
    };
    pb::RequestOp {
        request: Some(Request::RequestPut(request)),
    }
}
