use super::*;

const CLIENT: &str = "listen-client-urls: 'https://0.0.0.0:1'";
const PEER: &str = "listen-peer-urls: 'https://0.0.0.0:2'";
const ADMIN: &str = "listen-admin-urls: 'https://0.0.0.0:3'";

fn config(settings: &[&str]) -> Result<TlsConfig, ConfigError> {
    let yaml = format!("{{{}}}", settings.join(", "));
    TlsConfig::from_options(&Options::from_yaml(&yaml).unwrap())
}

#[test]
fn a_trusted_ca_implies_client_certificates() {
    let cas = "trusted-ca-file: a, peer-trusted-ca-file: b";
    let tls = config(&[CLIENT, PEER, "managed: true", cas]).unwrap();
    let (client, peer) = (tls.client.unwrap(), tls.peer.unwrap());
    assert!(client.requires_client_certificate && !client.verifies_client_address);
    assert!(peer.requires_client_certificate && peer.verifies_client_address);
    assert_eq!(tls.warnings, [""; 0]);
}

#[test]
fn files_beat_auto_tls_which_beats_the_operator() {
    let source = |more| {
        let tls = config(&[CLIENT, "managed: true", more]).unwrap();
        assert_eq!(tls.peer, None);
        tls.client.unwrap().certificate.unwrap()
    };
    assert_eq!(source("cert-file: ''"), CertificateSource::Issued);
    assert_eq!(
        source("auto-tls: true"),
        CertificateSource::SelfSigned(YEAR)
    );
    let files = source("auto-tls: true, cert-file: c, key-file: k");
    assert!(matches!(files, CertificateSource::Files(_)));
}

#[test]
fn the_admin_port_accepts_only_the_operator() {
    let files = "admin-cert-file: c, admin-key-file: k, admin-trusted-ca-file: a";
    let admin = config(&[ADMIN, files]).unwrap().admin.unwrap();
    assert!(admin.requires_client_certificate);
    assert_eq!(admin.allowed_common_names, [OPERATOR_COMMON_NAME]);
    for incomplete in [
        &[files][..],
        &[ADMIN, "admin-cert-file: c, admin-key-file: k"],
    ] {
        assert_eq!(config(incomplete), Err(ConfigError::AdminTlsIncomplete));
    }
}

#[test]
fn incomplete_settings_are_refused_with_the_missing_flags() {
    for (settings, part) in [
        (&[CLIENT][..], "set --cert-file and --key-file"),
        (&[PEER], "set --peer-cert-file and --peer-key-file"),
        (
            &["listen-metrics-urls: 'https://[::]:4'"],
            "https://[::]:4 needs",
        ),
        (&["peer-client-key-file: k"], "--peer-client-cert-file and"),
        (
            &[CLIENT, "auto-tls: true, client-crl-file: l"],
            "--client-crl-file requires",
        ),
        (
            &[PEER, "peer-auto-tls: true, peer-cert-allowed-cn: a"],
            "requires --peer-trusted-ca-file",
        ),
        (
            &[PEER, "peer-auto-tls: true, peer-client-cert-auth: true"],
            "--peer-auto-tls can't",
        ),
        (
            &["auto-tls: true, self-signed-cert-validity: 0"],
            "validity=0 must",
        ),
    ] {
        let message = config(settings).unwrap_err().to_string();
        assert!(message.contains(part), "{message}");
    }
}

#[test]
fn settings_that_protect_too_little_cause_a_warning() {
    let http = "listen-client-http-urls: 'http://0.0.0.0:4'";
    for (settings, part) in [
        (
            &["client-cert-auth: true"][..],
            "client port has an http://",
        ),
        (&["peer-trusted-ca-file: a"], "peer port has an http://"),
        (
            &[CLIENT, http, "auto-tls: true"],
            "client port has an http://",
        ),
        (
            &[CLIENT, "auto-tls: true, client-cert-auth: true"],
            "Set --trusted-ca-file",
        ),
    ] {
        let warnings = config(settings).unwrap().warnings;
        assert!(
            matches!(&warnings[..], [one] if one.contains(part)),
            "{warnings:?}"
        );
    }
}

#[test]
fn a_unix_socket_beside_tls_causes_no_warning() {
    let urls = "listen-client-urls: 'https://0.0.0.0:1,unix:///run/clients.sock'";
    let tls = config(&[urls, "managed: true, trusted-ca-file: a"]).unwrap();
    assert_eq!(tls.warnings, [""; 0]);
}
