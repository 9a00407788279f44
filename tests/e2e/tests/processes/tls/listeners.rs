//! Every listener of a port checks certificates alike, on TCP and on Unix sockets.

use anyhow::Result;
use bytes::Bytes;
use h2::client::SendRequest;
use hyper::Request;
use raftery_config::socket_of;
use raftery_e2e::bare::{Cluster, LOOPBACK};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::pki::{Credentials, profile};
use raftery_e2e::ports::free_port;
use raftery_tls::{Http, Usage};
use tokio::net::{TcpStream, UnixStream};
use tokio::task::JoinHandle;
use tokio_util::either::Either;

use super::openssl::write_revocation_list;
use super::port::{Port, TIMEOUT};

/// A connection of HTTP/2, which a node keeps open while it is idle.
struct Connection {
    requests: SendRequest<Bytes>,
    closed: JoinHandle<Result<(), h2::Error>>,
}

impl Connection {
    /// Returns after the first answer, since TLS 1.3 refuses a client only after its handshake.
    async fn open(url: &str, files: &Credentials) -> Result<Self> {
        let stream = match socket_of(url) {
            Some(path) => Either::Left(UnixStream::connect(path).await?),
            None => Either::Right(TcpStream::connect(url.replace("https://", "")).await?),
        };
        let (stream, _) = files.tls()?.connect(stream, LOOPBACK, Http::V2).await?;
        let (requests, connection) = h2::client::handshake(stream).await?;
        let closed = tokio::spawn(connection);
        let connection = Self { requests, closed };
        connection.post("/", "").await?;
        Ok(connection)
    }

    /// Returns the status of the answer.
    async fn post(&self, path: &str, body: &'static str) -> Result<u16> {
        let request = Request::post(format!("https://{LOOPBACK}{path}")).body(())?;
        let mut requests = self.requests.clone().ready().await?;
        let (answer, mut stream) = requests.send_request(request, body.is_empty())?;
        if !body.is_empty() {
            stream.send_data(body.into(), true)?;
        }
        Ok(tokio::time::timeout(TIMEOUT, answer)
            .await??
            .status()
            .as_u16())
    }
}

/// Gives a flag of the first node a Unix socket beside its TCP address, and returns both URLs.
fn listen_twice(cluster: &mut Cluster, flag: &str) -> [String; 2] {
    let unix = format!("unixs://{}/{flag}", cluster.directory().display());
    let node = &mut cluster.nodes[0];
    let new = || format!("https://{LOOPBACK}:{}", free_port());
    let urls = [node.flag(flag).map_or_else(new, str::to_owned), unix];
    node.set(flag, &urls.join(","));
    urls
}

/// etcd once ignored the list on its port for gRPC when HTTP had its own (GHSA-3wh4-j44w-pg92).
#[tokio::test(flavor = "multi_thread")]
async fn a_revocation_list_holds_on_every_listener() -> Outcome {
    let mut cluster = Cluster::with_tls(1)?;
    let mut listeners = Vec::new();
    for (port, flag) in [
        (Port::Client, "listen-client-urls"),
        (Port::Client, "listen-client-http-urls"),
        (Port::Client, "listen-metrics-urls"),
        (Port::Peer, "listen-peer-urls"),
    ] {
        listeners.extend(listen_twice(&mut cluster, flag).map(|url| (port, url)));
    }
    for port in [Port::Client, Port::Peer] {
        let ca = port.ca(cluster.pki());
        ca.issue(&profile("stolen", &[], Usage::Client))?;
        let list = write_revocation_list(ca, &[], "PEM").await?;
        cluster.set(&format!("{}-crl-file", port.name()), &list);
    }
    cluster.start().await?;
    let pki = cluster.pki();
    let stolen = |port: &Port| port.ca(pki).credentials("stolen");
    let mut open = Vec::new();
    for (port, url) in &listeners {
        open.push(Connection::open(url, &stolen(port)).await?);
    }

    for port in [Port::Client, Port::Peer] {
        write_revocation_list(port.ca(pki), &["stolen"], "PEM").await?;
    }
    for ((port, url), open) in listeners.iter().zip(open) {
        let closed = tokio::time::timeout(TIMEOUT, open.closed).await;
        assert!(closed.is_ok(), "{url} keeps the connection");
        assert!(Connection::open(url, &stolen(port)).await.is_err(), "{url}");
        Connection::open(url, &port.caller(pki)).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_http_port_knows_the_user_of_a_certificate() -> Outcome {
    let mut cluster = Cluster::with_tls(1)?;
    let urls = listen_twice(&mut cluster, "listen-client-http-urls");
    cluster.start().await?;
    for command in [
        "user add root --no-password",
        "user grant-role root root",
        "role add app",
        "role grant-permission app readwrite a",
        "user add user --no-password",
        "user grant-role user app",
        "auth enable",
    ] {
        let arguments = Vec::from_iter(command.split(' '));
        cluster.etcdctl().run(&arguments).await?;
    }
    let pki = cluster.pki();
    let stranger = pki.client.issue(&profile("stranger", &[], Usage::Client))?;
    let (a, b) = (r#"{"key":"YQ=="}"#, r#"{"key":"Yg=="}"#);
    for url in &urls {
        for (files, put, status) in [
            (&pki.user(), a, 200),
            (&pki.user(), b, 403),
            (&stranger, a, 403),
        ] {
            let connection = Connection::open(url, files).await?;
            assert_eq!(
                connection.post("/v3/kv/put", put).await?,
                status,
                "{url} {files:?}"
            );
        }
    }
    Ok(())
}
