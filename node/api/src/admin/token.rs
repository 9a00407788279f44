//! The bearer token of the admin port.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use sha2::{Digest, Sha256};
use tokio::io::AsyncReadExt;
use tokio::sync::watch;
use tonic::service::Interceptor;
use tonic::{Request, Status};
use tracing::{info, warn};

/// How often the token file is read. Calls never cause a read, so callers can't load the disk.
const RELOAD_PERIOD: Duration = Duration::from_secs(1);
const FILE_BYTES_MAX: usize = 64 << 10;

/// SHA-256 of a token. Comparing digests prevents attackers from guessing the token by the time that
/// the comparison takes.
type TokenDigest = [u8; 32];

/// The token that the admin service requires. It follows the changes of its file.
#[derive(Clone)]
pub struct AdminToken(watch::Receiver<TokenDigest>);

impl AdminToken {
    /// Reads the token, and starts a task that reloads it for as long as it is in use.
    ///
    /// # Errors
    /// If the file can't be read, or is too large for a token.
    pub async fn from_file(path: &Path) -> io::Result<Self> {
        let (sender, receiver) = watch::channel(read_digest(path).await?);
        tokio::spawn(reload(path.to_owned(), sender));
        Ok(Self(receiver))
    }
}

async fn reload(path: PathBuf, current: watch::Sender<TokenDigest>) {
    let mut was_readable = true;
    while !current.is_closed() {
        tokio::time::sleep(RELOAD_PERIOD).await;
        let read = read_digest(&path).await;
        match &read {
            Ok(digest) if *digest != *current.borrow() => {
                current.send_replace(*digest);
                info!(path = %path.display(), "loaded a new admin token");
            }
            Err(error) if was_readable => {
                warn!(path = %path.display(), %error, "cannot reload the admin token; the previous one stays valid");
            }
            Ok(_) | Err(_) => {}
        }
        was_readable = read.is_ok();
    }
}

async fn read_digest(path: &Path) -> io::Result<TokenDigest> {
    let file = tokio::fs::File::open(path).await?;
    let mut text = String::new();
    file.take(FILE_BYTES_MAX as u64 + 1)
        .read_to_string(&mut text)
        .await?;
    if text.len() > FILE_BYTES_MAX {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    Ok(Sha256::digest(text.trim()).into())
}

/// Refuses calls to the admin service without the bearer token, if there is one.
#[derive(Clone)]
pub(crate) struct TokenCheck(pub(crate) Option<AdminToken>);

impl Interceptor for TokenCheck {
    fn call(&mut self, request: Request<()>) -> Result<Request<()>, Status> {
        let Some(AdminToken(expected)) = &self.0 else {
            return Ok(request);
        };
        let given = request
            .metadata()
            .get("authorization")
            .map(|value| value.as_bytes());
        let given = given.and_then(|bytes| bytes.strip_prefix(b"Bearer "));
        // If the token file is empty, an empty token must not be accepted.
        let digest = given.filter(|bytes| !bytes.is_empty()).map(Sha256::digest);
        if digest.is_some_and(|digest| digest[..] == *expected.borrow()) {
            Ok(request)
        } else {
            Err(Status::unauthenticated(
                "the admin service requires a valid bearer token",
            ))
        }
    }
}

#[cfg(test)]
mod tests {
    use tempfile::NamedTempFile;
    use tonic::Code;

    use super::*;

    async fn check_for(token: &str) -> (TokenCheck, NamedTempFile) {
        let file = NamedTempFile::new().unwrap();
        std::fs::write(&file, token).unwrap();
        let token = AdminToken::from_file(file.path()).await.unwrap();
        (TokenCheck(Some(token)), file)
    }

    fn is_accepted(check: &TokenCheck, authorization: Option<&str>) -> bool {
        let mut request = Request::new(());
        if let Some(text) = authorization {
            request
                .metadata_mut()
                .insert("authorization", text.parse().expect("ASCII"));
        }
        match check.clone().call(request) {
            Ok(_) => true,
            Err(status) => {
                assert_eq!(status.code(), Code::Unauthenticated);
                false
            }
        }
    }

    #[tokio::test]
    async fn calls_without_the_token_are_refused() {
        // Files often end with a line break.
        let (check, _file) = check_for("secret\n").await;
        assert!(is_accepted(&check, Some("Bearer secret")));
        for wrong in [
            None,
            Some(""),
            Some("Bearer "),
            Some("Bearer secre"),
            Some("Bearer secrets"),
            Some("secret"),
            Some("bearer secret"),
        ] {
            assert!(!is_accepted(&check, wrong), "{wrong:?}");
        }
    }

    #[tokio::test]
    async fn a_new_token_replaces_the_old_one() {
        let (check, file) = check_for("old").await;
        std::fs::remove_file(&file).unwrap();
        tokio::time::sleep(RELOAD_PERIOD * 3 / 2).await;
        assert!(is_accepted(&check, Some("Bearer old")));
        assert!(!is_accepted(&check, Some("Bearer new")));

        std::fs::write(&file, "new").unwrap();
        let reloaded = async {
            while !is_accepted(&check, Some("Bearer new")) {
                tokio::time::sleep(RELOAD_PERIOD / 10).await;
            }
        };
        tokio::time::timeout(RELOAD_PERIOD * 20, reloaded)
            .await
            .unwrap();
        assert!(!is_accepted(&check, Some("Bearer old")));
    }

    #[tokio::test]
    async fn an_endless_file_is_refused() {
        let error = read_digest(Path::new("/dev/zero")).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::FileTooLarge);
    }

    #[tokio::test]
    async fn an_empty_token_is_never_accepted() {
        let (check, _file) = check_for("\n").await;
        for given in [None, Some(""), Some("Bearer "), Some("Bearer")] {
            assert!(!is_accepted(&check, given), "{given:?}");
        }
    }

    #[test]
    fn all_calls_are_accepted_if_no_token_is_set() {
        assert!(is_accepted(&TokenCheck(None), None));
    }
}
