//! Accepts and opens connections with the present certificates.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rustls::client::Resumption;
use rustls::pki_types::ServerName;
use rustls::server::NoServerSessionStorage;
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, ServerConfig};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::callers::Callers;
use crate::certificate::{Certificate, without_brackets};
use crate::credentials::{Credentials, Files, OwnCertificate};
use crate::error::{Error, HandshakeError};
use crate::settings::{Identity, Settings, Source, Trust};
use crate::verifier::{Remote, Verifier, distrust_of_own};

/// How long an objection to an open connection must last. A reload may read a half-written bundle of CAs,
/// so this is longer than the time until the next reload.
pub(crate) const DISTRUST_DELAY: Duration = Duration::from_millis(1500);

/// An established connection.
pub type TlsStream<S = TcpStream> = tokio_rustls::TlsStream<S>;

/// The TLS of one port, or of a client. Clones share their certificates.
///
/// Sessions are never resumed, since that would skip the check of a certificate that has been revoked.
#[derive(Clone, derive_more::Debug)]
#[debug("{:?}", self.status())]
pub struct Tls {
    settings: Arc<Settings>,
    /// Locked while files are read. Handshakes use `credentials`, so they never wait for a disk.
    files: Arc<Mutex<Files>>,
    credentials: watch::Sender<Credentials>,
    callers: Arc<Callers>,
}

/// The certificate and CAs that a [`Tls`] currently uses.
#[derive(Clone, Debug)]
pub struct Status {
    /// The own certificate for accepted connections.
    pub certificate: Option<Certificate>,
    /// The configured CAs.
    pub authorities: Vec<Certificate>,
    /// Why a file can't be used. Its last good content is used instead.
    pub error: Option<String>,
}

/// The version of HTTP that a client asks for.
#[derive(Clone, Copy, Debug)]
pub enum Http {
    /// HTTP/1.1.
    V1,
    /// HTTP/2, which gRPC needs.
    V2,
}

impl Tls {
    /// Reads the files of the settings.
    ///
    /// # Errors
    /// If one of them can't be read or used.
    pub fn new(settings: Settings) -> Result<Self, Error> {
        let files = Files::load(settings.clone())?;
        Ok(Self {
            settings: Arc::new(settings),
            credentials: watch::Sender::new(files.credentials()),
            files: Arc::new(Mutex::new(files)),
            callers: Arc::new(Callers::new()),
        })
    }

    /// Like [`Tls::new`], for a client that trusts these CAs.
    ///
    /// # Errors
    /// If a source can't be read or used.
    pub fn client(authorities: Source, identity: Option<Identity>) -> Result<Self, Error> {
        Self::new(Settings {
            identity,
            trust: Trust::Authorities(authorities),
            ..Settings::default()
        })
    }

    /// Reads the files again, which blocks. For each change, returns what was loaded or why the old
    /// content stays in use. A certificate that is not valid now replaces no other.
    pub fn reload(&self) -> Vec<Result<String, Error>> {
        let mut files = self.files.lock();
        let changes = files.reload();
        if !changes.is_empty() {
            self.credentials.send_replace(files.credentials());
        }
        changes
    }

    /// Replaces the own certificate for new connections. Blocks during a reload.
    ///
    /// # Errors
    /// If the new certificate can't be used. The old one stays.
    pub fn set_identity(&self, identity: Identity) -> Result<(), Error> {
        let mut files = self.files.lock();
        files.set_identity(identity)?;
        self.credentials.send_replace(files.credentials());
        Ok(())
    }

    /// Replaces the hosts that [`Settings::verifies_client_address`] takes for those of members.
    pub fn set_member_hosts(&self, hosts: Vec<String>) {
        self.callers.member_hosts.send_replace(hosts);
    }

    /// Describes the certificates in use.
    #[must_use]
    pub fn status(&self) -> Status {
        let Credentials {
            identity,
            authorities,
            error,
            ..
        } = self.credentials.borrow().clone();
        Status {
            certificate: identity.map(|own| own.described.clone()),
            authorities: authorities.map_or_else(Vec::new, |all| all.bundle.described.clone()),
            error,
        }
    }

    /// Describes the own certificate for connections that this side opens.
    #[must_use]
    pub fn outgoing_certificate(&self) -> Option<Certificate> {
        let own = self.credentials.borrow().client_identity.clone()?;
        Some(own.described.clone())
    }

    /// Returns why a peer that trusts the same CAs would refuse one of the own certificates. Expiry does not count.
    #[must_use]
    pub fn distrust_of_own(&self) -> Option<String> {
        let credentials = self.credentials.borrow().clone();
        distrust_of_own(&self.settings, &credentials)
    }

    /// Does the server's part of a handshake, without a time limit. Returns the client if clients need
    /// certificates.
    ///
    /// # Errors
    /// If one side refuses the other, or the connection breaks.
    pub async fn accept(
        &self,
        stream: TcpStream,
    ) -> Result<(TlsStream, Option<Remote>), HandshakeError> {
        let address = stream.peer_addr()?.ip().to_canonical();
        self.accept_from(stream, Some(address)).await
    }

    /// Like [`Tls::accept`], on any stream. A client on a Unix socket has no `address` to verify.
    ///
    /// # Errors
    /// If one side refuses the other, or the connection breaks.
    pub async fn accept_from<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        stream: S,
        address: Option<IpAddr>,
    ) -> Result<(TlsStream<S>, Option<Remote>), HandshakeError> {
        let verifier = self.verifier();
        let acceptor = TlsAcceptor::from(self.server_config(&verifier)?);
        let (stream, client) = verifier.finish(acceptor.accept(stream).await)?;
        if let Some(certificate) = client.as_ref().map(Remote::certificate)
            && self.settings.verifies_client_address
            && let Some(address) = address
            && !self.callers.allows(certificate, address).await
        {
            return Err(HandshakeError::Distrusted(format!(
                "{certificate} is used from {address}, which is not an address of its hosts [{}]",
                certificate.hosts().join(", ")
            )));
        }
        Ok((stream.into(), client))
    }

    /// Does the client's part of a handshake, without a time limit.
    ///
    /// # Errors
    /// If one side refuses the other, or the connection breaks.
    pub async fn connect<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        stream: S,
        server_name: &str,
        http: Http,
    ) -> Result<(TlsStream<S>, Remote), HandshakeError> {
        let name =
            ServerName::try_from(without_brackets(server_name).to_owned()).map_err(|_| {
                HandshakeError::Refused(format!(
                    "{server_name:?} is not a DNS name or an IP address"
                ))
            })?;
        let verifier = self.verifier();
        let connector = TlsConnector::from(self.client_config(&verifier, http)?);
        let (stream, server) = verifier.finish(connector.connect(name, stream).await)?;
        Ok((
            stream.into(),
            server.ok_or(rustls::Error::NoCertificatesPresented)?,
        ))
    }

    /// Waits until a reload revokes the certificate of `remote` or drops its CA, and the next reload has had
    /// time to undo that. Returns the reason.
    pub async fn distrusted(&self, remote: &Remote) -> String {
        let mut changes = self.credentials.subscribe();
        let objection = || {
            let credentials = self.credentials.borrow().clone();
            remote.objection(&self.settings, &credentials)
        };
        loop {
            if objection().is_some() {
                tokio::time::sleep(DISTRUST_DELAY).await;
                if let Some(reason) = objection() {
                    return reason;
                }
            }
            // This can't fail, since `self` has the sender.
            let _ = changes.changed().await;
        }
    }

    fn verifier(&self) -> Arc<Verifier> {
        Verifier::new(
            Arc::clone(&self.settings),
            self.credentials.borrow().clone(),
        )
    }

    fn server_config(&self, verifier: &Arc<Verifier>) -> Result<Arc<ServerConfig>, HandshakeError> {
        let Some(own) = &verifier.credentials.identity else {
            return Err(HandshakeError::Refused(
                "this port has no certificate yet".to_owned(),
            ));
        };
        let protocol = &self.settings.protocol;
        let mut config = ServerConfig::builder_with_provider(Arc::clone(&protocol.provider))
            .with_protocol_versions(protocol.versions)?
            .with_client_cert_verifier(verifier.clone())
            .with_cert_resolver(resolver(own));
        config.alpn_protocols = if self.settings.accepts_only_http1 {
            vec![Http::V1.name()]
        } else {
            vec![Http::V2.name(), Http::V1.name()]
        };
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(Arc::new(config))
    }

    fn client_config(
        &self,
        verifier: &Arc<Verifier>,
        http: Http,
    ) -> Result<Arc<ClientConfig>, HandshakeError> {
        let protocol = &self.settings.protocol;
        let builder = ClientConfig::builder_with_provider(Arc::clone(&protocol.provider))
            .with_protocol_versions(protocol.versions)?
            .dangerous()
            .with_custom_certificate_verifier(verifier.clone());
        let mut config = match &verifier.credentials.client_identity {
            Some(own) => builder.with_client_cert_resolver(resolver(own)),
            None => builder.with_no_client_auth(),
        };
        config.alpn_protocols = vec![http.name()];
        config.resumption = Resumption::disabled();
        Ok(Arc::new(config))
    }
}

impl Http {
    /// Returns the name by which a handshake negotiates this version.
    fn name(self) -> Vec<u8> {
        match self {
            Self::V1 => b"http/1.1".to_vec(),
            Self::V2 => b"h2".to_vec(),
        }
    }
}

fn resolver(own: &OwnCertificate) -> Arc<SingleCertAndKey> {
    Arc::new(Arc::clone(&own.key).into())
}
