//! Decides whether a watch or keep-alive stream may end, so that its client resumes it on another connection.
//!
//! etcd never ends a healthy stream. So a stream moves only if its application can't notice that.

use std::sync::Arc;
use std::time::Duration;

use axum::http::HeaderMap;
use raftery_login::Logins;
use tokio_util::sync::CancellationToken;
use tonic::Status;

/// The header in which Go's client sends its version, such as `3.5`. Most other clients pass the end of a stream to
/// their application.
pub(crate) const GO_CLIENT_VERSION: &str = "client-api-version";
/// A token must stay valid for this time, because resuming at a slow member may take several attempts.
const TOKEN_MARGIN: Duration = Duration::from_secs(30);

/// The revision at which a client resumes a watch after a progress notification.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Resumption {
    /// The revision of the notification, whose events the client then gets again. Go's client does this before
    /// 3.4.24 and 3.5.8, and its header has no patch version.
    AtNotification,
    AfterNotification,
}

impl Resumption {
    /// Returns `None` for clients that may not resume a stream by themselves.
    fn of(headers: &HeaderMap) -> Option<Self> {
        let mut numbers = headers.get(GO_CLIENT_VERSION)?.to_str().ok()?.split('.');
        let mut next = || numbers.next()?.parse::<u32>().ok();
        match (next()?, next()?) {
            (3, 4 | 5) => Some(Self::AtNotification),
            (3, 6..) => Some(Self::AfterNotification),
            _ => None,
        }
    }
}

/// The conditions under which one stream moves. It travels in the extensions of the request, and is absent if the client
/// doesn't resume streams.
#[derive(Clone)]
pub(crate) struct StreamMove {
    pub(crate) resumption: Resumption,
    /// Cancelled when the connection has got GOAWAY.
    sent_away: CancellationToken,
    logins: Arc<Logins>,
    token: Option<Arc<[u8]>>,
}

impl StreamMove {
    pub(crate) fn new(
        headers: &HeaderMap,
        sent_away: &CancellationToken,
        logins: &Arc<Logins>,
        token: Option<&[u8]>,
    ) -> Option<Self> {
        Some(Self {
            resumption: Resumption::of(headers)?,
            sent_away: sent_away.clone(),
            logins: Arc::clone(logins),
            token: token.map(Arc::from),
        })
    }

    pub(crate) fn of<M>(request: &tonic::Request<M>) -> Option<Self> {
        request.extensions().get().cloned()
    }

    /// Completes when the connection has been sent away.
    pub(crate) async fn wanted(&self) {
        self.sent_away.cancelled().await;
    }

    /// Returns true if the connection has been sent away, and any member would accept the stream's token. A stream
    /// outlives its token, and a client with a fixed token can't get another one.
    pub(crate) fn is_due(&self) -> bool {
        let is_accepted = |token| self.logins.is_valid_everywhere(token, TOKEN_MARGIN);
        self.sent_away.is_cancelled() && self.token.as_deref().is_none_or(is_accepted)
    }
}

/// Returns the error after which a client resumes its stream.
pub(crate) fn moved() -> Status {
    Status::unavailable("etcdserver: this member is slow: resume the stream on a new connection")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_versions_of_the_go_client_resume() {
        for (version, expected) in [
            ("3.3", None),
            ("3.4", Some(Resumption::AtNotification)),
            ("3.5.21", Some(Resumption::AtNotification)),
            ("3.6", Some(Resumption::AfterNotification)),
            ("3.10", Some(Resumption::AfterNotification)),
            ("4.0", None),
            ("unknown", None),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(GO_CLIENT_VERSION, version.parse().unwrap());
            assert_eq!(Resumption::of(&headers), expected, "{version}");
        }
        assert_eq!(Resumption::of(&HeaderMap::new()), None);
    }
}
