//! The example queries that a playground runs in MongoDB, because its user may have no client.

use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use mongodb::Client;
use mongodb::bson::{Bson, Document, doc};
use mongodb::error::ErrorKind;
use raftery_export::{MEMBERS_COLLECTION, REWARDS_COLLECTION};

use crate::archive::Mongodb;

const TIMEOUT: Duration = Duration::from_secs(10);

/// Returns each query as `mongosh` accepts it, followed by its result.
pub(crate) async fn query(mongodb: &Mongodb, lineage: u64) -> Result<String> {
    // Its errors are worded for users, and never quote the connection string.
    mongodb.check().await?;
    let filter = doc! { "$match": { "_id.lineage": format!("{lineage:016x}"), "kind": "penalty" } };
    let latest = vec![
        filter.clone(),
        doc! { "$sort": { "at": -1, "points": 1 } },
        doc! { "$limit": 1 },
    ];
    let sums = vec![
        filter,
        doc! { "$group": { "_id": { "lineage": "$_id.lineage", "member": "$member" }, "points": { "$sum": "$points" }, "reasons": { "$addToSet": "$reason" } } },
        doc! { "$lookup": { "from": MEMBERS_COLLECTION, "localField": "_id", "foreignField": "_id", "as": "member" } },
        doc! { "$project": { "_id": 0, "name": { "$first": "$member.name" }, "points": "$points", "reasons": "$reasons" } },
        doc! { "$sort": { "points": 1 } },
    ];
    let found = tokio::time::timeout(TIMEOUT, aggregate(mongodb, [&latest, &sums])).await;
    let [penalty, members] = found.context("MongoDB did not respond in time")??;
    let penalty = penalty.first().context(
        "MongoDB has no penalty of this cluster yet. Type `slow`, and try again after a few seconds. If the export \
         fails, the console's page Overview says why.",
    )?;
    Ok(format!(
        "// The latest penalty\n{}\n{penalty:#}\n\n// The penalties of each member\n{}\n{}",
        shell_command(&latest),
        shell_command(&sums),
        Vec::from_iter(members.iter().map(Bson::to_string)).join("\n")
    ))
}

/// Returns only the first batch of each result, which holds 101 documents.
async fn aggregate(mongodb: &Mongodb, pipelines: [&Vec<Document>; 2]) -> Result<[Vec<Bson>; 2]> {
    let uri = raftery_fs::Text::read(&mongodb.uri_file, raftery_fs::CREDENTIALS_MIB_MAX)?;
    let client = Client::with_uri_str(uri.text.trim()).await?;
    let database = (client.default_database()).unwrap_or_else(|| client.database("raftery"));
    let mut results = [Vec::new(), Vec::new()];
    for (result, pipeline) in results.iter_mut().zip(pipelines) {
        let command = doc! { "aggregate": REWARDS_COLLECTION, "pipeline": pipeline, "cursor": {} };
        let response = database.run_command(command).await;
        let response = response.map_err(|error| match *error.kind {
            ErrorKind::Command(refusal) => anyhow!(
                "MongoDB has refused the query ({}). Its user must be allowed to read the collections \
                 {REWARDS_COLLECTION} and {MEMBERS_COLLECTION}.",
                refusal.code_name
            ),
            other => anyhow!("cannot query MongoDB: {other}"),
        })?;
        result.clone_from(response.get_document("cursor")?.get_array("firstBatch")?);
    }
    Ok(results)
}

fn shell_command(pipeline: &[Document]) -> String {
    let stages = Vec::from_iter(pipeline.iter().map(Document::to_string)).join(",\n  ");
    format!("db.{REWARDS_COLLECTION}.aggregate([\n  {stages}\n])")
}
