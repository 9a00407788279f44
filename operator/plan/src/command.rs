//! Builds the commands that statuses and Events show to users.

/// Returns a kubectl command for this namespace, in backticks. The `arguments` must name their
/// object, because `kubectl raftery` would otherwise take the only RaftCluster that it finds.
pub fn kubectl(namespace: &str, arguments: &str) -> String {
    // Whatever follows `--` is the command for a container.
    let (own, passed_on) = arguments.split_at(arguments.find(" -- ").unwrap_or(arguments.len()));
    format!("`kubectl {own} -n {namespace}{passed_on}`")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_namespace_is_always_an_option_of_kubectl() {
        for (arguments, command) in [
            ("logs a --previous", "`kubectl logs a --previous -n shop`"),
            ("exec a -- b -- c", "`kubectl exec a -n shop -- b -- c`"),
        ] {
            assert_eq!(kubectl("shop", arguments), command);
        }
    }
}
