//! Compresses objects with zstd, and encrypts them with age if there is a key.

use std::io::{self, Read, Write};
use std::path::Path;
use std::sync::Arc;

use age::{DecryptError, Decryptor, Encryptor, Identity, IdentityFile, NoCallbacks, Recipient};
use anyhow::{Context, Result, anyhow, bail};
use raftery_fs::Text;

use crate::fault::Fault;
use crate::name::Name;

/// The fastest regular level: the process may share its cores with the cluster.
const COMPRESSION_LEVEL: i32 = 1;
const FILE_MIB_MAX: u64 = 1;

/// The keys of a backup. The first one encrypts, and each may decrypt. The default has none.
#[derive(Clone, Default)]
pub struct Keys(Option<Arc<Identities>>);

struct Identities {
    first: IdentityFile<NoCallbacks>,
    all: Vec<Box<dyn Identity + Send + Sync>>,
}

impl Keys {
    /// Reads a file as `age-keygen` writes it. No error shows its contents.
    pub fn load(path: &Path) -> Result<Self> {
        let read = Text::read(path, FILE_MIB_MAX).map_err(Into::into);
        let keys = read.and_then(|it| Self::parse(&it.text));
        keys.with_context(|| format!("cannot use the key file {}", path.display()))
    }

    fn parse(text: &str) -> Result<Self> {
        const ADVICE: &str = "write a key with `age-keygen -o FILE`";
        // PowerShell's `>>` appends UTF-16 without a byte order mark.
        let text = text.replace('\0', "");
        let (mut first, mut all) = (None, Vec::new());
        for (number, line) in (1..).zip(
            text.replace("\r\n", "\n")
                .split(['\n', '\r'])
                .map(str::trim),
        ) {
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            if line.starts_with("age1") {
                bail!(
                    "line {number} is a public key. Each backup is verified by a restore, which needs the line AGE-SECRET-KEY-…"
                );
            }
            let parse = || {
                IdentityFile::from_buffer(line.as_bytes())
                    .map_err(|_| anyhow!("line {number} is not an age secret key; {ADVICE}"))
            };
            all.extend(parse()?.into_identities()?);
            first.get_or_insert(parse()?);
        }
        let first = first.with_context(|| format!("it has no key; {ADVICE}"))?;
        Ok(Self(Some(Arc::new(Identities { first, all }))))
    }

    pub(crate) fn encrypts(&self) -> bool {
        self.0.is_some()
    }

    /// Returns true if an object that begins like this needs no key but the one that new objects get.
    pub(crate) fn is_present_key(&self, start: &[u8]) -> bool {
        match (&self.0, Decryptor::new(start)) {
            (Some(keys), Ok(decryptor)) => decryptor
                .decrypt(keys.all.iter().take(1).map(|it| &**it as &dyn Identity))
                .is_ok(),
            (keys, decryptor) => keys.is_none() && decryptor.is_err(),
        }
    }

    /// `start` is encrypted, but not compressed.
    pub(crate) fn seal(
        &self,
        start: &[u8],
        plain: impl Read,
        sealed: impl Write,
    ) -> io::Result<()> {
        let Some(keys) = &self.0 else {
            return compress(start, plain, sealed).map(drop);
        };
        let recipients = keys.first.to_recipients().map_err(io::Error::other)?;
        let recipients = recipients.iter().map(|it| &**it as &dyn Recipient);
        let encryptor = Encryptor::with_recipients(recipients).map_err(io::Error::other)?;
        compress(start, plain, encryptor.wrap_output(sealed)?)?
            .finish()
            .map(drop)
    }

    /// Checks the key at once. Damage further on shows when the result is read.
    pub(crate) fn open<'a>(
        &self,
        name: Name,
        sealed: impl Read + 'a,
    ) -> Result<impl Read + 'a, Fault> {
        zstd::Decoder::new(self.decrypt(name, sealed)?).map_err(|error| Fault::damaged(name, error))
    }

    /// Like [`Keys::open`], but the result is still compressed.
    pub(crate) fn decrypt<'a>(
        &self,
        name: Name,
        sealed: impl Read + 'a,
    ) -> Result<Box<dyn Read + 'a>, Fault> {
        let compressed: Box<dyn Read + 'a> = match (name.is_encrypted, &self.0) {
            (false, _) => Box::new(sealed),
            (true, None) => return Err(Fault::NeedsKey(name)),
            (true, Some(keys)) => {
                let all = keys.all.iter().map(|it| &**it as &dyn Identity);
                match Decryptor::new(sealed).and_then(|decryptor| decryptor.decrypt(all)) {
                    Ok(decrypted) => Box::new(decrypted),
                    Err(DecryptError::NoMatchingKeys) => return Err(Fault::WrongKey(name)),
                    Err(_) => return Err(Fault::damaged(name, "it has no valid header of age")),
                }
            }
        };
        Ok(compressed)
    }
}

fn compress<W: Write>(start: &[u8], mut plain: impl Read, mut output: W) -> io::Result<W> {
    output.write_all(start)?;
    let mut encoder = zstd::Encoder::new(output, COMPRESSION_LEVEL)?;
    encoder.include_checksum(true)?;
    io::copy(&mut plain, &mut encoder)?;
    encoder.finish()
}

#[cfg(test)]
mod tests {
    use age::secrecy::ExposeSecret;

    use super::*;

    #[expect(deprecated, reason = "most versions of age-keygen write such keys")]
    fn new_key() -> String {
        age::x25519::Identity::generate()
            .to_string()
            .expose_secret()
            .to_owned()
    }

    #[test]
    fn a_key_file_is_read_as_editors_save_it() {
        let (old, new) = (new_key(), new_key());
        let name =
            Name::parse("0001-0000000000000001/point-000000000001-20270105T100000.000Z.zst.age")
                .unwrap();
        let mut sealed = Vec::new();
        Keys::parse(&old)
            .unwrap()
            .seal(&[], &b"text"[..], &mut sealed)
            .unwrap();
        let text = format!("\u{feff}# für später\r\n {new} \r\n\r\n{old}");
        let utf16 = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for file in [text.into_bytes(), utf16] {
            let opened = Keys::parse(&Text::decode(&file).text)
                .unwrap()
                .open(name, &sealed[..])
                .unwrap();
            assert_eq!(io::read_to_string(opened).unwrap(), "text");
        }
        let refusal = Keys::parse(&new).unwrap().open(name, &sealed[..]).err();
        assert!(matches!(refusal, Some(Fault::WrongKey(_))));
    }

    #[test]
    fn other_files_are_refused_without_their_contents() {
        for (file, expected) in [
            ("", "no key"),
            ("#\nage1xyz", "line 2 is a public key"),
            ("hunter2", "line 1 is not an age secret key"),
        ] {
            let error = Keys::parse(file).err().unwrap().to_string();
            assert!(
                error.contains(expected) && !error.contains("hunter2"),
                "{error}"
            );
        }
    }
}
