//! The crate `etcd-client`, with all members as endpoints.

use std::time::Duration;

use anyhow::{Context, Result};
use etcd_client::{
    Client, EventType, LockOptions, ProclaimOptions, PutOptions, ResignOptions, WatchOptions,
};
use raftery_e2e::bare::Cluster;
use raftery_e2e::etcd;
use raftery_e2e::outcome::Outcome;

/// A client that hasn't got a lock after this time is waiting for it.
const WAITING: Duration = Duration::from_millis(300);
const TTL_SECONDS: i64 = 60;

#[tokio::test(flavor = "multi_thread")]
async fn the_rust_client_watches_leases_locks_and_elects() -> Outcome {
    let cluster = Cluster::started(3).await?;
    let mut client = etcd::client(&cluster.client_urls()).await?;
    watch(&mut client).await?;
    lease(&mut client).await?;
    lock(&mut client).await?;
    elect(&mut client).await?;
    Ok(())
}

async fn watch(client: &mut Client) -> Result<()> {
    let options = WatchOptions::new().with_prefix().with_prev_key();
    let mut stream = client.watch("watched/", Some(options)).await?;
    let created = stream.message().await?.context("the stream ended")?;
    assert!(created.created());
    client.put("watched/a", "1", None).await?;
    client.put("watched/a", "2", None).await?;
    client.delete("watched/a", None).await?;
    let mut seen = Vec::new();
    while seen.len() < 3 {
        let message = stream.message().await?.context("the stream ended")?;
        for event in message.events() {
            let previous = event.prev_kv().map(|pair| pair.value().to_vec());
            seen.push((event.event_type(), previous));
        }
    }
    let expected = [
        (EventType::Put, None),
        (EventType::Put, Some(b"1".to_vec())),
        (EventType::Delete, Some(b"2".to_vec())),
    ];
    assert_eq!(seen, expected);
    stream.cancel(created.watch_id()).await?;
    let canceled = stream.message().await?.context("the stream ended")?;
    assert!(canceled.canceled());
    Ok(())
}

async fn lease(client: &mut Client) -> Result<()> {
    let id = client.lease_grant(TTL_SECONDS, None).await?.id();
    let options = PutOptions::new().with_lease(id);
    client.put("leased", "1", Some(options)).await?;
    let (mut keeper, mut renewals) = client.lease_keep_alive(id).await?;
    keeper.keep_alive().await?;
    let renewed = renewals.message().await?.context("the stream ended")?;
    assert_eq!(renewed.id(), id);
    // A renewal that takes long on a busy machine grants a few seconds less.
    assert!((TTL_SECONDS - 5..=TTL_SECONDS).contains(&renewed.ttl()));
    client.lease_revoke(id).await?;
    assert_eq!(client.get("leased", None).await?.count(), 0);
    Ok(())
}

async fn lock(client: &mut Client) -> Result<()> {
    let first = client.lock("name", None).await?;
    let id = client.lease_grant(TTL_SECONDS, None).await?.id();
    let mut other = client.clone();
    let options = LockOptions::new().with_lease(id);
    let mut second = Box::pin(other.lock("name", Some(options)));
    let waiting = tokio::time::timeout(WAITING, &mut second).await;
    assert!(waiting.is_err(), "two clients have the lock");
    client.unlock(first.key()).await?;
    let second = second.await?;
    assert_eq!(second.key(), format!("name/{id:x}").as_bytes());
    Ok(())
}

async fn elect(client: &mut Client) -> Result<()> {
    let id = client.lease_grant(TTL_SECONDS, None).await?.id();
    let won = client.campaign("post", "first", id).await?;
    let leader = won.leader().context("the answer names no leader")?.clone();
    let mut observed = client.observe("post").await?;
    let value = async |stream: &mut etcd_client::ObserveStream| -> Result<Vec<u8>> {
        let message = stream.message().await?.context("the stream ended")?;
        Ok(message
            .kv()
            .context("the message has no key")?
            .value()
            .to_vec())
    };
    assert_eq!(value(&mut observed).await?, b"first");
    let options = ProclaimOptions::new().with_leader(leader.clone());
    client.proclaim("second", Some(options)).await?;
    assert_eq!(value(&mut observed).await?, b"second");
    client
        .resign(Some(ResignOptions::new().with_leader(leader)))
        .await?;
    assert!(client.leader("post").await.is_err(), "nobody leads");
    Ok(())
}
