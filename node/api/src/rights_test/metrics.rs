//! Who may learn the names and addresses of clients from the metrics.

use axum::body::Body;
use axum::http::Request;
use raftery_state::auth::{BACKUP_NAME, MONITORING_NAME};

use super::caller::{Caller, verified};
use super::{Users, put};
use crate::{NodeTls, ServiceRouter, Services, metrics_router};

async fn names_alice(port: &ServiceRouter, token: Option<&str>) -> bool {
    let mut request = Request::get("/metrics");
    if let Some(token) = token {
        request = request.header("authorization", token);
    }
    let Ok(answer) = port.call(request.body(Body::empty()).unwrap()).await;
    assert_eq!(answer.status(), 200);
    let page = axum::body::to_bytes(answer.into_body(), usize::MAX).await;
    String::from_utf8_lossy(&page.unwrap()).contains("alice")
}

#[tokio::test]
async fn only_root_and_monitoring_see_the_names_of_clients() {
    let users = Users::start().await;
    users.alice.must("KV/Put", put("a/1", 0)).await;
    let (member, token) = (&users.member, |it: &Caller| it.token.clone());
    for (token, sees) in [
        (None, false),
        (token(&users.bob), false),
        (token(&users.root), true),
    ] {
        assert_eq!(
            names_alice(&member.connect(None), token.as_deref()).await,
            sees
        );
    }
    let metrics = ServiceRouter::new(metrics_router(member.handle.clone(), NodeTls::default()));
    assert!(!names_alice(&metrics, None).await);
    for (name, sees) in [
        ("bob", false),
        (BACKUP_NAME, false),
        ("root", true),
        (MONITORING_NAME, true),
    ] {
        let certificate = verified(name).await;
        let metrics = metrics.clone().for_connection(certificate.clone(), "");
        for port in [metrics, member.connect(certificate)] {
            assert_eq!(names_alice(&port, None).await, sees, "{name}");
        }
    }
}
