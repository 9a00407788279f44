//! Puts at a constant rate.

use std::cell::{Cell, OnceCell};
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Result, bail};
use fastrand::Rng;
use raftery_proto::etcdserverpb::PutRequest;
use tokio::task::JoinSet;
use tokio::time::{Instant, interval_at};

use crate::keys::Keys;
use crate::wire::{CallError, Connection};

/// Each has one request at a time. A caller that is behind catches up.
const CALLERS: u32 = 256;

/// Writes until it is dropped.
pub(super) struct PacedLoad {
    puts: Rc<Cell<u64>>,
    first_error: Rc<OnceCell<CallError>>,
    callers: JoinSet<()>,
}

impl PacedLoad {
    pub(super) async fn start(
        endpoints: &[String],
        keys: &Rc<Keys>,
        puts_per_second: u32,
    ) -> Result<Self> {
        let mut connections = Vec::new();
        for endpoint in endpoints {
            connections.push(Connection::open(endpoint, None).await?);
        }
        let mut load = Self {
            puts: Rc::default(),
            first_error: Rc::default(),
            callers: JoinSet::new(),
        };
        let (now, step) = (Instant::now(), Duration::from_secs(1) / puts_per_second);
        for (number, mut connection) in (0..CALLERS).zip(connections.into_iter().cycle()) {
            let (keys, puts, first_error) = (
                Rc::clone(keys),
                Rc::clone(&load.puts),
                Rc::clone(&load.first_error),
            );
            let (mut ticks, mut random) =
                (interval_at(now + step * number, step * CALLERS), Rng::new());
            load.callers.spawn_local(async move {
                while first_error.get().is_none() {
                    ticks.tick().await;
                    let request = PutRequest {
                        key: keys.key(random.usize(..keys.count())),
                        value: keys.value(&mut random),
                        ..Default::default()
                    };
                    match connection.put(&request).await {
                        Ok(_) => puts.set(puts.get() + 1),
                        Err(error) => drop(first_error.set(error)),
                    }
                }
            });
        }
        Ok(load)
    }

    /// Returns the number of puts so far. Fails if one has.
    pub(super) fn puts(&self) -> Result<u64> {
        match self.first_error.get() {
            Some(error) => bail!("a put has failed: {error}"),
            None => Ok(self.puts.get()),
        }
    }
}
