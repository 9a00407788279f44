//! A certificate that the operator signs for a key that never leaves the node.

use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use raftery_tls::{Error, Identity, Issued, SigningRequest, Tls};
use tracing::{info, warn};

use super::private_file;

/// Why a certificate was not installed. The previous one stays in use.
#[derive(Debug, thiserror::Error)]
pub(crate) enum InstallError {
    #[error("no signing request is pending; call RequestCertificate first")]
    NoRequest,
    #[error(transparent)]
    Unusable(#[from] Error),
}

/// The certificate of one port. All methods may block.
pub(crate) struct IssuedCertificate {
    port: &'static str,
    tls: Tls,
    /// Has both certificate and key, so that a crash can't separate them.
    path: PathBuf,
    /// The request that waits for its certificate. It is lost at a restart.
    pending: Mutex<Option<SigningRequest>>,
    /// The certificate in use, if it could not be stored yet. Locked while the file is written.
    unsaved: Mutex<Option<Issued>>,
}

impl IssuedCertificate {
    /// Lets `tls` use the stored certificate of the port, if there is one.
    pub(super) fn load(port: &'static str, tls: Tls, data_dir: &Path) -> Self {
        let path = data_dir.join("tls").join(format!("{port}.pem"));
        private_file::restore(&tls, &path, &path);
        Self {
            port,
            tls,
            path,
            pending: Mutex::default(),
            unsaved: Mutex::default(),
        }
    }

    /// Returns the pending signing request, or one for a new key.
    pub(crate) fn request(&self) -> Result<String, Error> {
        let mut pending = self.pending.lock();
        let request = pending.take().map_or_else(SigningRequest::generate, Ok)?;
        Ok(pending.insert(request).request.clone())
    }

    /// Uses a certificate for the pending request, even if it can't be stored: a member with a full disk
    /// must stay reachable, so that clients can delete data.
    pub(crate) fn install(&self, certificate: String) -> Result<(), InstallError> {
        let mut pending = self.pending.lock();
        let key = pending.as_ref().ok_or(InstallError::NoRequest)?.key.clone();
        let issued = Issued { certificate, key };
        self.tls.set_identity(Identity::from(&issued))?;
        *pending = None;
        drop(pending);
        if let Some(certificate) = self.tls.status().certificate {
            info!(port = self.port, %certificate, "installed a new certificate");
        }

        let mut unsaved = self.unsaved.lock();
        *unsaved = None;
        if let Err(error) = private_file::replace(&self.path, &issued.combined()) {
            warn!(path = %self.path.display(), %error, "cannot store the new certificate; using it and retrying");
            *unsaved = Some(issued);
        }
        Ok(())
    }

    /// Stores the certificate if that has failed before. Doesn't wait for a write in progress.
    pub(super) fn retry_saving(&self) {
        if let Some(mut unsaved) = self.unsaved.try_lock() {
            unsaved.take_if(|issued| private_file::replace(&self.path, &issued.combined()).is_ok());
        }
    }
}
