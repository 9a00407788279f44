//! Watches a kind that the operator can do without: its CRD or the permission to list it may be missing.

use std::fmt::Debug;
use std::future::ready;

use futures::{Stream, StreamExt};
use kube::runtime::WatchStreamExt;
use kube::runtime::reflector::Store;
use kube::runtime::watcher::{self, Event};
use kube::{Api, Resource};
use serde::de::DeserializeOwned;
use tracing::warn;

use super::cache::readable;
use super::trimmed::Trimmed;
use crate::error::format_error_chain;

const LIST_PAGE_SIZE: u32 = 100;

/// Returns the events for `store`. Retries for ever, and logs only the first error of an outage.
pub(crate) fn watch_optional<K>(
    api: Api<Trimmed<K>>,
    store: Store<K>,
) -> impl Stream<Item = Event<K>>
where
    K: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned + Send + Sync + 'static,
{
    let events = watcher::watcher(api, watcher::Config::default().page_size(LIST_PAGE_SIZE));
    // Each attempt begins with `Init`, which would reset the backoff.
    let (mut is_failing, mut awaits_list) = (false, false);
    let events = events.filter(move |event| {
        let is_repeated = awaits_list && matches!(event, Ok(Event::Init));
        if let Ok(event) = event {
            awaits_list = matches!(event, Event::Init);
        }
        ready(!is_repeated)
    });
    events.default_backoff().filter_map(move |event| {
        if let Some(error) = event.as_ref().err().filter(|_| !is_failing) {
            let (kind, error) = (K::kind(&()), format_error_chain(error));
            warn!(
                kind = &*kind,
                error, "cannot watch Kubernetes objects; this affects only RaftUsers"
            );
        }
        is_failing = event.is_err();
        ready(event.ok().and_then(|event| readable(event, &store)))
    })
}
