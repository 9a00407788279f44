//! A MongoDB for tests, and access to the exported rows.

use std::time::Duration;

use anyhow::{Context, Result};
use futures::TryStreamExt;
use mongodb::bson::{Document, doc};
use mongodb::options::ClientOptions;
pub use raftery_rig::mongodb::{MongodbServer, uri};
pub use raftery_rig::proxy::CuttingProxy;

const DATABASE: &str = "raftery";

/// Replaces the host of a connection string by a port of this machine.
pub fn with_local_port(uri: &str, port: u16) -> Result<String> {
    let (user, rest) = uri.split_once('@').context("the URI contains no user")?;
    let (_, options) = rest
        .split_once('/')
        .context("the URI contains no database")?;
    Ok(format!("{user}@127.0.0.1:{port}/{options}"))
}

/// Reads all documents of a collection, in the order of the ledger.
pub async fn rows(uri: &str, collection: &str) -> Result<Vec<Document>> {
    newest_rows(uri, collection, 0).await
}

/// Reads the last `limit` documents of a collection (0: all), in the order of the ledger.
pub async fn newest_rows(uri: &str, collection: &str, limit: i64) -> Result<Vec<Document>> {
    let mut options = ClientOptions::parse(uri).await?;
    options.server_selection_timeout = Some(Duration::from_secs(2));
    let client = mongodb::Client::with_options(options)?;
    let found = client
        .database(DATABASE)
        .collection::<Document>(collection)
        .find(doc! {})
        .sort(doc! { "_id.index": -1, "_id.ordinal": -1 })
        .limit(limit)
        .await
        .with_context(|| format!("cannot read {DATABASE}.{collection}"))?;
    let mut rows: Vec<Document> = found.try_collect().await?;
    rows.reverse();
    client.shutdown().await;
    Ok(rows)
}

/// Returns an integer field of a document, regardless of its integer type in MongoDB.
pub fn number(row: &Document, path: &str) -> Result<i64> {
    let mut document = row;
    let (parents, last) = path.rsplit_once('.').unwrap_or(("", path));
    for parent in parents.split('.').filter(|parent| !parent.is_empty()) {
        document = document.get_document(parent)?;
    }
    let value = document
        .get(last)
        .with_context(|| format!("no field {path} in {row}"))?;
    match (value.as_i64(), value.as_i32()) {
        (Some(number), _) => Ok(number),
        (_, Some(number)) => Ok(i64::from(number)),
        (None, None) => anyhow::bail!("{path} isn't an integer: {value}"),
    }
}
