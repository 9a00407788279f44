//! Metadata of requests.

use raftery_e2e::outcome::Outcome;
use raftery_e2e::side_by_side::SideBySide;
use raftery_proto::etcdserverpb::{MemberListRequest, StatusRequest};
use tonic::Request;
use tonic::metadata::{Ascii, MetadataValue};

use super::{everything, put};

#[tokio::test(flavor = "multi_thread")]
pub(super) async fn metadata_is_understood_as_by_etcd() -> Outcome {
    let mut both = SideBySide::start(1).await?;
    for (name, value) in [
        ("hasleader", &b"true"[..]),
        ("hasleader", b"yes"),
        ("client-api-version", b"3.7.3"),
        ("client-api-version", b"3.7\xff"),
        // Without authentication, tokens don't matter.
        ("token", b"anything"),
        ("authorization", b"Bearer anything"),
        ("unknown", b"anything"),
    ] {
        let value = MetadataValue::<Ascii>::try_from(value)?;
        let what = format!("metadata {name}: {value:?}");
        both.compare(&what, async |system| {
            let read = system
                .call_with_metadata(with(everything(), name, &value))
                .await?;
            let write = system
                .call_with_metadata(with(put("a", "1"), name, &value))
                .await?;
            Ok((read, write))
        })
        .await;
        both.compare(&what, async |system| {
            system
                .call_with_metadata(with(MemberListRequest::default(), name, &value))
                .await
        })
        .await;
        both.compare(&what, async |system| {
            system
                .call_with_metadata(with(StatusRequest {}, name, &value))
                .await
        })
        .await;
    }
    Ok(())
}

fn with<T>(message: T, name: &'static str, value: &MetadataValue<Ascii>) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert(name, value.clone());
    request
}
