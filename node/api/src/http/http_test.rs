use raftery_config::NodeConfig;
use raftery_replica::metrics::Metrics;
use tower::Service;

use super::*;
use crate::testing::TestMember;

async fn text(response: Response) -> (StatusCode, String) {
    let status = response.status();
    let bytes = axum::body::to_bytes(response.into_body(), usize::MAX)
        .await
        .expect("in memory");
    (status, String::from_utf8(bytes.to_vec()).expect("UTF-8"))
}

#[tokio::test]
async fn checks_can_be_listed_excluded_and_asked_alone() {
    let router = metrics_router(blank_node(), NodeTls::default());
    let no_reads = "exclude=linearizable_read&exclude=serializable_read";
    for (path, status, body) in [
        ("/livez", 200, "ok\n"),
        (
            "/livez?verbose&verbose=0&exclude=other",
            200,
            "[+]driver ok\n[+]serializable_read ok\nok\n",
        ),
        ("/livez?verbose&exclude=serializable_read", 200, "ok\n"),
        (
            "/livez/driver?verbose&exclude=driver",
            200,
            "[+]driver ok\nok\n",
        ),
        ("/livez/non_learner", 404, "404 page not found\n"),
        ("/readyz/non_learner", 200, "ok\n"),
        (&format!("/readyz?{no_reads}"), 200, "ok\n"),
        (
            "/readyz?exclude=linearizable_read&exclude=certificates",
            503,
            "[-]serializable_read failed: this node has no identity yet\n[+]non_learner ok\n\
             [+]data_corruption ok\nreadyz check failed\n",
        ),
        (
            "/readyz/serving",
            503,
            "[-]serving failed: this node has no identity yet\nreadyz check failed\n",
        ),
    ] {
        assert_eq!(
            ask(&router, "GET", path).await,
            (status, body.to_owned()),
            "{path}"
        );
    }
}

#[test]
fn health_accepts_every_query_that_etcd_accepts() {
    let parsed = |query: &str| {
        let uri = format!("/health{query}").parse().expect("a URI");
        let parsed: Result<Query<Vec<_>>, _> = Query::try_from_uri(&uri);
        let Query(pairs) = parsed.expect("never refused");
        HealthQuery::new(pairs)
    };
    for (query, serializable, excluded) in [
        ("", false, &[][..]),
        ("?serializable=true", true, &[]),
        ("?serializable=1", false, &[]),
        ("?serializable", false, &[]),
        (
            "?exclude=CORRUPT&exclude=NOSPACE",
            false,
            &["CORRUPT", "NOSPACE"],
        ),
        ("?exclude=&verbose&serializable=true", true, &[""]),
    ] {
        let expected = HealthQuery {
            serializable,
            excluded_alarms: excluded.iter().copied().map(str::to_owned).collect(),
        };
        assert_eq!(parsed(query), expected, "{query}");
    }
}

#[tokio::test]
async fn version_has_the_format_of_etcd() {
    let (_, body) = text(version().await).await;
    let expected = format!(
        r#"{{"etcdserver":"{ETCD_VERSION}","etcdcluster":"{ETCD_CLUSTER_VERSION}","storage":"{ETCD_CLUSTER_VERSION}"}}"#
    );
    assert_eq!(body, expected);
}

#[tokio::test]
async fn probes_share_a_recent_check() {
    let (shared, now) = (SharedResult::default(), Instant::now());
    assert!(shared.get(now, async { true }.boxed()).await);
    assert!(shared.get(now, async { false }.boxed()).await);
    let later = now + PROBE_CHECK_INTERVAL;
    assert!(!shared.get(later, async { false }.boxed()).await);
}

/// Returns the status and the body of the answer to a request.
async fn ask(router: &Router, method: &str, path: &str) -> (u16, String) {
    let request = axum::http::Request::builder().method(method).uri(path);
    let request = request.body(axum::body::Body::empty()).expect("a request");
    let answer = router.clone().call(request).await.expect("an answer");
    let (status, body) = text(answer).await;
    (status.as_u16(), body)
}

fn blank_node() -> Handle {
    let (metrics, assignments) = (Arc::new(Metrics::new()), tokio::sync::mpsc::channel(1).0);
    Handle::new(NodeConfig::default(), 1, metrics, assignments)
}

#[tokio::test]
async fn a_quarantined_member_is_alive_but_not_healthy() {
    let member = TestMember::start().await.quarantined_copy().await;
    let router = metrics_router(member.handle.clone(), NodeTls::default());
    for (path, status, text) in [
        ("/livez", 200, "ok"),
        ("/metrics", 200, "\nraftery_member_quarantined 1\n"),
        ("/health", 503, "is quarantined"),
        ("/health?serializable=true", 503, "is quarantined"),
        ("/readyz/serializable_read", 503, "is quarantined"),
        ("/readyz/data_corruption", 503, "is quarantined"),
        (
            "/trafficz",
            503,
            "shedding failed: this member is quarantined",
        ),
    ] {
        let (found, page) = ask(&router, "GET", path).await;
        assert!(
            found == status && page.contains(text),
            "{path}: {found} {page}"
        );
    }
}

#[tokio::test]
async fn load_balancers_get_the_real_status_with_every_method() {
    let member = TestMember::start().await;
    for (handle, status) in [(member.handle.clone(), 200), (blank_node(), 503)] {
        let clients = crate::client_http_router(handle.clone(), NodeTls::default());
        let probes = probe_router(handle, NodeTls::default());
        for method in ["GET", "HEAD", "OPTIONS"] {
            for (router, path) in [
                (&clients, "/health"),
                (&clients, "/readyz"),
                (&probes, "/readyz"),
            ] {
                assert_eq!(ask(router, method, path).await.0, status, "{method} {path}");
            }
            assert_eq!(ask(&probes, method, "/livez").await.0, 200, "{method}");
        }
        assert_eq!(ask(&clients, "OPTIONS", "/").await.0, status);
        assert_eq!(ask(&clients, "GET", "/").await.0, 404);
        assert_eq!(ask(&clients, "POST", "/health").await.0, 405);
    }
}

#[tokio::test]
async fn a_parser_of_the_classic_text_format_reads_every_line() {
    let member = TestMember::start().await;
    let page = metrics_page(member.handle.clone(), NodeTls::default(), Login::Anonymous).await;
    let (page, mut names) = (std::str::from_utf8(&page).expect("UTF-8"), Vec::new());
    for line in page.lines() {
        if let Some(rest) = line.strip_prefix("# TYPE ") {
            let (name, kind) = rest.split_once(' ').expect("a name and a type");
            assert!(["counter", "gauge", "histogram"].contains(&kind), "{line}");
            assert!(!names.contains(&name), "{name} comes twice");
            names.push(name);
        } else if !line.starts_with("# HELP ") {
            let (name, typed) = (line.split(['{', ' ']).next(), names[names.len() - 1]);
            let parts = ["", "_bucket", "_sum", "_count"];
            let is_typed = parts
                .iter()
                .any(|part| name == Some(&format!("{typed}{part}")));
            assert!(is_typed, "the type before it is of {typed}: {line}");
        }
    }
    for line in [
        "etcd_server_version{server_version=\"3.7.3\"} 1",
        "etcd_cluster_version{cluster_version=\"3.7\"} 1",
        "etcd_server_has_leader 1",
        "# TYPE raftery_build_info gauge",
    ] {
        assert!(page.lines().any(|it| it == line), "{line} in\n{page}");
    }
}
