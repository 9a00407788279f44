//! Chooses the proxy for the API server by the rules of kubectl, which are those of Go.
//!
//! The matcher of hyper-util differs from them: it knows no ports, and `.example.org` also covers `example.org`.

use std::net::IpAddr;

use anyhow::{Context, Result, bail};
use hyper::Uri;
use ipnet::IpNet;

/// Returns the proxy for a server. `configured` is the `proxy-url` of the kubeconfig, and `variable`
/// reads the environment.
pub(super) fn choose(
    server: &Uri,
    configured: Option<&str>,
    variable: impl Fn(&str) -> Option<String>,
) -> Result<Option<Uri>> {
    if let Some(url) = configured.filter(|url| !url.is_empty()) {
        return parse(url).context("cannot use proxy-url").map(Some);
    }
    let read = |name: &str| {
        let values = [variable(name), variable(&name.to_lowercase())];
        values.into_iter().flatten().find(|value| !value.is_empty())
    };
    let (name, default_port) = match server.scheme_str() {
        Some("http") => ("HTTP_PROXY", 80),
        _ => ("HTTPS_PROXY", 443),
    };
    let host = server.host().unwrap_or_default().to_lowercase();
    let (host, port) = (unbracket(&host), server.port_u16().unwrap_or(default_port));
    let is_local = host == "localhost" || address(host).is_some_and(|ip| ip.is_loopback());
    let exceptions = read("NO_PROXY").unwrap_or_default().to_lowercase();
    let mut exceptions = exceptions.split(',').map(str::trim);
    if is_local || exceptions.any(|entry| covers(entry, host, port)) {
        return Ok(None);
    }
    let proxy = read(name).map(|url| parse(&url)).transpose();
    proxy.with_context(|| format!("cannot use ${name}"))
}

/// Returns the URL of a proxy without its user name and password.
pub(super) fn display(proxy: &Uri) -> String {
    let authority = proxy.authority().map_or("", |authority| authority.as_str());
    let address = authority.rsplit('@').next().unwrap_or_default();
    format!("{}://{address}", proxy.scheme_str().unwrap_or_default())
}

/// Errors do not quote the URL, because it may contain a password.
fn parse(url: &str) -> Result<Uri> {
    let (scheme, rest) = url.split_once("://").unwrap_or(("http", url));
    let (scheme, default_port) = match scheme.to_lowercase().as_str() {
        "http" => ("http", 80),
        "https" => ("https", 443),
        // With either scheme, the proxy resolves the name of the server.
        "socks5" | "socks5h" if !rest.contains('@') => ("socks5", 1080),
        "socks5" | "socks5h" => bail!(
            "a SOCKS proxy with a password is not supported; use an HTTP proxy, or a kubeconfig \
             that points to `kubectl proxy`"
        ),
        _ => bail!("the URL must start with http://, https:// or socks5://"),
    };
    let uri: Uri = format!("{scheme}://{rest}").parse()?;
    let authority = uri.authority().context("the URL contains no host")?;
    Ok(match authority.port_u16() {
        Some(_) => uri,
        None => format!("{scheme}://{authority}:{default_port}").parse()?,
    })
}

/// Returns whether an entry of `NO_PROXY` covers a server. A malformed entry covers nothing.
fn covers(entry: &str, host: &str, port: u16) -> bool {
    if entry == "*" {
        return true;
    }
    if let Ok(network) = entry.parse::<IpNet>() {
        return address(host).is_some_and(|ip| network.contains(&ip));
    }
    let name = match entry.rsplit_once(':') {
        Some(_) if address(entry).is_some() => entry,
        Some((name, only)) if only.parse() == Ok(port) => unbracket(name),
        Some(_) => return false,
        None => entry,
    };
    if let Some(ip) = address(name) {
        return address(host) == Some(ip);
    }
    match name.strip_prefix("*.").or(name.strip_prefix('.')) {
        Some(parent) => host.ends_with(&format!(".{parent}")),
        None => !name.is_empty() && (host == name || host.ends_with(&format!(".{name}"))),
    }
}

fn address(text: &str) -> Option<IpAddr> {
    text.parse().ok().map(|ip: IpAddr| ip.to_canonical())
}

fn unbracket(host: &str) -> &str {
    host.trim_matches(['[', ']'])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(server: &str, configured: Option<&str>, variables: &[(&str, &str)]) -> String {
        let variable = |name: &str| {
            let found = variables.iter().find(|(known, _)| *known == name);
            found.map(|(_, value)| (*value).to_owned())
        };
        match choose(&server.parse().unwrap(), configured, variable) {
            Ok(proxy) => proxy.as_ref().map_or("direct".to_owned(), display),
            Err(error) => format!("{error:#}"),
        }
    }

    #[test]
    fn no_proxy_is_compared_with_the_server() {
        for (server, no_proxy, is_direct) in [
            ("api.corp.example", "", false),
            ("api.corp.example", "proxy", false),
            ("api.corp.example", "a, ,<local>,*", true),
            ("api.corp.example", "Corp.Example,", true),
            ("api.corp.example", "orp.example", false),
            ("api.corp.example", "*.corp.example", true),
            ("corp.example", ".corp.example", false),
            ("corp.example", "corp.example:443", true),
            ("corp.example:6443", "corp.example:443", false),
            ("10.1.2.3:6443", "10.0.0.0/8", true),
            ("10.1.2.3:6443", "10.0.0.0/16,::/0,10.1.2.3/33", false),
            ("10.1.2.3:6443", "10.1.2.3:6443", true),
            ("[fd00::1]:6443", "fd00::/64", true),
            ("[fd00::1]:6443", "fd00:0::1", true),
            ("[fd00::1]:6443", "[fd00::1]:6443", true),
            ("localhost:6443", "", true),
            ("127.0.0.2", "", true),
            ("[::1]", "", true),
        ] {
            let variables = [("HTTPS_PROXY", "http://proxy:1"), ("no_proxy", no_proxy)];
            let proxy = chosen(&format!("https://{server}"), None, &variables);
            assert_eq!(proxy == "direct", is_direct, "{server} {no_proxy} {proxy}");
        }
    }

    #[test]
    fn the_kubeconfig_wins_and_then_the_scheme_decides() {
        let both = [("https_proxy", "secure:1"), ("HTTP_PROXY", "plain")];
        assert_eq!(chosen("https://api", Some(""), &both), "http://secure:1");
        assert_eq!(chosen("http://api", None, &both), "http://plain:80");
        assert_eq!(chosen("http://api", None, &both[..1]), "direct");
        let own = chosen("https://[::1]", Some("socks5h://own"), &[("NO_PROXY", "*")]);
        assert_eq!(own, "socks5://own:1080");
    }

    #[test]
    fn the_password_of_a_proxy_is_never_shown() {
        for (url, expected) in [
            ("http://me:secret@proxy:1", "http://proxy:1"),
            ("socks5://me:secret@proxy:1", "not supported"),
            ("ftp://me:secret@proxy", "must start with"),
            ("http://me:secret @proxy", "cannot use $HTTPS_PROXY"),
        ] {
            let text = chosen("https://api", None, &[("HTTPS_PROXY", url)]);
            assert!(
                text.contains(expected) && !text.contains("secret"),
                "{text}"
            );
        }
    }
}
