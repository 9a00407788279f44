//! The rig's writer on the load generator's connections.

use std::collections::HashMap;

use anyhow::Result;
use bytes::Bytes;
use raftery_proto::etcdserverpb::PutRequest;
use raftery_rig::writer::{Protocol, Put, Settings, Writer};

use crate::wire::Connection;

/// Puts whose keys and values are functions of their sequence numbers.
pub(crate) struct Puts {
    pub(crate) key: Box<dyn Fn(u64) -> String>,
    pub(crate) value: Box<dyn Fn(u64) -> Bytes>,
    /// Connections that all clients of an endpoint share. For other endpoints, each opens its own.
    pub(crate) shared: HashMap<String, Connection>,
}

impl Puts {
    pub(crate) fn start(self, endpoints: Vec<String>, settings: Settings) -> Writer {
        Writer::start(self, endpoints, settings, |tasks, it| {
            tasks.spawn_local(it.run())
        })
    }
}

impl Protocol for Puts {
    type Connection = Connection;

    async fn connect(&self, endpoint: &str) -> Result<Connection> {
        match self.shared.get(endpoint) {
            Some(shared) => Ok(shared.clone()),
            None => Connection::open(endpoint, None).await,
        }
    }

    fn key(&self, _: usize, sequence: u64) -> String {
        (self.key)(sequence)
    }

    async fn put(&self, connection: &mut Connection, put: &Put) -> Result<i64> {
        let request = PutRequest {
            key: put.key.clone().into(),
            value: (self.value)(put.sequence),
            ..Default::default()
        };
        let answer = connection.put(&request).await?;
        Ok(answer.header.unwrap_or_default().revision)
    }
}
