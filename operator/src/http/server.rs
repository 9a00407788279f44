//! An HTTP server that strangers can neither fill with connections nor block with silent ones.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use axum::Router;
use axum::serve::Listener;
use hyper::server::conn::http1;
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use raftery_tls::{Identity, Settings, Source, Tls, Trust};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{spawn_blocking, yield_now};
use tokio::time::{interval, timeout};
use tokio_util::either::Either;
use tokio_util::task::AbortOnDropHandle;
use tracing::{debug, info, warn};

use crate::error::format_error_chain;
use crate::resources::{CA_KEY, CERTIFICATE_KEY, PRIVATE_KEY_KEY};

const CONNECTION_LIFETIME: Duration = Duration::from_secs(5);
/// A further connection displaces the oldest one.
const CONNECTIONS_MAX: usize = 256;
/// Limits the head of a request.
const BUFFER_BYTES: usize = 8 << 10;
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

/// Loads the files of a Secret of the type `kubernetes.io/tls`. Clients need a certificate.
pub(crate) fn load_tls(directory: &Path) -> Result<Tls, raftery_tls::Error> {
    let file = |name| Source::File(directory.join(name));
    Tls::new(Settings {
        identity: Some(Identity {
            certificate: file(CERTIFICATE_KEY),
            key: file(PRIVATE_KEY_KEY),
        }),
        trust: Trust::Authorities(file(CA_KEY)),
        requires_client_certificate: true,
        accepts_only_http1: true,
        ..Settings::default()
    })
}

/// Answers one request of HTTP/1 on each connection. Never returns.
pub(crate) async fn serve(mut listener: TcpListener, tls: Option<Tls>, router: Router) {
    let mut connections = VecDeque::new();
    let mut reloads = interval(RELOAD_INTERVAL);
    loop {
        let (stream, address) = tokio::select! {
            accepted = Listener::accept(&mut listener) => accepted,
            _ = reloads.tick() => {
                if let Some(tls) = &tls {
                    reload(tls.clone()).await;
                }
                continue;
            }
        };
        let answered = answer(stream, address, tls.clone(), router.clone());
        let task = tokio::spawn(timeout(CONNECTION_LIFETIME, answered));
        connections.push_back(AbortOnDropHandle::new(task));
        connections.retain(|task| !task.is_finished());
        if connections.len() > CONNECTIONS_MAX {
            connections.pop_front();
            // Lets the displaced connection close.
            yield_now().await;
        }
    }
}

async fn answer(stream: TcpStream, address: SocketAddr, tls: Option<Tls>, router: Router) {
    let stream = match tls {
        None => Either::Left(stream),
        Some(tls) => match tls.accept(stream).await {
            Ok((stream, _)) => Either::Right(stream),
            Err(reason) => {
                // Not a warning, because anybody could fill the log with it.
                debug!(%address, %reason, "TLS handshake refused");
                return;
            }
        },
    };
    let connection = http1::Builder::new()
        .keep_alive(false)
        .max_buf_size(BUFFER_BYTES)
        .serve_connection(TokioIo::new(stream), TowerToHyperService::new(router));
    // Errors only say how the client has left.
    let _ = connection.await;
}

async fn reload(tls: Tls) {
    let changes = spawn_blocking(move || tls.reload()).await;
    for change in changes.unwrap_or_default() {
        match change {
            Ok(loaded) => info!(loaded, "TLS files reloaded"),
            Err(error) => warn!(
                error = format_error_chain(&error),
                "cannot reload TLS files; keeping the old ones"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use raftery_tls::{Authority, Http, Profile, Usage, valid_for};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    /// Writes the files of a new CA. Returns clients with and without a certificate.
    fn write_files(directory: &Path) -> [Tls; 2] {
        let validity = valid_for(Duration::from_hours(1));
        let authority = Authority::generate("test", validity.clone()).unwrap();
        let profile = Profile {
            common_name: "test".to_owned(),
            hosts: vec!["localhost".to_owned()],
            usage: Usage::Both,
            validity,
        };
        let (ca, issued) = (
            &authority.pem().certificate,
            authority.issue(&profile).unwrap(),
        );
        std::fs::write(directory.join(CA_KEY), ca).unwrap();
        std::fs::write(directory.join(CERTIFICATE_KEY), &issued.certificate).unwrap();
        std::fs::write(directory.join(PRIVATE_KEY_KEY), &issued.key).unwrap();
        [Some(Identity::from(&issued)), None]
            .map(|identity| Tls::client(Source::Pem(ca.clone()), identity).unwrap())
    }

    async fn is_served(client: &Tls, address: SocketAddr) -> bool {
        let stream = TcpStream::connect(address).await.unwrap();
        let Ok((mut stream, _)) = client.connect(stream, "localhost", Http::V1).await else {
            return false;
        };
        stream.write_all(b"GET / HTTP/1.0\r\n\r\n").await.is_ok() && stream.read_u8().await.is_ok()
    }

    #[tokio::test]
    async fn only_clients_of_the_current_ca_are_served_even_in_a_flood() {
        let directory = tempfile::tempdir().unwrap();
        let [first, anonymous] = write_files(directory.path());
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let tls = load_tls(directory.path()).unwrap();
        tokio::spawn(serve(listener, Some(tls), Router::new()));

        let mut flood = Vec::new();
        for _ in 0..CONNECTIONS_MAX {
            flood.push(TcpStream::connect(address).await.unwrap());
        }
        let mut silent = TcpStream::connect(address).await.unwrap();
        let displaced = timeout(CONNECTION_LIFETIME / 2, flood[0].read_u8());
        assert!(displaced.await.unwrap().is_err());
        let served = timeout(CONNECTION_LIFETIME / 2, is_served(&first, address));
        assert!(served.await.unwrap());
        assert!(!is_served(&anonymous, address).await);

        let [second, _] = write_files(directory.path());
        let closed = timeout(CONNECTION_LIFETIME * 2, silent.read_u8());
        assert!(closed.await.unwrap().is_err());
        assert!(is_served(&second, address).await);
    }
}
