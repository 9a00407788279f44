//! Checks the variables of a cloud. `object_store` skips names that it doesn't know, and panics at some values.
//!
//! No message repeats a value, since it may be a secret.

use std::collections::BTreeMap;

use anyhow::{Result, bail};
use object_store::aws::AmazonS3ConfigKey;
use object_store::azure::AzureConfigKey;
use object_store::gcp::GoogleConfigKey;
use url::Url;

/// Platforms and shells set these, and they mean nothing for a backup.
const UNRELATED: [&str; 6] = [
    "AWS_DEFAULT_OUTPUT",
    "AWS_EXECUTION_ENV",
    "AWS_PAGER",
    "AWS_STS_REGIONAL_ENDPOINTS",
    "AZURE_SUBSCRIPTION_ID",
    "GOOGLE_CLOUD_PROJECT",
];
/// Variables of other programs, and what to set in their place.
const REPLACEMENTS: [(&str, &str); 7] = [
    ("AWS_CA_BUNDLE", "SSL_CERT_FILE"),
    ("AWS_PROFILE", AWS_KEYS),
    ("AWS_SHARED_CREDENTIALS_FILE", AWS_KEYS),
    ("AZURE_STORAGE_ACCOUNT", "AZURE_STORAGE_ACCOUNT_NAME"),
    ("AZURE_STORAGE_CONNECTION_STRING", AZURE_KEYS),
    ("AZURE_STORAGE_KEY", "AZURE_STORAGE_ACCOUNT_KEY"),
    ("GOOGLE_CREDENTIALS", "GOOGLE_SERVICE_ACCOUNT_KEY"),
];
const AWS_KEYS: &str = "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";
const AZURE_KEYS: &str = "AZURE_STORAGE_ACCOUNT_NAME and AZURE_STORAGE_ACCOUNT_KEY";
/// The first has no effect without the second.
const NEEDS: [(&str, &str); 4] = [
    ("AWS_ROLE_ARN", "AWS_WEB_IDENTITY_TOKEN_FILE"),
    ("AWS_SESSION_TOKEN", "AWS_ACCESS_KEY_ID"),
    ("AWS_SSE_CUSTOMER_KEY_BASE64", "AWS_SERVER_SIDE_ENCRYPTION"),
    ("AWS_SSE_KMS_KEY_ID", "AWS_SERVER_SIDE_ENCRYPTION"),
];
/// The first has no effect beside the second.
const YIELDS: [(&str, &str); 4] = [
    ("AWS_ENDPOINT", "AWS_ENDPOINT_URL"),
    ("AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3"),
    ("AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ACCESS_KEY_ID"),
    ("AZURE_STORAGE_SAS_TOKEN", "AZURE_STORAGE_ACCOUNT_KEY"),
];
/// The starts of names that `object_store` knows, but that the URL or our own HTTP client decide.
const UNUSED: [&str; 6] = [
    "BUCKET",
    "CONTAINER_NAME",
    "HTTP1_",
    "HTTP2_",
    "RANDOMIZE_",
    "READ_TIMEOUT",
];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Cloud {
    Amazon,
    Google,
    Azure,
}

/// The variables that one cloud's client takes.
#[derive(Clone)]
pub(super) struct Variables {
    pub(super) cloud: Cloud,
    pub(super) values: BTreeMap<String, String>,
}

impl Cloud {
    pub(super) fn prefix(self) -> &'static str {
        match self {
            Self::Amazon => "AWS_",
            Self::Google => "GOOGLE_",
            Self::Azure => "AZURE_",
        }
    }

    pub(super) fn advice(self) -> &'static str {
        match self {
            Self::Amazon => {
                "check the bucket, its permissions, AWS_ENDPOINT_URL, AWS_REGION, AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
            }
            Self::Google => "check the bucket, its permissions and GOOGLE_SERVICE_ACCOUNT_KEY",
            Self::Azure => {
                "check the container, its permissions, AZURE_STORAGE_ACCOUNT_NAME and AZURE_STORAGE_ACCOUNT_KEY"
            }
        }
    }

    fn owns(self, name: &str) -> bool {
        name.starts_with(self.prefix())
            || matches!(
                (self, name),
                (Self::Google, "SERVICE_ACCOUNT") | (Self::Azure, "IDENTITY_ENDPOINT")
            )
    }

    fn uses(self, name: &str) -> bool {
        let (key, short) = (name.to_lowercase(), name.trim_start_matches(self.prefix()));
        let is_known = match self {
            Self::Amazon => key.parse::<AmazonS3ConfigKey>().is_ok(),
            Self::Google => key.parse::<GoogleConfigKey>().is_ok(),
            Self::Azure => key.parse::<AzureConfigKey>().is_ok(),
        };
        is_known && !UNUSED.iter().any(|it| short.starts_with(it))
    }
}

impl Variables {
    /// Values are trimmed, since those from Secrets often end with a line break.
    pub(super) fn check(
        cloud: Cloud,
        all: &BTreeMap<String, String>,
        warnings: &mut Vec<String>,
    ) -> Result<Self> {
        let mut values = BTreeMap::new();
        let has_endpoint = ["AWS_ENDPOINT", "AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3"]
            .iter()
            .any(|it| all.contains_key(*it));
        for (name, value) in all.iter().filter(|(name, _)| cloud.owns(name)) {
            let value = value.trim();
            if !cloud.uses(name) {
                warnings.extend(ignored(name));
                continue;
            }
            // Only Amazon has the region in the name of a host.
            let has_free_region = has_endpoint && all.contains_key("AWS_ACCESS_KEY_ID");
            if let Some(form) = missed_form(name, value, has_free_region) {
                bail!("{name} must be {form}");
            }
            if value.is_empty() {
                warnings.push(format!("{name} is empty"));
            } else if value.starts_with(['"', '\'']) && value.ends_with(['"', '\'']) {
                warnings.push(format!("the quotes in {name} count as part of its value"));
            }
            values.insert(name.clone(), value.to_owned());
        }
        for (pairs, is_set, word) in [(NEEDS, false, "without"), (YIELDS, true, "in favour of")] {
            for (name, other) in pairs {
                if values.contains_key(name) && values.contains_key(other) == is_set {
                    warnings.push(format!("{name} is ignored {word} {other}"));
                }
            }
        }
        Ok(Self { cloud, values })
    }

    /// Takes a name without the cloud's prefix.
    pub(super) fn get(&self, short: &str) -> Option<&str> {
        let name = format!("{}{short}", self.cloud.prefix());
        self.values.get(&name).map(String::as_str)
    }

    pub(super) fn is_on(&self, short: &str) -> bool {
        self.get(short).and_then(switch) == Some(true)
    }
}

/// Takes the same spellings as `object_store`.
pub(super) fn switch(value: &str) -> Option<bool> {
    match &*value.to_lowercase() {
        "true" | "yes" | "y" | "on" | "1" => Some(true),
        "false" | "no" | "n" | "off" | "0" => Some(false),
        _ => None,
    }
}

/// Each request passes both parsers.
pub(super) fn is_url(text: &str) -> bool {
    let has_scheme = |it: http::Uri| matches!(it.scheme_str(), Some("http" | "https"));
    Url::parse(text).is_ok() && text.parse().is_ok_and(has_scheme)
}

fn ignored(name: &str) -> Option<String> {
    match REPLACEMENTS.iter().find(|(it, _)| *it == name) {
        Some((_, other)) => Some(format!("{name} is ignored; set {other}")),
        None => (!UNRELATED.contains(&name)).then(|| format!("{name} is ignored")),
    }
}

/// Returns the form that a value should have, unless it has it.
fn missed_form(name: &str, value: &str, has_free_region: bool) -> Option<&'static str> {
    let ends = |ends: &[&str]| ends.iter().any(|it| name.ends_with(it));
    let (is_right, form) = if ends(&["_HTTP", "_CERTIFICATES", "_USE_FABRIC_ENDPOINT"]) {
        (switch(value).is_some(), "true or false")
    } else if name.contains("_ENDPOINT")
        || ends(&["_BASE_URL", "_SERVICE_URL", "_FULL_URI", "_AUTHORITY_HOST"])
    {
        let form = "a URL such as https://HOST:PORT, without quotes";
        (is_url(value), form)
    } else if ends(&["_RELATIVE_URI"]) {
        let is_path = value.starts_with('/') && is_url(&format!("http://host{value}"));
        (is_path, "a path that begins with /")
    } else if ends(&["_TIMEOUT"]) {
        let is_time = humantime::parse_duration(value).is_ok_and(|it| !it.is_zero());
        (is_time, "a duration such as 60s")
    } else if ends(&["_ACCOUNT_NAME", "_TENANT_ID", "_AUTHORITY_ID"])
        || (ends(&["_REGION"]) && !has_free_region)
    {
        let is_plain = |it: char| it.is_ascii_alphanumeric() || "-_.".contains(it);
        let form = "a name of letters, digits and dashes, without quotes";
        (value.chars().all(is_plain), form)
    } else {
        let has_lines = ends(&["_SERVICE_ACCOUNT_KEY", "_CA_CERTIFICATE"]);
        let is_odd = |it: char| it.is_control() || it == char::REPLACEMENT_CHARACTER;
        (has_lines || !value.contains(is_odd), "one line of text")
    };
    (!is_right).then_some(form)
}
