use std::time::{Duration, SystemTime};

use futures::FutureExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tower::ServiceExt;

use crate::tls::DISTRUST_DELAY;
use crate::*;

const HOUR: Duration = Duration::from_secs(3600);

fn authority() -> Authority {
    Authority::generate("test CA", valid_for(HOUR)).unwrap()
}

fn profile(name: &str, host: &str) -> Profile {
    Profile {
        common_name: name.to_owned(),
        hosts: vec![host.to_owned()],
        usage: Usage::Both,
        validity: valid_for(HOUR),
    }
}

fn expired() -> Profile {
    let now = SystemTime::now();
    Profile {
        validity: now - 2 * HOUR..now - HOUR,
        ..profile("a", "localhost")
    }
}

fn settings(trusted: &Authority, own: &Issued) -> Settings {
    Settings {
        identity: Some(own.into()),
        trust: Trust::Authorities(Source::Pem(trusted.pem().certificate.clone())),
        requires_client_certificate: true,
        verifies_client_address: true,
        allowed_common_names: vec!["a".to_owned()],
        ..Settings::default()
    }
}

fn member(authority: &Authority) -> Settings {
    settings(
        authority,
        &authority.issue(&profile("a", "localhost")).unwrap(),
    )
}

/// Returns the client as the server sees it, or the first refusal.
pub(crate) async fn handshake(server: &Tls, client: Settings) -> Result<Remote, String> {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let outgoing = TcpStream::connect(listener.local_addr().unwrap())
        .await
        .unwrap();
    let (incoming, _) = listener.accept().await.unwrap();
    let client = Tls::new(client).unwrap();
    let (accepted, connected) = tokio::join!(
        server.accept(incoming),
        client.connect(outgoing, "localhost", Http::V2)
    );
    let (_, remote) = connected.and(accepted).map_err(|error| error.to_string())?;
    Ok(remote.unwrap())
}

#[tokio::test]
async fn a_server_says_why_it_refuses_a_client() {
    let (ours, foreign) = (authority(), authority());
    let server = Tls::new(member(&ours)).unwrap();
    let server_only = Profile {
        usage: Usage::Server,
        ..profile("a", "localhost")
    };
    for (signer, profile, expected) in [
        (
            &foreign,
            profile("a", "localhost"),
            "not signed by a trusted CA",
        ),
        (&ours, expired(), "expired at"),
        (&ours, profile("b", "localhost"), "allowed common name"),
        (&ours, profile("a", "127.0.0.2"), "is used from 127.0.0.1"),
        (&ours, server_only, "extended key usage"),
    ] {
        let client = settings(&ours, &signer.issue(&profile).unwrap());
        let refusal = handshake(&server, client).await.unwrap_err();
        assert!(refusal.contains(expected), "{refusal}");
    }
    let anonymous = Settings {
        identity: None,
        ..member(&ours)
    };
    assert_eq!(
        handshake(&server, anonymous).await.unwrap_err(),
        "the client sent no certificate"
    );
    handshake(&server, member(&ours)).await.unwrap();
}

#[tokio::test]
async fn a_client_says_why_it_refuses_a_server() {
    let (ours, foreign) = (authority(), authority());
    for (signer, profile, expected) in [
        (
            &foreign,
            profile("a", "localhost"),
            "not signed by a trusted CA",
        ),
        (&ours, expired(), "expired at"),
        (
            &ours,
            profile("localhost", "other"),
            "is not valid for localhost",
        ),
    ] {
        let server = Tls::new(settings(&ours, &signer.issue(&profile).unwrap())).unwrap();
        let refusal = handshake(&server, member(&ours)).await.unwrap_err();
        assert!(refusal.contains(expected), "{refusal}");
    }
}

#[tokio::test]
async fn dropping_a_ca_distrusts_its_open_connections() {
    let (old, new) = (authority(), authority());
    let file = tempfile::NamedTempFile::new().unwrap();
    let write = |all: &[&Authority]| {
        let bundle: String = all.iter().map(|ca| ca.pem().certificate.as_str()).collect();
        std::fs::write(&file, bundle).unwrap();
    };
    write(&[&old, &new]);
    let trust = Trust::Authorities(Source::File(file.path().to_owned()));
    let server = Tls::new(Settings {
        trust: trust.clone(),
        ..member(&new)
    })
    .unwrap();
    let of_old = handshake(
        &server,
        Settings {
            trust,
            ..member(&old)
        },
    )
    .await
    .unwrap();
    let of_new = handshake(&server, member(&new)).await.unwrap();

    // A reload reads half of the bundle.
    write(&[&new]);
    server.reload();
    let mut distrusted = server.distrusted(&of_old).boxed();
    assert_eq!((&mut distrusted).now_or_never(), None);
    write(&[&new, &old]);
    server.reload();
    let limit = 2 * DISTRUST_DELAY;
    assert!(timeout(limit, &mut distrusted).await.is_err());

    write(&[&new]);
    server.reload();
    let (dropped, kept) = tokio::join!(
        timeout(limit, distrusted),
        timeout(limit, server.distrusted(&of_new))
    );
    assert!(dropped.is_ok() && kept.is_err());
}

fn ca_params(name: &str) -> rcgen::CertificateParams {
    let mut params = rcgen::CertificateParams::default();
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let subject = &mut params.distinguished_name;
    subject.push(rcgen::DnType::CommonName, name);
    params
}

/// Returns a CA certificate that `signer` has signed, or else its own key.
fn ca_named(
    name: &str,
    signer: Option<&rcgen::Issuer<'_, rcgen::KeyPair>>,
) -> (String, rcgen::Issuer<'static, rcgen::KeyPair>) {
    let key = rcgen::KeyPair::generate().unwrap();
    let params = ca_params(name);
    let certificate = match signer {
        Some(signer) => params.signed_by(&key, signer),
        None => params.self_signed(&key),
    };
    (certificate.unwrap().pem(), rcgen::Issuer::new(params, key))
}

/// Returns a root CA, and a certificate below `layers` of intermediate CAs with `width` CAs each.
fn chain(layers: usize, width: usize) -> (String, Issued) {
    let (root, mut signer) = ca_named("root", None);
    let mut intermediates = String::new();
    for layer in 0..layers {
        let issue = |_| ca_named(&format!("layer {layer}"), Some(&signer));
        for (certificate, issuer) in (0..width).map(issue).collect::<Vec<_>>() {
            intermediates.insert_str(0, &certificate);
            signer = issuer;
        }
    }
    let key = rcgen::KeyPair::generate().unwrap();
    let own = rcgen::CertificateParams::default().signed_by(&key, &signer);
    let issued = Issued {
        certificate: own.unwrap().pem() + &intermediates,
        key: key.serialize_pem(),
    };
    (root, issued)
}

#[tokio::test]
async fn long_and_large_chains_are_refused_unread() {
    let ours = authority();
    let (root, longest) = chain(4, 1);
    let server = Tls::new(Settings {
        trust: Trust::Authorities(Source::Pem(root)),
        allowed_common_names: Vec::new(),
        ..member(&ours)
    })
    .unwrap();
    handshake(&server, settings(&ours, &longest)).await.unwrap();

    let (_, maze) = chain(6, 20);
    let (_, mut large) = chain(0, 0);
    large.certificate += &ca_named(&"x".repeat(10_000), None).0;
    for issued in [maze, large] {
        let refusal = handshake(&server, settings(&ours, &issued)).await;
        let refusal = refusal.unwrap_err();
        assert!(refusal.contains("chain is too long"), "{refusal}");
    }
}

#[tokio::test]
async fn an_expired_ca_is_not_trusted_and_replaces_no_other() {
    let ours = authority();
    let old = Authority::generate("old CA", expired().validity).unwrap();
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(
        &file,
        old.pem().certificate.clone() + &ours.pem().certificate,
    )
    .unwrap();
    let server = Tls::new(Settings {
        trust: Trust::Authorities(Source::File(file.path().to_owned())),
        ..member(&ours)
    })
    .unwrap();
    let of_old = settings(&ours, &old.issue(&profile("a", "localhost")).unwrap());
    let refusal = handshake(&server, of_old).await.unwrap_err();
    assert!(refusal.contains("), which expired at"), "{refusal}");

    std::fs::write(&file, &old.pem().certificate).unwrap();
    assert!(matches!(server.reload()[..], [Err(_)]));
    handshake(&server, member(&ours)).await.unwrap();
}

#[tokio::test]
async fn renewing_a_ca_keeps_its_open_connections() {
    let ours = authority();
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, &ours.pem().certificate).unwrap();
    let server = Tls::new(Settings {
        trust: Trust::Authorities(Source::File(file.path().to_owned())),
        ..member(&ours)
    })
    .unwrap();
    let client = handshake(&server, member(&ours)).await.unwrap();

    let mut renewed = ca_params(&ours.certificate().common_name);
    renewed.not_before = (SystemTime::now() + Duration::from_secs(1)).into();
    let renewed = renewed.self_signed(&rcgen::KeyPair::from_pem(&ours.pem().key).unwrap());
    // The other CA lets the file pass, although the renewed one isn't valid yet.
    let bundle = renewed.unwrap().pem() + &authority().pem().certificate;
    std::fs::write(&file, bundle).unwrap();
    assert!(matches!(server.reload()[..], [Ok(_)]));
    let closed = timeout(2 * DISTRUST_DELAY, server.distrusted(&client)).await;
    assert!(closed.is_err(), "{closed:?}");
}

#[tokio::test]
async fn a_channel_gives_up_on_a_silent_server() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("https://{}", listener.local_addr().unwrap());
    let endpoint = tonic::transport::Endpoint::from_shared(url).unwrap();
    let limit = Duration::from_millis(100);
    let tls = Tls::new(member(&authority())).unwrap();
    let channel = tls.channel(endpoint.connect_timeout(limit), None);
    let request = tonic::codegen::http::Request::new(tonic::body::Body::empty());
    let answer = timeout(100 * limit, channel.oneshot(request)).await;
    let error = format!("{:?}", answer.unwrap().unwrap_err());
    assert!(error.contains("TimedOut"), "{error}");
}

#[test]
fn a_bad_file_keeps_the_old_certificate() {
    let ca = authority();
    let [first, second] =
        ["first", "second"].map(|name| ca.issue(&profile(name, "localhost")).unwrap());
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, first.combined()).unwrap();
    let source = Source::File(file.path().to_owned());
    let identity = Some(Identity {
        certificate: source.clone(),
        key: source,
    });
    let tls = Tls::new(Settings {
        identity,
        ..Settings::default()
    })
    .unwrap();
    assert!(tls.reload().is_empty());
    for (content, expected) in [
        (String::new(), "no certificate"),
        (second.certificate[..100].to_owned(), "incomplete"),
        (second.certificate.clone() + &first.key, "does not match"),
        (ca.issue(&expired()).unwrap().combined(), "expired at"),
    ] {
        std::fs::write(&file, content).unwrap();
        assert!(matches!(tls.reload()[..], [Err(_)]));
        assert!(tls.reload().is_empty(), "an error is returned once");
        assert!(tls.status().error.unwrap().contains(expected), "{tls:?}");
        assert_eq!(tls.status().certificate.unwrap().common_name, "first");
    }
    std::fs::write(&file, second.combined()).unwrap();
    tls.reload();
    assert_eq!(tls.status().error, None);
    assert_eq!(tls.status().certificate.unwrap().common_name, "second");
}

#[test]
fn the_signer_chooses_the_names() {
    let key = rcgen::KeyPair::generate().unwrap();
    let wanted = rcgen::CertificateParams::new(["victim".to_owned()]).unwrap();
    let request = wanted.serialize_request(&key).unwrap().pem().unwrap();
    let signed = authority().sign(&request, &profile("a", "own")).unwrap();
    assert_eq!(Certificate::parse(&signed).unwrap().hosts(), ["own"]);
}

#[test]
fn a_wildcard_stands_for_one_label() {
    for (named, host, expected) in [
        ("*.peers.svc", "A.Peers.svc.", true),
        ("*.peers.svc", "a.b.peers.svc", false),
        ("*.peers.svc", "peers.svc", false),
        ("*.0.0.1", "127.0.0.1", false),
        ("::1", "[::1]", true),
    ] {
        let issued = Issued::self_signed(&profile("a", named)).unwrap();
        let certificate = Certificate::parse(&issued.certificate).unwrap();
        assert_eq!(certificate.names_host(host), expected, "{named} {host}");
    }
}

#[test]
fn an_own_certificate_needs_one_of_the_trusted_cas() {
    let (old, new) = (authority(), authority());
    let bundle = |all: &[&Authority]| {
        let pems = all.iter().map(|it| it.pem().certificate.clone());
        Trust::Authorities(Source::Pem(pems.collect()))
    };
    let renewed = new.issue(&profile("a", "localhost")).unwrap();
    for (trust, is_distrusted) in [
        (bundle(&[&old]), true),
        (bundle(&[&old, &new]), false),
        (Trust::Anyone, false),
    ] {
        let tls = Tls::new(Settings {
            trust,
            ..settings(&old, &renewed)
        })
        .unwrap();
        let why = tls.distrust_of_own().unwrap_or_default();
        assert_eq!(
            why.ends_with("is not signed by a trusted CA"),
            is_distrusted,
            "{why}"
        );
    }
}

#[test]
fn generated_keys_are_on_the_curve_p256() {
    let (authority, profile) = (authority(), profile("a", "localhost"));
    let (issued, own) = (authority.issue(&profile), Issued::self_signed(&profile));
    for pem in [authority.pem(), &issued.unwrap(), &own.unwrap()] {
        let key = rcgen::KeyPair::from_pem(&pem.key).unwrap();
        assert_eq!(key.algorithm(), &rcgen::PKCS_ECDSA_P256_SHA256);
    }
}
