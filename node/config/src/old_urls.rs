//! Spellings of URLs that etcd's settings may have, and that mean the same as a plain `scheme://host:port`.

/// Returns a URL with its scheme in lower case, and without brackets around an IPv4 address or a name. Also removes a
/// user, a query and a fragment, which mean nothing to a member. Other text stays as it is.
#[must_use]
pub fn modernize_url(url: &str) -> String {
    let (scheme, rest) = url.trim_start().split_once("://").unwrap_or_default();
    let scheme = scheme.to_ascii_lowercase();
    let rest = rest.split(['?', '#']).next().unwrap_or(rest);
    if !matches!(&*scheme, "http" | "https") || rest.contains('/') {
        return url.to_owned();
    }
    let address = rest.rsplit('@').next().unwrap_or(rest);
    match address.strip_prefix('[').and_then(|it| it.split_once("]:")) {
        Some((host, port)) if !host.contains(':') => format!("{scheme}://{host}:{port}"),
        Some(_) | None => format!("{scheme}://{address}"),
    }
}

/// Adds a warning for each such spelling in a value or in YAML. It shows only the plain form, which has no password.
pub(crate) fn warn_of_old_urls(origin: &str, text: &str, warnings: &mut Vec<String>) {
    let words = text.lines().flat_map(|line| {
        let words = line.split_whitespace();
        words.take_while(|word| !word.starts_with('#'))
    });
    for url in words.flat_map(|word| word.split([',', '=', '"', '\''])) {
        let plain = modernize_url(url);
        if plain != url {
            warnings.push(format!(
                "{origin} has a URL in a deprecated form; write it as {plain}"
            ));
        }
    }
}
