use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::process::Command;

use k8s_openapi::ByteString;

use super::*;

fn secret(content: &str) -> Secret {
    let keys = ["endpoints", "ca.crt", "tls.crt", "tls.key"];
    Secret {
        data: Some(
            keys.map(|key| (key.to_owned(), ByteString(content.into())))
                .into(),
        ),
        ..Secret::default()
    }
}

#[test]
fn a_hostile_secret_or_name_runs_no_command() {
    let dir = tempfile::tempdir().unwrap();
    let hostile = r#"a'; echo b; \' $(echo c) `echo d` "$HOME"#;
    let mut cluster = RaftCluster::default();
    cluster.metadata.name = "demo\necho e #".to_owned();
    cluster.metadata.namespace = hostile.to_owned();
    let script = plaintext(&cluster)
        + &save(
            &secret(hostile),
            ClientAccess::MutualTls,
            &dir.path().join("my files"),
        )
        .unwrap()
        + &save_password(hostile, hostile, &dir.path().join("$(echo f)")).unwrap()
        + &forwarding_hint(&cluster, ClientAccess::MutualTls, &KubeArgs::default())
        + "\nprintenv ETCDCTL_ENDPOINTS ETCDCTL_USER ETCDCTL_PASSWORD; cat \"$ETCDCTL_KEY\"";
    let ran = Command::new("sh").args(["-c", &script]).output().unwrap();
    assert_eq!(
        String::from_utf8(ran.stdout).unwrap(),
        [hostile; 4].join("\n")
    );
}

#[test]
fn without_a_ca_the_system_cas_are_used() {
    let (dir, mut secret) = (tempfile::tempdir().unwrap(), secret("x"));
    secret.data.as_mut().unwrap().remove(CA_KEY);
    let script = save(&secret, ClientAccess::MutualTls, dir.path()).unwrap();
    assert!(script.contains("\nunset ETCDCTL_CACERT\n"), "{script}");
    secret.data.as_mut().unwrap().remove("tls.key");
    assert!(save(&secret, ClientAccess::MutualTls, dir.path()).is_err());
}

#[test]
fn files_are_private_and_links_are_not_followed() {
    let root = tempfile::tempdir().unwrap();
    let (dir, elsewhere) = (root.path().join("new"), root.path().join("elsewhere"));
    let key = dir.join("tls.key");
    save(&secret("old"), ClientAccess::MutualTls, &dir).unwrap();
    fs::rename(&key, &elsewhere).unwrap();
    symlink(&elsewhere, &key).unwrap();
    save(&secret("new"), ClientAccess::MutualTls, &dir).unwrap();
    assert_eq!(fs::read(&elsewhere).unwrap(), b"old");
    assert_eq!(fs::read(&key).unwrap(), b"new");
    let modes = [dir, key].map(|path| path.metadata().unwrap().permissions().mode() & 0o777);
    assert_eq!(modes, [0o700, 0o600]);
}

#[test]
fn names_cannot_lead_out_of_the_default_directory() {
    let mut cluster = RaftCluster::default();
    cluster.metadata.namespace = "/my-shop".to_owned();
    cluster.metadata.name = "../demo".to_owned();
    assert_eq!(
        default_dir("https://k8s.example:6443/", &cluster.metadata, None),
        Path::new(".kube/raftery/k8s_example_6443/_my-shop/___demo")
    );
}
