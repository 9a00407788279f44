//! Looks up the names in clients' certificates, and the names of their addresses. A lookup blocks a thread and can't be
//! aborted, so handshakes share lookups.

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, ToSocketAddrs};
use std::time::{Duration, Instant};

use hickory_resolver::TokioResolver;
use hickory_resolver::proto::rr::RData;
use parking_lot::Mutex;
use tokio::sync::watch;

/// The pause between lookups of one name. It is short, since a restarted pod has a new address.
const LOOKUP_PAUSE: Duration = Duration::from_millis(100);
/// How long the last answer is used while lookups fail.
const ANSWER_AGE_MAX: Duration = Duration::from_secs(60);
/// How long a client whose address is in the last answer waits for a newer one.
const KNOWN_CLIENT_WAIT: Duration = Duration::from_millis(500);
const NAMES_MAX: usize = 1024;

type Lookup<T> = fn(&str) -> io::Result<Vec<T>>;

/// Runs at most one lookup for each name at a time.
pub(crate) struct Resolver<T> {
    lookup: Lookup<T>,
    names: Mutex<HashMap<String, watch::Sender<Record<T>>>>,
}

struct Record<T> {
    is_pending: bool,
    finished: Option<Instant>,
    answer: Option<(Instant, Vec<T>)>,
}

impl<T> Record<T> {
    const EMPTY: Self = Self {
        is_pending: false,
        finished: None,
        answer: None,
    };

    fn is_due(&self) -> bool {
        !self.is_pending && self.finished.is_none_or(|at| at.elapsed() >= LOOKUP_PAUSE)
    }

    fn contains(&self, is_wanted: impl Fn(&T) -> bool) -> bool {
        let answer = self.answer.as_ref();
        answer.is_some_and(|(at, all)| at.elapsed() < ANSWER_AGE_MAX && all.iter().any(is_wanted))
    }

    fn finish(&mut self, found: io::Result<Vec<T>>) {
        let now = Instant::now();
        self.is_pending = false;
        self.finished = Some(now);
        if let Ok(addresses) = found {
            self.answer = Some((now, addresses));
        }
    }
}

impl Resolver<IpAddr> {
    pub(crate) fn system() -> Self {
        Self::new(|name| {
            Ok((name, 0_u16)
                .to_socket_addrs()?
                .map(|own| own.ip())
                .collect())
        })
    }

    pub(crate) async fn has_address(&self, name: &str, address: IpAddr) -> bool {
        self.finds(name, |found| *found == address).await
    }
}

impl Resolver<String> {
    /// Creates a resolver that returns the names of an address.
    pub(crate) fn reverse() -> Self {
        Self::new(|address| {
            let address: IpAddr = address.parse().map_err(io::Error::other)?;
            // The runtime of a handshake may have no sockets.
            let mut runtime = tokio::runtime::Builder::new_current_thread();
            let found = runtime.enable_all().build()?.block_on(async {
                let resolver = TokioResolver::builder_tokio()?.build()?;
                resolver.reverse_lookup(address).await
            });
            let found = found.map_err(io::Error::other)?;
            let names = found.answers().iter().filter_map(|it| match &it.data {
                RData::PTR(name) => Some(name.0.to_ascii()),
                _ => None,
            });
            Ok(names.collect())
        })
    }
}

impl<T: Send + Sync + 'static> Resolver<T> {
    pub(crate) fn new(lookup: Lookup<T>) -> Self {
        Self {
            lookup,
            names: Mutex::default(),
        }
    }

    pub(crate) async fn finds(&self, name: &str, is_wanted: impl Fn(&T) -> bool) -> bool {
        let Some(mut record) = self.refresh(name) else {
            return false;
        };
        let is_known = record.borrow().contains(&is_wanted);
        let limit = if is_known {
            KNOWN_CLIENT_WAIT
        } else {
            Duration::MAX
        };
        let _ = tokio::time::timeout(limit, record.wait_for(|record| !record.is_pending)).await;
        record.borrow().contains(&is_wanted)
    }

    /// Starts a lookup if one is due. Returns `None` if too many are running.
    fn refresh(&self, name: &str) -> Option<watch::Receiver<Record<T>>> {
        let mut names = self.names.lock();
        if names.len() >= NAMES_MAX && !names.contains_key(name) {
            names.retain(|_, record| record.borrow().is_pending);
            if names.len() >= NAMES_MAX {
                return None;
            }
        }
        let record = names
            .entry(name.to_owned())
            .or_insert_with(|| watch::Sender::new(Record::EMPTY));
        if record.borrow().is_due() {
            record.send_modify(|record| record.is_pending = true);
            let (lookup, name, record) = (self.lookup, name.to_owned(), record.clone());
            tokio::task::spawn_blocking(move || {
                let found = lookup(&name);
                record.send_modify(|record| record.finish(found));
            });
        }
        Some(record.subscribe())
    }
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, Ipv6Addr};
    use std::sync::atomic::{AtomicUsize, Ordering};

    use futures::FutureExt;

    use super::*;

    const ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

    #[tokio::test]
    async fn lookups_are_shared_and_an_error_keeps_the_last_answer() {
        static CALLS: AtomicUsize = AtomicUsize::new(0);
        let resolver = Resolver::new(|_| match CALLS.fetch_add(1, Ordering::SeqCst) {
            0 => {
                std::thread::sleep(5 * LOOKUP_PAUSE);
                Ok(vec![ADDRESS])
            }
            1 => Err(io::ErrorKind::TimedOut.into()),
            _ => Ok(Vec::new()),
        });
        for _ in 0..10 {
            assert_eq!(resolver.has_address("a", ADDRESS).now_or_never(), None);
        }
        for (calls, expected) in [(1, true), (2, true), (3, false)] {
            assert_eq!(resolver.has_address("a", ADDRESS).await, expected);
            assert_eq!(CALLS.load(Ordering::SeqCst), calls);
            tokio::time::sleep(LOOKUP_PAUSE).await;
        }
    }

    #[tokio::test]
    async fn a_name_with_both_versions_of_ip_may_call_with_either() {
        const IPV6: IpAddr = IpAddr::V6(Ipv6Addr::LOCALHOST);
        let resolver = Resolver::new(|_| Ok(vec![IPV6, ADDRESS]));
        assert!(resolver.has_address("a", ADDRESS).await);
        assert!(resolver.has_address("a", IPV6).await);
        assert!(!resolver.has_address("a", "fd00::1".parse().unwrap()).await);
    }

    #[tokio::test]
    async fn the_number_of_names_is_limited() {
        let resolver = Resolver::new(|_| Ok(vec![ADDRESS]));
        for name in 0..=NAMES_MAX {
            assert!(resolver.has_address(&name.to_string(), ADDRESS).await);
        }
        assert!(resolver.names.lock().len() <= NAMES_MAX);
    }
}
