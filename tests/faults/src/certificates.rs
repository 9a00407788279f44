//! CAs and certificates in files, for etcd, Raftery and their clients.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use raftery_tls::{Authority, Certificate, Identity, Profile, Source, Tls, Usage, valid_for};

/// Lifetime of CAs and certificates.
pub const LIFETIME: Duration = Duration::from_secs(30 * 24 * 60 * 60);

/// A CA that writes its certificates to a directory.
pub struct Ca {
    /// Signs new certificates.
    pub authority: Authority,
    /// The file that the holders of its certificates trust.
    pub bundle: PathBuf,
}

impl Ca {
    /// Creates a CA with its files in `parent/name`.
    pub fn new(parent: &Path, name: &str) -> Result<Self> {
        let directory = parent.join(name);
        std::fs::create_dir_all(&directory)?;
        let authority = Authority::generate(name, valid_for(LIFETIME))?;
        let bundle = directory.join("ca.crt");
        replace_file(&bundle, &authority.pem().certificate)?;
        Ok(Self { authority, bundle })
    }

    /// Writes a new key and its certificate. They replace those with the same common name.
    pub fn issue(&self, profile: &Profile) -> Result<Credentials> {
        let issued = self.authority.issue(profile)?;
        let files = self.credentials(&profile.common_name);
        replace_file(&files.key, issued.key)?;
        replace_file(&files.cert, issued.certificate)?;
        Ok(files)
    }

    /// Returns the files that `issue` writes for this common name.
    #[must_use]
    pub fn credentials(&self, common_name: &str) -> Credentials {
        Credentials {
            ca: self.bundle.clone(),
            cert: self.bundle.with_file_name(format!("{common_name}.crt")),
            key: self.bundle.with_file_name(format!("{common_name}.key")),
        }
    }
}

/// The files that one side of a connection needs.
#[derive(Clone, Debug)]
pub struct Credentials {
    /// The CAs that it trusts.
    pub ca: PathBuf,
    /// Its own certificate.
    pub cert: PathBuf,
    /// The key of its certificate.
    pub key: PathBuf,
}

impl Credentials {
    /// Returns a client that uses the present content of the files.
    pub fn tls(&self) -> Result<Tls> {
        let identity = Identity {
            certificate: Source::File(self.cert.clone()),
            key: Source::File(self.key.clone()),
        };
        Ok(Tls::client(Source::File(self.ca.clone()), Some(identity))?)
    }

    /// Describes the certificate that is in the file now.
    pub fn certificate(&self) -> Result<Certificate> {
        Ok(Certificate::parse(&std::fs::read_to_string(&self.cert)?)?)
    }

    /// Returns a node's flags for one port. `prefix` is empty, `peer-` or `admin-`.
    #[must_use]
    pub fn flags(&self, prefix: &str) -> [(String, String); 3] {
        [
            ("trusted-ca", &self.ca),
            ("cert", &self.cert),
            ("key", &self.key),
        ]
        .map(|(flag, path)| (format!("{prefix}{flag}-file"), path.display().to_string()))
    }

    /// Returns the environment variables with which etcdctl uses the files.
    #[must_use]
    pub fn environment(&self) -> [(&str, &Path); 3] {
        [
            ("ETCDCTL_CACERT", &self.ca),
            ("ETCDCTL_CERT", &self.cert),
            ("ETCDCTL_KEY", &self.key),
        ]
    }
}

/// Describes a certificate that is valid for [`LIFETIME`] from now on.
#[must_use]
pub fn profile(common_name: &str, hosts: &[&str], usage: Usage) -> Profile {
    Profile {
        common_name: common_name.to_owned(),
        hosts: hosts.iter().map(ToString::to_string).collect(),
        usage,
        validity: valid_for(LIFETIME),
    }
}

/// Writes a file so that a reader sees either the old or the new content.
pub fn replace_file(path: &Path, content: impl AsRef<[u8]>) -> Result<()> {
    let new = path.with_extension("new");
    std::fs::write(&new, content)
        .and_then(|()| std::fs::rename(&new, path))
        .with_context(|| format!("cannot write {}", path.display()))
}
