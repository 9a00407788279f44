//! Fits MongoDB's cache to the memory of its container. Without a limit, MongoDB would take half of
//! the Kubernetes node's memory, and its own minimum of 256 MiB exceeds a small limit.

use k8s_openapi::api::core::v1::{LimitRangeItem, ResourceRequirements};

use crate::api::parse_bytes;

/// Returns the flag of mongod. `--wiredTigerCacheSizeGB` accepts no less than 256 MiB.
pub(super) fn cache_flag(resources: &ResourceRequirements, ranges: &[LimitRangeItem]) -> String {
    let defaults = || ranges.iter().filter(|item| item.type_ == "Container");
    let memory_mib = std::iter::once(&resources.limits)
        .chain(defaults().map(|item| &item.default))
        .chain([&resources.requests])
        .chain(defaults().map(|item| &item.default_request))
        .find_map(|amounts| parse_bytes(&amounts.as_ref()?.get("memory")?.0))
        .map_or(0, |bytes| bytes >> 20);
    // From 1Gi on, this is MongoDB's own rule.
    let cache_mib = (memory_mib / 4).clamp(64, 256).max((memory_mib - 1024) / 2);
    format!("--wiredTigerEngineConfigString=cache_size={cache_mib}M")
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn the_cache_follows_the_limit_or_else_the_request() {
        for (limit, default_limit, request, cache) in [
            (None, None, Some("256Mi"), "=64M"),
            (None, None, Some("3Gi"), "=1024M"),
            (Some("512Mi"), Some("8Gi"), Some("256Mi"), "=128M"),
            (None, Some("1Gi"), Some("256Mi"), "=256M"),
            (None, None, None, "=64M"),
        ] {
            let memory = |amount: Option<&str>| amount.map(|it| json!({"memory": it}));
            let resources = json!({"limits": memory(limit), "requests": memory(request)});
            let range = json!({"type": "Container", "default": memory(default_limit)});
            let flag = cache_flag(
                &from_value(resources).unwrap(),
                &[from_value(range).unwrap()],
            );
            assert!(flag.ends_with(cache), "{flag} is not {cache}");
        }
    }
}
