//! Finds the flags and variables that weaken the TLS of the configuration file.
//!
//! etcd ignores both if it has a file, so images and systemd units set insecure defaults in them.

use std::path::PathBuf;

use crate::listen_url::ListenUrls;
use crate::names::Names;
use crate::options::{Options, flag_of};
use crate::url::{InitialCluster, Urls, has_tls};

/// Returns the names of the `given` settings that protect less than those of the file, or that may do so.
pub(crate) fn weakening_keys(given: &Options, file: &Options) -> Vec<String> {
    let client_urls = [&file.listen_client_urls, &file.listen_client_http_urls];
    let client_urls = client_urls.map(listened).concat();
    let uses_tls = [client_urls.clone(), listened(&file.listen_peer_urls)]
        .iter()
        .flatten()
        .any(|url| has_tls(url));
    let verifies_peers =
        is_set(&file.peer_trusted_ca_file) || file.peer_client_cert_auth == Some(true);
    let mut keys = Vec::new();
    /// Applies a rule to the given value and the file's value of each field.
    macro_rules! check {
        ($($field:ident),+ => $rule:expr) => {$(
            if given.$field.is_some() && given.$field != file.$field && $rule(&given.$field, &file.$field) {
                keys.push(flag_of(stringify!($field)));
            }
        )+};
    }
    check!(listen_client_urls, listen_client_http_urls => |new, _| adds_plaintext(&listened(new), &client_urls));
    check!(listen_peer_urls, listen_metrics_urls, listen_admin_urls
        => |new, old| adds_plaintext(&listened(new), &listened(old)));
    check!(advertise_client_urls, initial_advertise_peer_urls
        => |new, old| adds_plaintext(advertised(new), advertised(old)));
    check!(initial_cluster => |new, old| adds_plaintext(&peer_urls(new), &peer_urls(old)));
    // Nothing tells whether another file trusts more certificates, or revokes fewer.
    check!(trusted_ca_file, peer_trusted_ca_file, admin_trusted_ca_file, ledger_mongodb_ca_file, client_crl_file,
        peer_crl_file => |_, old| is_set(old));
    check!(cert_file, key_file, peer_cert_file, peer_key_file => |new, old| is_set(old) && !is_set(new));
    check!(client_cert_allowed_cn, client_cert_allowed_hostname, peer_cert_allowed_cn, peer_cert_allowed_hostname,
        cipher_suites => allows_more);
    // A CA implies the switch.
    check!(client_cert_auth => |_, old| is_on(old) && !is_set(&file.trusted_ca_file));
    check!(peer_client_cert_auth => |_, old| is_on(old) && !is_set(&file.peer_trusted_ca_file));
    check!(ledger_mongodb_tls => |_, old| is_on(old) && !is_set(&file.ledger_mongodb_ca_file));
    check!(peer_skip_client_san_verification => |new, _| is_on(new) && verifies_peers);
    // A self-signed certificate would replace the operator's.
    check!(auto_tls, peer_auto_tls => |new, _| is_on(new) && is_on(&file.managed));
    check!(tls_min_version => |_, old| is_version(old, "TLS1.3"));
    check!(tls_max_version => |new, _| uses_tls && is_version(new, "TLS1.2"));
    keys
}

fn adds_plaintext(new: &[String], old: &[String]) -> bool {
    old.iter().any(|url| has_tls(url)) && new.iter().any(|url| !has_tls(url) && !old.contains(url))
}

/// An empty list allows everything.
fn allows_more(new: &Option<Names>, old: &Option<Names>) -> bool {
    let [new, old] = [new, old].map(|names| names.as_ref().map_or(&[][..], |names| &names.0));
    !old.is_empty() && (new.is_empty() || new.iter().any(|name| !old.contains(name)))
}

fn listened(urls: &Option<ListenUrls>) -> Vec<String> {
    let urls = urls.iter().flat_map(|urls| &urls.0);
    urls.map(ToString::to_string).collect()
}

fn advertised(urls: &Option<Urls>) -> &[String] {
    urls.as_ref().map_or(&[], |urls| &urls.0)
}

fn peer_urls(members: &Option<InitialCluster>) -> Vec<String> {
    let urls = members.iter().flat_map(|members| members.0.values());
    urls.flatten().cloned().collect()
}

fn is_set(path: &Option<PathBuf>) -> bool {
    path.as_ref().is_some_and(|it| !it.as_os_str().is_empty())
}

fn is_on(switch: &Option<bool>) -> bool {
    *switch == Some(true)
}

fn is_version(given: &Option<String>, version: &str) -> bool {
    given.as_deref() == Some(version)
}
