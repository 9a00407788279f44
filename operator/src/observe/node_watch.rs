//! Keeps the labels and taints of all Kubernetes nodes in memory.

use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;

use futures::TryStreamExt;
use k8s_openapi::api::core::v1::Node;
use kube::runtime::watcher::{self, Event};
use kube::{Api, Client, ResourceExt};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tracing::warn;

use super::node_labels::LabelPool;
use super::topology::{NodeTraits, Nodes};
use crate::error::format_error_chain;

/// After an error the nodes are listed again. An operator that may list but not watch them thus polls.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// Healing waits at most this long for the first list.
const FIRST_LIST_TIMEOUT: Duration = Duration::from_secs(5);
const LIST_PAGE_SIZE: u32 = 100;

/// Watches the nodes until the receiver is dropped.
pub(super) async fn watch_nodes(client: &Client) -> watch::Receiver<Nodes> {
    let (sender, mut receiver) = watch::channel(Nodes::new());
    let api = Api::all(client.clone());
    tokio::spawn(async move {
        let keep_following = async {
            let mut pool = LabelPool::default();
            while let Err(error) = follow(api.clone(), &sender, &mut pool).await {
                warn!(error = format_error_chain(&error), "cannot watch the Nodes");
                sleep(RETRY_INTERVAL).await;
            }
        };
        tokio::select! {
            () = keep_following => {}
            () = sender.closed() => {}
        }
    });
    timeout(FIRST_LIST_TIMEOUT, receiver.changed()).await.ok();
    receiver
}

async fn follow(
    api: Api<Node>,
    nodes: &watch::Sender<Nodes>,
    pool: &mut LabelPool,
) -> watcher::Result<()> {
    let config = watcher::Config::default().page_size(LIST_PAGE_SIZE);
    let mut events = pin!(watcher::watcher(api, config));
    let mut listed = BTreeMap::new();
    while let Some(event) = events.try_next().await? {
        match event {
            Event::Init => listed.clear(),
            Event::InitApply(node) => {
                let (name, traits) = (node.name_any(), NodeTraits::sharing(&node, pool));
                // The previous list stays in use until this one is complete, so both share memory.
                let known = nodes
                    .borrow()
                    .get(&name)
                    .filter(|it| **it == traits)
                    .cloned();
                listed.insert(name, known.unwrap_or(traits));
            }
            Event::InitDone => drop(nodes.send_replace(std::mem::take(&mut listed))),
            Event::Apply(node) => {
                let traits = NodeTraits::sharing(&node, pool);
                nodes.send_modify(|all| drop(all.insert(node.name_any(), traits)));
            }
            Event::Delete(node) => nodes.send_modify(|all| drop(all.remove(&node.name_any()))),
        }
    }
    Ok(())
}
