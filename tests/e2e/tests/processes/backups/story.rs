//! Records a small backup with each kind of object, and notes the cluster's state at several moments.

use anyhow::{Result, ensure};
use etcd_client::{Client, ConnectOptions, LeaseGrantOptions, Permission, PutOptions, Txn, TxnOp};
use jiff::Timestamp;
use raftery_e2e::bare::Cluster;
use raftery_e2e::wait;
use serde::{Deserialize, Serialize};

use super::program::Backup;
use super::state::State;
use super::{TIMEOUT, put, single};

const PASSWORD: &str = "of the sample";
/// A process then stores its changes only when it stops.
const SLOW: &str = "--interval=1h";

/// An option of `restore`, with the result that it must have.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Moment {
    /// `None`: the newest revision.
    pub(super) option: Option<String>,
    pub(super) revision: i64,
    pub(super) state: State,
}

impl Moment {
    pub(super) fn flags(&self) -> Vec<&str> {
        self.option.as_deref().into_iter().collect()
    }
}

/// Returns a client of a cluster that has the last moment of the story, where authentication is on.
pub(super) async fn log_in(cluster: &Cluster, user: &str) -> Result<Client> {
    let options = ConnectOptions::new().with_user(user, PASSWORD);
    Ok(Client::connect(cluster.client_urls(), Some(options)).await?)
}

/// Three processes follow each other, and the last one takes a second base. Returns the moments in their order.
pub(super) async fn record(backup: &mut Backup) -> Result<Vec<Moment>> {
    backup
        .variables
        .push(("ETCDCTL_USER", format!("root:{PASSWORD}")));
    let (cluster, mut moments) = (single().await?, Vec::new());
    let mut client = cluster.nodes[0].client().await?;
    put(&cluster, 0..4).await?;
    put_with_lease(&mut client, 1, 3_600).await?;
    client.put([0, 0xff], [0x80, 0, b'\n'], None).await?;

    let runner = backup.follow(&cluster, &[SLOW]).await?;
    moments.extend(note(&mut client).await?);
    put(&cluster, 2..6).await?;
    // The changes then outweigh the first base.
    let large = String::from_iter(std::iter::repeat_with(fastrand::alphanumeric).take(3_000));
    client.put("large", large, None).await?;
    put_with_lease(&mut client, 2, 7_200).await?;
    client.user_add("root", PASSWORD, None).await?;
    client.user_grant_role("root", "root").await?;
    runner.stop().await?;
    moments.extend(note(&mut client).await?);

    let runner = backup.follow(&cluster, &[SLOW]).await?;
    let operations = [
        TxnOp::delete("key/0", None),
        TxnOp::put("key/1", "", None),
        TxnOp::put("txn", "x", None),
    ];
    client.txn(Txn::new().and_then(operations)).await?;
    let [inside_an_object, _] = note(&mut client).await?;
    client.compact(inside_an_object.revision, None).await?;
    moments.push(inside_an_object);
    client.lease_revoke(1).await?;
    client.role_add("reader").await?;
    client
        .role_grant_permission("reader", Permission::read("key/").with_prefix())
        .await?;
    runner.stop().await?;
    moments.extend(note(&mut client).await?);

    let runner = backup.start(&cluster, &[SLOW, "--base-bytes=1"])?;
    let is_verified = async || {
        ensure!(
            backup.objects("verified")?.len() == 3,
            "{}",
            runner.process.last_log_lines()
        );
        Ok(())
    };
    wait::until("both chains are verified", TIMEOUT, is_verified).await?;
    put(&cluster, 5..8).await?;
    client.user_add("app", PASSWORD, None).await?;
    client.user_grant_role("app", "reader").await?;
    let [last, _] = note(&mut client).await?;
    client.auth_enable().await?;
    runner.stop().await?;
    moments.push(Moment {
        option: None,
        ..last
    });

    // Retention would delete these, too.
    let points = backup.objects("point")?;
    points[..points.len() - 2]
        .iter()
        .try_for_each(std::fs::remove_file)?;
    Ok(moments)
}

async fn put_with_lease(client: &mut Client, id: i64, ttl_seconds: i64) -> Result<()> {
    client
        .lease_grant(ttl_seconds, Some(LeaseGrantOptions::new().with_id(id)))
        .await?;
    client
        .put(
            format!("leased/{id}"),
            "",
            Some(PutOptions::new().with_lease(id)),
        )
        .await?;
    Ok(())
}

/// Names the present state by its revision and by the time.
async fn note(client: &mut Client) -> Result<[Moment; 2]> {
    let (revision, state) = State::read(client).await?;
    let options = [
        format!("--revision={revision}"),
        format!("--time={}", Timestamp::now()),
    ];
    Ok(options.map(|option| Moment {
        option: Some(option),
        revision,
        state: state.clone(),
    }))
}
