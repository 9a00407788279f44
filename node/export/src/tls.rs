//! The TLS settings that apply in addition to the connection string.

use std::path::PathBuf;

use mongodb::options::{ClientOptions, Tls, TlsOptions};

use crate::error::ExportError;

/// TLS for the connection to MongoDB. By default the connection string decides. A file implies that
/// TLS is required, and replaces the one in the connection string. Files are read for each connect.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MongodbTls {
    /// Uses TLS, and refuses a connection string that turns off TLS or its verification.
    pub is_required: bool,
    /// The CAs to trust instead of the public ones.
    pub ca_file: Option<PathBuf>,
    /// The client certificate and its key.
    pub cert_key_file: Option<PathBuf>,
}

impl MongodbTls {
    pub(crate) async fn apply_to(&self, options: &mut ClientOptions) -> Result<(), ExportError> {
        if *self == Self::default() {
            return Ok(());
        }
        let mut tls = match options.tls.take() {
            None => TlsOptions::default(),
            Some(Tls::Enabled(tls)) if tls.allow_invalid_certificates != Some(true) => tls,
            Some(Tls::Enabled(_) | Tls::Disabled) => return Err(ExportError::TlsRequired),
        };
        // The driver would report a missing certificate as an unreachable server, and would read a file of any size.
        for path in self.ca_file.iter().chain(&self.cert_key_file) {
            let read = read_credentials(path).await;
            read.map_err(|source| ExportError::TlsFile {
                path: path.clone(),
                source,
            })?;
        }
        tls.ca_file_path = self.ca_file.clone().or(tls.ca_file_path);
        tls.cert_key_file_path = self.cert_key_file.clone().or(tls.cert_key_file_path);
        options.tls = Some(Tls::Enabled(tls));
        Ok(())
    }
}

pub(crate) async fn read_credentials(path: &std::path::Path) -> std::io::Result<raftery_fs::Text> {
    let path = path.to_owned();
    let read = move || raftery_fs::Text::read(&path, raftery_fs::CREDENTIALS_MIB_MAX);
    tokio::task::spawn_blocking(read).await?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_connection_string_cannot_weaken_required_tls() {
        let required = MongodbTls {
            is_required: true,
            ..MongodbTls::default()
        };
        for (query, is_accepted) in [
            ("directConnection=true", true),
            ("tlsInsecure=false", true),
            ("tls=false", false),
            ("ssl=false", false),
            ("tlsInsecure=true", false),
            ("tls=true&tlsAllowInvalidCertificates=true", false),
        ] {
            let uri = format!("mongodb://host/?{query}");
            let mut options = ClientOptions::parse(uri).await.unwrap();
            let result = required.apply_to(&mut options).await;
            assert_eq!(result.is_ok(), is_accepted, "{query}");
            assert_eq!(matches!(options.tls, Some(Tls::Enabled(_))), is_accepted);
        }
    }
}
