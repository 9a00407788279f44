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

use crate::wire::Connection;

/// Pause of a reader between an answer and its next read.
const READ_PAUSE: Duration = Duration::from_millis(5);

/// Running readers. They stop when this is dropped.
pub(crate) struct Readers {
    counts: Rc<ReadCounts>,
    _tasks: JoinSet<()>,
}

#[derive(Default)]
struct ReadCounts {
    answered: Cell<u64>,
    stale: Cell<u64>,
}

impl Readers {
    /// Starts the readers. They compare their revisions with those of the writer's puts.
    pub(crate) fn start(endpoints: &[String], deadline: Duration, writer: &Rc<Writer>) -> Self {
        let counts = Rc::new(ReadCounts::default());
        let mut tasks = JoinSet::new();
        for endpoint in endpoints {
            let reader = Reader {
                endpoint: endpoint.clone(),
                deadline,
                writer: Rc::clone(writer),
                counts: Rc::clone(&counts),
            };
            tasks.spawn_local(reader.read());
        }
        Self {
            counts,
            _tasks: tasks,
        }
    }

    /// Returns the number of stale answers and of all answers since the last call.
    pub(crate) fn take_counts(&self) -> (u64, u64) {
        (self.counts.stale.take(), self.counts.answered.take())
    }
}

struct Reader {
    endpoint: String,
    deadline: Duration,
    writer: Rc<Writer>,
    counts: Rc<ReadCounts>,
}

impl Reader {
    async fn read(self) {
        let mut connection = None;
        loop {
            let before = self.writer.history().revision;
            let read = read_revision(&mut connection, &self.endpoint);
            match tokio::time::timeout(self.deadline, read).await {
                Ok(Ok(revision)) => {
                    let counts = &self.counts;
                    counts.answered.set(counts.answered.get() + 1);
                    counts
                        .stale
                        .set(counts.stale.get() + u64::from(revision < before));
                }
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
