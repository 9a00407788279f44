//! Reads the passwords of `spec.auth.users`. The types here have no `Debug`, to keep them out of logs.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use raftery_plan::users::Digest;

use super::secrets::Secrets;
use crate::api::{DesiredCluster, PasswordSecretRef};
use crate::error::format_error_chain;
use crate::kubernetes::Objects;
use crate::template::fingerprint;

/// bcrypt takes no more. The leader would refuse the whole declaration.
const PASSWORD_BYTES_MAX: usize = 72;

/// The passwords of all users. A user whose Secret is unusable has none.
#[derive(Default)]
pub(crate) struct Passwords {
    /// By the name of the user.
    pub(crate) usable: BTreeMap<String, String>,
    /// Describes each Secret that is missing, or holds no password.
    pub(crate) unusable: Vec<String>,
    /// Why a Secret could not be read.
    pub(crate) error: Option<String>,
    /// Describes each Secret whose text is more than the password.
    pub(crate) trimmed: Vec<String>,
    pub(crate) digest: Digest,
}

impl Passwords {
    pub(crate) async fn read(
        objects: Objects<'_>,
        secrets: &mut Secrets,
        desired: &DesiredCluster,
    ) -> Self {
        let (mut own, mut versions) = (Self::default(), Vec::new());
        for user in desired.users() {
            let Some(source) = &user.password_secret_ref else {
                continue;
            };
            let secret = match secrets.get(objects, &source.name).await {
                Ok(secret) => secret,
                Err(error) => {
                    own.error.get_or_insert(format_error_chain(&error));
                    versions.push(None);
                    continue;
                }
            };
            versions.push((secret.as_ref()).map(|it| (it.uid(), it.resource_version())));
            if let Err(why) = own.add(&user.name, source, secret.as_deref()) {
                let (user, name) = (&user.name, &source.name);
                own.unusable
                    .push(format!("user {user} has no password: Secret {name} {why}"));
                // It may be corrected any moment, even if the cluster is idle.
                secrets.forget(name);
            }
        }
        own.digest = Digest {
            spec: fingerprint(&desired.users()),
            secrets: fingerprint(&versions),
        };
        own
    }

    fn add(
        &mut self,
        user: &str,
        PasswordSecretRef { name, key }: &PasswordSecretRef,
        secret: Option<&Secret>,
    ) -> Result<(), String> {
        let data = secret.ok_or("does not exist")?.data.as_ref();
        let value = data.and_then(|data| data.get(key));
        let value = &value.ok_or_else(|| format!("has no key {key}"))?.0;
        let password = parse(value).map_err(|what| format!("has {what} under the key {key}"))?;
        if password.len() < value.len() {
            self.trimmed.push(format!(
                "the final line break or the byte order mark in Secret {name} is not part of the \
                 password of user {user}. A client that sends the text unchanged is refused"
            ));
        }
        self.usable.insert(user.to_owned(), password.to_owned());
        Ok(())
    }
}

/// Leaves out what editors and `echo` add to a line. Spaces count. The error quotes no content.
fn parse(value: &[u8]) -> Result<&str, &'static str> {
    let text = str::from_utf8(value).map_err(|_| "a value that is not UTF-8 text")?;
    match text
        .trim_start_matches('\u{feff}')
        .trim_end_matches(['\r', '\n'])
    {
        "" => Err("an empty value"),
        line if line.contains(char::is_control) => Err("several lines or control characters"),
        line if line.len() > PASSWORD_BYTES_MAX => Err("more than 72 bytes"),
        line => Ok(line),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_are_read_as_people_save_them() {
        for saved in [
            " pä ss ",
            " pä ss \n",
            " pä ss \r\n\r\n",
            "\u{feff} pä ss \r\n",
        ] {
            assert_eq!(parse(saved.as_bytes()), Ok(" pä ss "), "{saved:?}");
        }
        assert_eq!(parse(&[b'a'; 72]).map(str::len), Ok(72));
        for refused in [&b"\n"[..], b"a\nb", b"\xff\xfea\0", b"a\0b\0", &[b'a'; 73]] {
            assert!(parse(refused).is_err(), "{refused:?}");
        }
    }
}
