//! Readers that detect stale answers. Each member has one reader, which reads continuously.
//!
//! A linearizable read reflects every put that was acknowledged before the read was sent. So its
//! revision must be at least the highest revision that any put had returned by then.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use anyhow::Result;
use raftery_proto::etcdserverpb::RangeRequest;
use raftery_rig::writer::Writer;
use tokio::task::JoinSet;

use super::clients::FAILOVER_TIMEOUT;
use crate::wire::Connection;

/// Pause of a reader between an answer and its next read.
const READ_PAUSE: Duration = Duration::from_millis(5);

/// Running readers. They stop when this is dropped.
pub(crate) struct Readers {
    stale: Rc<Cell<u64>>,
    _tasks: JoinSet<()>,
}

impl Readers {
    /// Starts the readers. They compare their revisions with those of the writer's puts.
    pub(crate) fn start(endpoints: &[String], writer: &Rc<Writer>) -> Self {
        let stale = Rc::default();
        let mut tasks = JoinSet::new();
        for endpoint in endpoints {
            let reader = Reader {
                endpoint: endpoint.clone(),
                writer: Rc::clone(writer),
                stale: Rc::clone(&stale),
            };
            tasks.spawn_local(reader.read());
        }
        Self {
            stale,
            _tasks: tasks,
        }
    }

    /// Returns the number of stale answers since the last call.
    pub(crate) fn take_stale(&self) -> u64 {
        self.stale.take()
    }
}

struct Reader {
    endpoint: String,
    writer: Rc<Writer>,
    stale: Rc<Cell<u64>>,
}

impl Reader {
    async fn read(self) {
        let mut connection = None;
        loop {
            let before = self.writer.history().revision;
            let read = read_revision(&mut connection, &self.endpoint);
            match tokio::time::timeout(FAILOVER_TIMEOUT, read).await {
                Ok(Ok(revision)) => self
                    .stale
                    .set(self.stale.get() + u64::from(revision < before)),
                Ok(Err(_)) | Err(_) => connection = None,
            }
            tokio::time::sleep(READ_PAUSE).await;
        }
    }
}

async fn read_revision(connection: &mut Option<Connection>, endpoint: &str) -> Result<i64> {
    let open = match connection {
        Some(open) => open,
        None => connection.insert(Connection::open(endpoint, None).await?),
    };
    let request = RangeRequest {
        key: "stale?".into(),
        ..Default::default()
    };
    let answer = open.range(&request).await?;
    Ok(answer.header.unwrap_or_default().revision)
}
