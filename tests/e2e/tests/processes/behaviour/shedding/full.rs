//! A client that gets GOAWAY may keep its streams and open a second connection, for which a full member has no memory.

use std::time::Duration;

use anyhow::{Context, ensure};
use bytes::Bytes;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::wait;
use tokio::time::sleep;

use super::{TIMEOUT, start, while_shedding};
use crate::shares::raw_client::RawClient;

const WATCH: &str = "/etcdserverpb.Watch/Watch";
/// With three streams each, they take most of 16 MiB, but less than half of the port's connections.
const CLIENTS: usize = 150;
/// A member with room has sent all its clients away by then.
const DEPARTURE_TIME: Duration = Duration::from_secs(6);

#[tokio::test(flavor = "multi_thread")]
async fn a_full_member_keeps_clients_until_it_has_room() -> Outcome {
    let flags = [
        ("shed-clients", "goaway"),
        ("pool-memory-bytes", "16777216"),
    ];
    let (cluster, _, bad) = start(&flags).await?;
    let (node, mut clients) = (&cluster.nodes[bad], Vec::new());
    for _ in 0..CLIENTS {
        let (client, mut streams) = (RawClient::connect(node).await?, Vec::new());
        for _ in 0..3 {
            streams.push(client.send(WATCH, &[], Bytes::new(), false).await?);
        }
        clients.push((client, streams));
    }
    let ask =
        async |client: &RawClient| client.send(WATCH, &[], Bytes::new(), true).await.map(drop);
    while_shedding(node, async {
        sleep(DEPARTURE_TIME).await;
        for (client, _) in &clients {
            ask(client).await.context("a client was sent away")?;
        }
        clients.truncate(1);
        wait::until("the last client is sent away", TIMEOUT, async || {
            ensure!(ask(&clients[0].0).await.is_err(), "it got no GOAWAY");
            Ok(())
        })
        .await?;
        Ok(())
    })
    .await?;
    Ok(())
}
