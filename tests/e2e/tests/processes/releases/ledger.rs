//! The ledgers of earlier releases give the same scores and the same documents, and this build continues them.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use mongodb::bson::{Document, doc};
use raftery_e2e::environment::checkout;
use raftery_e2e::mongo::{self, MongodbServer};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::{http, wait};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Sample, TIMEOUT, check_opens_whole};
use crate::ledger_verified::verify;

/// A collection in `mongodb.json`.
#[derive(Deserialize)]
struct Collection {
    documents: Vec<Document>,
    indexes: Vec<Document>,
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cluster_and_the_documents_of_63ef9bf_open_whole() -> Outcome {
    Ok(check_exported("63ef9bf/exported").await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cluster_and_the_documents_of_3616ba1_open_whole() -> Outcome {
    Ok(check_exported("3616ba1/exported").await?)
}

async fn check_exported(name: &str) -> Result<()> {
    let mut sample = Sample::unpack(name, 3).await?;
    let directory = sample.cluster.directory().to_owned();
    let stored = std::fs::read(directory.join("mongodb.json"))?;
    let stored: BTreeMap<String, Collection> = serde_json::from_slice(&stored)?;
    let mongodb = MongodbServer::start()?;
    let uri = mongodb.uri();
    let database = mongodb::Client::with_uri_str(&uri)
        .await?
        .database("raftery");
    let ping = async || Ok(database.run_command(doc! { "ping": 1 }).await?);
    wait::until("MongoDB responds", 4 * TIMEOUT, ping).await?;
    for (name, Collection { documents, indexes }) in &stored {
        (database.run_command(doc! { "createIndexes": name, "indexes": indexes })).await?;
        (database.collection::<Document>(name).insert_many(documents)).await?;
    }
    // The documents of the members name their cluster by its token.
    let token = stored["members"].documents[0].get_str("cluster")?;
    sample.cluster.set("initial-cluster-token", token);
    sample.cluster.export_to(&uri)?;
    check_opens_whole(&mut sample).await?;

    // Each new leader adds its scoring settings.
    wait::until("the export continues", 2 * TIMEOUT, async || {
        let (leader, status) = sample.cluster.leader(TIMEOUT).await?;
        let node = &sample.cluster.nodes[leader];
        // An idle cluster would hold its batches back.
        node.client().await?.put("awake", "", None).await?;
        let newest = mongo::newest_rows(&uri, "scorings", 1).await?;
        let term = mongo::number(newest.first().context("no settings")?, "term")?;
        ensure!(term.cast_unsigned() == status.term, "term {term}");
        Ok(())
    })
    .await?;
    for (name, collection) in &stored {
        let found = mongo::rows(&uri, name).await?;
        for document in &collection.documents {
            assert!(found.contains(document), "{name} has lost {document}");
        }
    }
    for node in &sample.cluster.nodes {
        let report = verify(node, &directory.join("mongodb-uri")).await?;
        assert_eq!(
            json!([report["differences"], report["gaps"]]),
            json!([[], []])
        );
        assert!(report["documents"].as_u64() > Some(stored["rewards"].documents.len() as u64));
        let status = node.admin()?.status().await?;
        assert_eq!(status.rolled_back, "", "{} has lost its vote", node.name);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_ledger_of_55d917d_keeps_scores_and_documents() -> Outcome {
    let mut sample = Sample::unpack("55d917d/idle", 3).await?;
    let directory = sample.cluster.directory().to_owned();
    let mongodb = MongodbServer::start()?;
    let (uri, uri_file) = (mongodb.uri(), directory.join("uri"));
    std::fs::write(&uri_file, &uri)?;
    sample.cluster.export_to(&uri)?;
    sample.start().await?;
    let old = &sample.expected.ledger;
    let last = old.last().context("no batches")?;
    for node in &sample.cluster.nodes {
        let (page, _) = wait::until("new batches are exported", 2 * TIMEOUT, async || {
            // An idle cluster would hold its batches back.
            node.client().await?.put("awake", "", None).await?;
            let (_, page) = http::get(&format!("{}/ledger?limit=1000", node.metrics_url())).await?;
            let page: Value = serde_json::from_str(&page)?;
            let is_exported =
                |row: &Value| row["index"].as_u64() <= page["exported_index"].as_u64();
            ensure!(
                items(&page["rows"]).any(|row| row["term"] != last["term"] && is_exported(row))
            );
            Ok(page)
        })
        .await?;
        assert_eq!(page["rows"][old.len() - 1]["chain"], last["chain"]);
        for member in (0..3).map(|at| &page["members"][at]) {
            let scores = json!([member["standing"]["fast"], member["standing"]["slow"]]);
            assert_eq!(
                scores,
                json!(released_scores(&page, &member["id"])?),
                "{member}"
            );
        }
        let report = verify(node, &uri_file).await?;
        assert_eq!(
            json!([report["differences"], report["gaps"]]),
            json!([[], []])
        );
        assert!(report["documents"].as_u64() > Some(6 * old.len() as u64));
    }
    // `verify` has compared each document with its hash, which covers all its bytes.
    let hashes = std::fs::read_to_string(checkout("tests/releases/55d917d/idle-hashes.txt"))?;
    let mut found = String::new();
    for collection in ["rewards", "intervals", "scorings"] {
        for row in mongo::rows(&uri, collection).await? {
            if Some(mongo::number(&row, "_id.index")?) <= last["index"].as_i64() {
                found += &format!("{:.16}\n", row.get_str("hash")?);
            }
        }
    }
    assert_eq!(found, hashes);
    Ok(())
}

/// Adds up a member's verdicts by the arithmetic of 55d917d, with its default settings.
fn released_scores(page: &Value, member: &Value) -> Result<[i64; 2]> {
    let is_slow = |verdict: &Value| match verdict["reason"].as_str().unwrap_or_default() {
        "heartbeats_missed" => verdict["points"] != 0,
        "unreachable" | "far_behind" | "slow_disk" | "slow_acknowledgements" | "slow_links" => true,
        _ => false,
    };
    let (mut fast, mut slow) = (1_000, 0);
    for row in items(&page["rows"]) {
        let own = || items(&row["verdicts"]).filter(|it| it["member"] == *member);
        let Some(points) = own()
            .filter_map(|it| it["points"].as_i64())
            .reduce(|a, b| a + b)
        else {
            continue;
        };
        let window_ms = row["window_ms"].as_i64().context("no length")?;
        fast = match own().any(is_slow) {
            true => 100_000.min(fast * 2),
            false => 1_000.max(fast - window_ms * 100_000 / 60_000),
        };
        slow += points * 1_000 - slow * window_ms / 865_800;
    }
    Ok([fast / 1_000, slow / 1_000])
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}
