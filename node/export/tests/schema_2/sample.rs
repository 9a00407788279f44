//! What release e2a9e84 stored in MongoDB, and what its node and its `raftery` said about it.

use std::path::Path;

use mongodb::Client;
use mongodb::bson::{Document, doc};
use raftery_export::COLLECTIONS;
use serde_json::Value;

/// Reads a file of the samples. Crates at different depths of the checkout share this module.
pub(crate) fn read(name: &str) -> Vec<u8> {
    let parents = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors();
    let mut paths = parents.map(|parent| parent.join("tests/releases/e2a9e84").join(name));
    std::fs::read(paths.find(|path| path.exists()).unwrap()).unwrap()
}

pub(crate) fn json() -> Value {
    serde_json::from_slice(&read("mongodb.json")).unwrap()
}

/// Returns the documents or the indexes of a collection. Unlike [`Value`], a [`Document`] keeps the
/// order of the fields, on which the hashes depend.
pub(crate) fn stored(part: &str, collection: &str) -> Vec<Document> {
    let sample: Document = serde_json::from_slice(&read("mongodb.json")).unwrap();
    let all = sample.get_document(part).unwrap().get_array(collection);
    let document = |one: &mongodb::bson::Bson| one.as_document().unwrap().clone();
    all.unwrap().iter().map(document).collect()
}

/// Stores the documents and their indexes. The TTL indexes get the longest possible time, so that
/// the sample does not count as expired in a few years.
pub(crate) async fn load(uri: &str) {
    let database = Client::with_uri_str(uri).await.unwrap().database("raftery");
    for name in COLLECTIONS {
        let mut indexes = stored("indexes", name);
        for seconds in indexes
            .iter_mut()
            .filter_map(|index| index.get_mut("expireAfterSeconds"))
        {
            *seconds = i32::MAX.into();
        }
        let create = doc! { "createIndexes": name, "indexes": indexes };
        database.run_command(create).await.unwrap();
        let collection = database.collection::<Document>(name);
        collection
            .insert_many(stored("documents", name))
            .await
            .unwrap();
    }
}
