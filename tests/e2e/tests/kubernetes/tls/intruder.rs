//! Tries every port from a pod that has no credentials, or stolen ones. The development cluster
//! enforces no NetworkPolicies, so only TLS stands in the way.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use raftery_config::OPERATOR_COMMON_NAME;
use raftery_e2e::kube::{RaftCluster, SERVER_NAME, ip};
use raftery_e2e::mongo;
use raftery_e2e::operator::Installation;
use raftery_e2e::pki::{LIFETIME, profile};
use raftery_e2e::pods::{Disk, Network};
use raftery_tls::{Authority, Http, Identity, Settings, Source, Tls, Trust, Usage, valid_for};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;

const PROBES: [&str; 4] = ["/livez", "/readyz", "/livez?verbose", "/readyz?verbose"];
const OTHER_PATHS: [&str; 6] = [
    "/", "/metrics", "/ledger", "/health", "/healthz", "/version",
];
const REPLY_LIMIT: Duration = Duration::from_secs(20);
/// The first byte of a TLS record that ends a handshake.
const TLS_ALERT: char = '\x15';
/// MongoDB answers any `GET` with this sentence, even if it requires TLS.
const MONGODB_REFUSAL: &str =
    "It looks like you are trying to access MongoDB over HTTP on the native driver port.";

pub(super) async fn check(demo: &RaftCluster) -> Result<()> {
    let intruder = Network::of_new_pod(&demo.kube, "intruder", "run=intruder").await?;
    for pod in &demo.pods().await? {
        let probes = intruder.run(check_all_ports(pod))?;
        ensure!(probes == PROBES, "{} answers {probes:?}", pod.name_any());
    }
    let operator = Installation::MAIN.active_replica().await?;
    let probes = intruder.run(check_all_ports(&operator))?;
    let expected = [&PROBES[..], &["/healthz"]].concat();
    ensure!(probes == expected, "the operator answers {probes:?}");
    check_mongodb(demo, &intruder).await?;
    check_stolen_keys(demo, &intruder).await
}

/// Fails if a port reveals more than the result of a probe. Returns the paths that were answered.
async fn check_all_ports(pod: &Pod) -> Result<Vec<&'static str>> {
    let foreign = Authority::generate("foreign", valid_for(LIFETIME))?;
    let forged = foreign.issue(&profile(OPERATOR_COMMON_NAME, &[], Usage::Both))?;
    for certificate in [None, Some(forged.combined())] {
        let open = open_ports(pod, certificate).await?;
        ensure!(
            open.is_empty(),
            "{} admits strangers on {open:?}",
            pod.name_any()
        );
    }
    let mut answered = Vec::new();
    for address in addresses(pod)? {
        for path in PROBES.into_iter().chain(OTHER_PATHS) {
            let reply = get(address, None, path).await?;
            let is_harmless = match reply
                .split_once("\r\n\r\n")
                .map(|(head, body)| (head, body.trim()))
            {
                None => reply.is_empty() || reply.starts_with(TLS_ALERT),
                Some((_, "ok" | "not ok")) => {
                    answered.push(path);
                    true
                }
                Some((head, "")) => head.contains(" 404 "),
                Some((_, body)) => body == MONGODB_REFUSAL,
            };
            ensure!(is_harmless, "{address}{path} answers {reply:?}");
        }
    }
    Ok(answered)
}

/// Even the password is useless without the certificate.
async fn check_mongodb(demo: &RaftCluster, intruder: &Network) -> Result<()> {
    let pod = demo.kube.objects().get("demo-mongodb-0").await?;
    ensure!(intruder.run(check_all_ports(&pod))?.is_empty());
    let [certificate] = demo.secrets().values("mongodb-tls", ["client.pem"]).await?;
    assert_eq!(intruder.run(open_ports(&pod, Some(certificate)))?, [27017]);
    let [uri] = demo.secrets().values("mongodb", ["uri"]).await?;
    let plaintext = uri.replace("tls=true", "tls=false");
    let rows = intruder.run(mongo::rows(&plaintext, "rewards"));
    ensure!(rows.is_err(), "MongoDB accepts plaintext");
    Ok(())
}

/// Each key opens only the ports that it is meant for, and that of a member only from its own pod.
async fn check_stolen_keys(demo: &RaftCluster, intruder: &Network) -> Result<()> {
    let (owner, victim) = (&Network::of(&demo.pod(0).await?)?, demo.pod(1).await?);
    let (disk, secrets) = (Disk::of(demo, 0).await?, demo.secrets());
    let [peer, server] = [
        disk.read("data/tls/peer.pem")?,
        disk.read("data/tls/client.pem")?,
    ];
    let client = secrets
        .values("client", ["tls.crt", "tls.key"])
        .await?
        .concat();
    let admin = secrets
        .values("admin", ["tls.crt", "tls.key"])
        .await?
        .concat();
    for (what, key, network, expected) in [
        ("a client's key", client, intruder, vec![2379, 2383]),
        ("a peer key in its own pod", peer.clone(), owner, vec![2380]),
        ("a peer key in another pod", peer, intruder, vec![]),
        ("the key of a client port", server, owner, vec![]),
        ("the key of the admin ports", admin, owner, vec![]),
    ] {
        let open = network.run(open_ports(&victim, Some(key)))?;
        ensure!(
            open == expected,
            "{what} opens {open:?} instead of {expected:?}"
        );
    }
    Ok(())
}

/// Returns the ports that send anything over TLS to a client with this certificate and key.
async fn open_ports(pod: &Pod, pem: Option<String>) -> Result<Vec<u16>> {
    let identity = pem.map(Source::Pem).map(|key| Identity {
        certificate: key.clone(),
        key,
    });
    let tls = Tls::new(Settings {
        identity,
        trust: Trust::Anyone,
        ..Settings::default()
    })?;
    let mut open = Vec::new();
    for address in addresses(pod)? {
        if !get(address, Some(&tls), "/version").await?.is_empty() {
            open.push(address.port());
        }
    }
    Ok(open)
}

fn addresses(pod: &Pod) -> Result<Vec<SocketAddr>> {
    let (ip, ports) = (ip(pod)?.parse()?, Network::of(pod)?.listening_ports()?);
    Ok(ports
        .into_iter()
        .map(|port| SocketAddr::new(ip, port))
        .collect())
}

/// Returns all that the server sends, in whichever protocol.
async fn get(address: SocketAddr, tls: Option<&Tls>, path: &str) -> Result<String> {
    let reply = tokio::time::timeout(REPLY_LIMIT, async {
        let stream = match TcpStream::connect(address).await {
            // The port is only on the pod's loopback.
            Err(error) if error.kind() == ErrorKind::ConnectionRefused => return Ok(String::new()),
            stream => stream?,
        };
        let Some(tls) = tls else {
            return Ok(exchange(stream, path).await);
        };
        Ok(match tls.connect(stream, SERVER_NAME, Http::V1).await {
            Ok((stream, _)) => exchange(stream, path).await,
            Err(_) => String::new(),
        })
    });
    reply
        .await
        .with_context(|| format!("{address} does not close the connection"))?
}

async fn exchange(mut stream: impl AsyncRead + AsyncWrite + Unpin, path: &str) -> String {
    let mut reply = Vec::new();
    // A refusal breaks the connection. What counts is what has arrived until then.
    let _ = stream
        .write_all(format!("GET {path} HTTP/1.0\r\nHost: demo\r\n\r\n").as_bytes())
        .await;
    let _ = stream.read_to_end(&mut reply).await;
    String::from_utf8_lossy(&reply).into_owned()
}
