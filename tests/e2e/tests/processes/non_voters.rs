//! Go's client resumes a watch only after `Unavailable`. So a member that has just lost its vote, or is about to
//! get it, must refuse streams with that code.

use std::time::Duration;

use anyhow::{Result, ensure};
use futures::stream;
use raftery_e2e::bare::{Cluster, add_learner};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::{etcd, wait};
use raftery_proto::etcdserverpb::watch_client::WatchClient;
use tonic::Code;

const TIMEOUT: Duration = Duration::from_secs(30);

/// Opens a watch, and returns the code of its refusal.
async fn refusal(url: &str) -> Result<Option<Code>> {
    let mut client = WatchClient::connect(url.to_owned()).await?;
    let refused = client.watch(stream::pending()).await.err();
    Ok(refused.map(|status| status.code()))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_managed_learner_sends_watchers_elsewhere() -> Outcome {
    let mut cluster = Cluster::new(2)?;
    cluster.start_blank()?;
    let learner = cluster.nodes.remove(1);
    cluster.form().await?;
    cluster.etcdctl().run(&["put", "key", "value"]).await?;
    add_learner(&cluster.nodes[0], &learner, 7).await?;
    let url = learner.client_url();
    wait::until("the learner has the data", TIMEOUT, async || {
        ensure!(etcd::read_locally(&url, "key").await?.len() == 1);
        Ok(())
    })
    .await?;
    assert_eq!(refusal(&url).await?, Some(Code::Unavailable));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_is_being_removed_sends_watchers_elsewhere() -> Outcome {
    let cluster = Cluster::started(3).await?;
    cluster.wait_until_names_published(TIMEOUT).await?;
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    let leaving = &cluster.nodes[(leader + 1) % 3];
    let id = format!("{:x}", leaving.admin()?.status().await?.member_id);
    let etcdctl = etcd::Etcdctl::new(&[cluster.nodes[leader].client_url()]);
    let watch_until_gone = async {
        while let Ok(code) = refusal(&leaving.client_url()).await {
            ensure!(
                code != Some(Code::FailedPrecondition),
                "it calls itself a learner"
            );
        }
        Ok(())
    };
    let arguments = ["member", "remove", &id];
    tokio::try_join!(etcdctl.run(&arguments), watch_until_gone)?;
    Ok(())
}
