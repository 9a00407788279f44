//! Parses connection strings. Errors never quote one, because it may contain a password or be
//! another secret.

use std::time::Duration;

use mongodb::error::ErrorKind;
use mongodb::options::ClientOptions;

use crate::error::ExportError;

const DNS_TIMEOUT: Duration = Duration::from_secs(10);
/// The options that MongoDB's drivers know. Only these are safe to name in an error.
const OPTION_NAMES: &str = "appName authMechanism authMechanismProperties authSource compressors \
    connectTimeoutMS directConnection gssapiServiceName heartbeatFrequencyMS journal loadBalanced \
    localThresholdMS maxConnecting maxIdleTimeMS maxPoolSize maxStalenessSeconds minPoolSize \
    proxyHost proxyPassword proxyPort proxyUsername readConcernLevel readPreference \
    readPreferenceTags replicaSet retryReads retryWrites serverMonitoringMode \
    serverSelectionTimeoutMS serverSelectionTryOnce socketTimeoutMS srvMaxHosts srvServiceName ssl \
    timeoutMS tls tlsAllowInvalidCertificates tlsAllowInvalidHostnames tlsCAFile \
    tlsCertificateKeyFile tlsCertificateKeyFilePassword tlsDisableCertificateRevocationCheck \
    tlsDisableOCSPEndpointCheck tlsInsecure uuidRepresentation w waitQueueMultiple \
    waitQueueTimeoutMS wTimeoutMS zlibCompressionLevel";

/// Parses a connection string. With the scheme `mongodb+srv`, this includes a DNS lookup.
pub(crate) async fn parse_uri(uri: &str) -> Result<ClientOptions, ExportError> {
    let parsed = tokio::time::timeout(DNS_TIMEOUT, parse_or_explain(uri)).await;
    let too_late = |_| Err("the DNS server did not return its SRV record in time".to_owned());
    (parsed.unwrap_or_else(too_late)).map_err(|why| ExportError::Uri { why })
}

async fn parse_or_explain(uri: &str) -> Result<ClientOptions, String> {
    let error = match ClientOptions::parse(uri).await {
        Ok(options) => return Ok(options),
        Err(error) => error,
    };
    if let ErrorKind::DnsResolve { message, .. } = error.kind.as_ref() {
        return Err(format!("cannot resolve its DNS records: {message}"));
    }
    Err(match refused_option(uri).await {
        Some(option) => format!(
            "{option} is not supported, or not with this value or together with the other options; remove or \
             correct it"
        ),
        None => "check its scheme and hosts, and that user and password are percent-encoded".into(),
    })
}

/// Describes the option after the longest list of options that the driver accepts.
async fn refused_option(uri: &str) -> Option<String> {
    let (address, query) = uri.split_once('?')?;
    let options: Vec<&str> = query.split('&').collect();
    let mut accepted = options.len();
    loop {
        accepted = accepted.checked_sub(1)?;
        let shorter = format!("{address}?{}", options[..accepted].join("&"));
        if (ClientOptions::parse(shorter.trim_end_matches('?')).await).is_ok() {
            break;
        }
    }
    let written = options.get(accepted)?.split('=').next()?;
    let mut names = OPTION_NAMES.split(' ');
    let name = names.find(|name| name.eq_ignore_ascii_case(written));
    Some(name.map_or_else(
        || format!("its option number {}", accepted + 1),
        |name| format!("the option {name}"),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_refused_option_is_named_without_its_value() {
        for (option, named) in [
            ("compressors=snappy,zstd", "the option compressors "),
            ("socketTimeoutMS=5000", "the option socketTimeoutMS "),
            ("timeoutms=5000", "the option timeoutMS "),
            ("tlsAllowInvalidHostnames=true", "tlsAllowInvalidHostnames "),
            ("authMechanism=MONGODB-AWS", "the option authMechanism "),
            ("maxPoolSize=hunter2", "the option maxPoolSize "),
            ("hunter2=1", "option number 2 "),
        ] {
            let uri = format!("mongodb://u:hunter2@host/?w=1&{option}&appName=a");
            let error = parse_uri(&uri).await.unwrap_err().to_string();
            assert!(error.contains(named), "{option}: {error}");
            assert!(!error.contains("hunter2"), "{error}");
        }
    }
}
