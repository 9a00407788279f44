//! The facts about a request that only its service knows. The service notes them here, and the request's meter takes
//! them. Noting them takes no lock and copies no key.

use std::cell::RefCell;

use bytes::Bytes;

tokio::task_local! {
    static CURRENT: RefCell<Trace>;
}

#[derive(Default)]
pub(crate) struct Trace {
    /// The encoded request, once it has arrived.
    pub(crate) message: Option<Bytes>,
    /// The number of keys that it returned, counted, wrote or deleted.
    pub(crate) keys: Option<u64>,
    /// Sending a large response can make a request slow after its service has finished.
    pub(crate) has_large_response: bool,
    /// The subject of an administrative action that depends on the result of the request.
    pub(crate) subject: Option<Box<str>>,
}

/// Runs `call` with an empty trace. The trace is also available while a canceled `call` is dropped.
pub(crate) fn scope<F: Future>(call: F) -> impl Future<Output = F::Output> {
    CURRENT.scope(RefCell::default(), call)
}

pub(crate) fn note_message(message: Bytes) {
    note(|trace| trace.message = Some(message));
}

pub(crate) fn note_keys(keys: i64) {
    note(|trace| trace.keys = keys.try_into().ok());
}

pub(crate) fn note_large_response() {
    note(|trace| trace.has_large_response = true);
}

pub(crate) fn note_subject(subject: String) {
    note(|trace| trace.subject = Some(subject.into()));
}

/// Returns the trace of the enclosing [`scope`], and leaves an empty one.
pub(crate) fn take() -> Trace {
    CURRENT.try_with(RefCell::take).unwrap_or_default()
}

/// Does nothing outside of a [`scope`].
fn note(change: impl FnOnce(&mut Trace)) {
    let _ = CURRENT.try_with(|trace| change(&mut trace.borrow_mut()));
}
