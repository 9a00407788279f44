//! Parses connection strings. Errors never quote one, because it may contain a password or be
//! another secret.

use std::future::IntoFuture;
use std::time::Duration;

use mongodb::error::ErrorKind;
use mongodb::options::{ClientOptions, ConnectionString};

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
    let parse = ClientOptions::parse(uri).into_future();
    let why = match tokio::time::timeout(DNS_TIMEOUT, parse).await {
        Ok(Ok(options)) => return Ok(options),
        Err(_) => "the DNS server did not return its SRV record in time".to_owned(),
        Ok(Err(error)) if matches!(error.kind.as_ref(), ErrorKind::DnsResolve { .. }) => {
            "cannot resolve its DNS records; check the host name".to_owned()
        }
        Ok(Err(_)) => match refused_option(uri) {
            Some(option) => format!(
                "{option} is not supported, or not with this value or together with the other options; remove or \
                 correct it"
            ),
            None => "check its scheme and hosts, and that user and password are percent-encoded"
                .to_owned(),
        },
    };
    Err(ExportError::Uri { why })
}

/// Describes the option after the longest list of options that the driver accepts.
fn refused_option(uri: &str) -> Option<String> {
    let (address, query) = uri.split_once('?')?;
    let options: Vec<&str> = query.split('&').collect();
    let accepted = (0..=options.len()).rfind(|count| {
        let shorter = format!("{address}?{}", options[..*count].join("&"));
        ConnectionString::parse(shorter.trim_end_matches('?')).is_ok()
    })?;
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
