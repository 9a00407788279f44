//! The patterns of texts in specs, and the words that users get when a value does not match.

use schemars::{Schema, json_schema};

use super::duration::DURATION_PATTERN;

pub(super) const OBJECT_NAME: &str = "^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$";
pub(super) const VERSION: &str = r"^v?(0|[1-9][0-9]*)(\.(0|[1-9][0-9]*)){2}(-[0-9A-Za-z.-]+)?$";
pub(super) const IMAGE: &str = r"^\S+$";
pub(super) const HOST: &str = r"^((\*\.)?[a-zA-Z0-9]([-a-zA-Z0-9]*[a-zA-Z0-9])?(\.[a-zA-Z0-9]([-a-zA-Z0-9]*[a-zA-Z0-9])?)*|([0-9a-fA-F]{0,4}:){2,7}[0-9a-fA-F]{0,4})$";
pub(super) const CLIENT_URL: &str = r"^https?://(([a-zA-Z0-9]|\{pod\})((-*|\.)([a-zA-Z0-9]|\{pod\}))*|\[([0-9a-fA-F]{0,4}:){2,7}[0-9a-fA-F]{0,4}\]):([1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5])/?$";
pub(super) const CIDR: &str = r"^(((25[0-5]|2[0-4][0-9]|1[0-9]{2}|[1-9]?[0-9])\.){3}(25[0-5]|2[0-4][0-9]|1[0-9]{2}|[1-9]?[0-9])/(3[0-2]|[12]?[0-9])|([0-9a-fA-F]{0,4}:){2,7}[0-9a-fA-F]{0,4}/[0-9]{1,3})$";
pub(super) const LABEL_VALUE: &str = "^([A-Za-z0-9]([-_.A-Za-z0-9]*[A-Za-z0-9])?)?$";
/// The key of a label or an annotation, or the class of a load balancer.
pub(super) const QUALIFIED_NAME: &str = r"^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-_.A-Za-z0-9]{0,61}[A-Za-z0-9])?$";
pub(super) const SECRET_KEY: &str = "^[-._a-zA-Z0-9]+$";
/// It becomes part of the name of a Secret.
pub(super) const USER_NAME: &str =
    r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$";
pub(super) const KEY_PREFIX: &str = "(^|[^*])$";
pub(super) const QUOTA_PREFIX: &str = "[^*]$";
pub(super) const DNS_LABEL: &str = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$";
pub(super) const BACKUP_URL: &str =
    r"^((s3|gs|az)://[-._A-Za-z0-9]+(/[^?#\s]*)?|file:///backup(/[_A-Za-z0-9][-._A-Za-z0-9]*)+/?)$";
pub(super) const BACKUP_HISTORY: &str = "^[0-9]{4,9}-[0-9a-f]{16}$";
pub(super) const TIME: &str = r"^[0-9]{4}-[0-9]{2}-[0-9]{2}[T ][0-9]{2}:[0-9]{2}(:[0-9]{2}(\.[0-9]{1,9})?)?(Z|[-+][0-9]{2}:[0-9]{2})$";
pub(super) const TIME_OF_DAY: &str = "^([01]?[0-9]|2[0-3]):[0-5][0-9]$";
pub(super) const TEAM_PREFIX: &str = r"^[^{}]*/\{namespace\}/$";
pub(super) const VARIABLE_NAME: &str = "^[_A-Za-z][_A-Za-z0-9]*$";
pub(super) const UPGRADE_DELAY: &str = r"^([Nn]ever|([0-9]{1,5}(\.[0-9]{1,9})?(ms|s|m|h|d)){1,4})$";

/// Returns what a text must be to match a pattern.
pub(super) fn in_words(pattern: &str) -> Option<&'static str> {
    Some(match pattern {
        DURATION_PATTERN => {
            "a duration with the units d, h, m, s or ms, such as 100ms, 1m30s, 1.5h or 7d"
        }
        OBJECT_NAME => {
            "a name of lower-case letters, digits, '-' and '.' that begins and ends with a letter \
             or digit"
        }
        VERSION => "a version with three numbers, such as 0.13.0 or v0.13.0",
        IMAGE => "the name of an image, without spaces",
        HOST => "a DNS name or an IP address, without a scheme, a port or a final dot",
        CLIENT_URL => {
            "a URL with a port and without a path, such as https://kv.example.com:2379 or \
             https://{pod}.kv.example.com:2379"
        }
        CIDR => "a range of addresses, such as 192.0.2.0/24 or 2001:db8::/32",
        LABEL_VALUE => {
            "a label value of letters, digits, '-', '_' and '.' that begins and ends with a letter \
             or digit"
        }
        QUALIFIED_NAME => "a name with an optional prefix, such as example.com/internal",
        SECRET_KEY => "a key of letters, digits, '-', '_' and '.'",
        USER_NAME => {
            "a name that can be part of the name of a Secret: words of lower-case letters and \
             digits, joined by '-' or '.'"
        }
        KEY_PREFIX => "a prefix such as /shop/, without a final '*'; \"\" stands for all keys",
        QUOTA_PREFIX => {
            "a prefix such as /shop/, not empty and without a final '*'; each: true gives each child a quota"
        }
        DNS_LABEL => {
            "a name of lower-case letters, digits and '-' that begins and ends with a letter or digit"
        }
        BACKUP_URL => {
            "s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or \
             file:///backup/DIRECTORY, without credentials or spaces. The address of a server \
             belongs in env, as AWS_ENDPOINT_URL"
        }
        BACKUP_HISTORY => {
            "a history as `raftery backup list` prints it, such as 0001-8e9e05c52164694d"
        }
        TIME => "a time with its zone, such as 2027-01-05T10:00:00Z or 2027-01-05T11:00:00+01:00",
        TIME_OF_DAY => "a time of day from 00:00 to 23:59",
        TEAM_PREFIX => "a prefix that ends in /{namespace}/, such as /teams/{namespace}/",
        VARIABLE_NAME => "a name of letters, digits and '_', such as AWS_REGION",
        UPGRADE_DELAY => "a duration such as 0s, 24h or 7d, or never",
        _ => return None,
    })
}

/// Returns a pattern for a field that takes several JSON types. Such a field can have no validation
/// rule, and the API server's message only quotes the pattern. So the pattern begins with `words`,
/// in an alternative that never matches.
pub(super) fn with_words(words: &str, pattern: &str) -> String {
    format!("{words} ^|{pattern}")
}

/// Returns the schema of a field that takes texts, the numbers that `numbers` allows, and false, into
/// which YAML turns an unquoted `off`. It can have no type, so impossible bounds keep objects and
/// lists out.
pub(super) fn text_or_off(words: &str, pattern: &str, mut numbers: Schema) -> Schema {
    let mut schema = json_schema!({
        "x-kubernetes-preserve-unknown-fields": true,
        "pattern": with_words(words, pattern),
        "not": {"enum": [true]},
        "minProperties": 1,
        "maxProperties": 0,
        "minItems": 1,
        "maxItems": 0,
    });
    schema.ensure_object().append(numbers.ensure_object());
    schema
}
