//! The DNS names under which a node without data finds the first members of its cluster.

use crate::error::ConfigError;
use crate::options::Options;

/// `--discovery-srv` with `--discovery-srv-name`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SrvDiscovery {
    /// The domain that has the SRV records.
    pub domain: String,
    /// Distinguishes the clusters of one domain. May be empty.
    pub service_name: String,
}

impl SrvDiscovery {
    pub(crate) fn from_options(
        options: &Options,
        warnings: &mut Vec<String>,
    ) -> Result<Option<Self>, ConfigError> {
        let text = |given: &Option<String>| given.as_deref().unwrap_or_default().trim().to_owned();
        let (domain, service_name) = (
            text(&options.discovery_srv),
            text(&options.discovery_srv_name),
        );
        if domain.is_empty() {
            if !service_name.is_empty() {
                warnings.push("--discovery-srv-name has no effect without --discovery-srv".into());
            }
            return Ok(None);
        }
        let flag = "discovery-srv";
        if options.managed == Some(true) {
            return Err(ConfigError::ManagedAndStatic { flag });
        }
        if (options.initial_cluster.iter()).any(|members| !members.0.is_empty()) {
            return Err(ConfigError::DiscoveryAndInitialCluster);
        }
        for (flag, name) in [(flag, &domain), ("discovery-srv-name", &service_name)] {
            if name.contains(|c: char| !c.is_ascii_alphanumeric() && !".-_".contains(c)) {
                let name = name.clone();
                return Err(ConfigError::DnsName { flag, name });
            }
        }
        Ok(Some(Self {
            domain,
            service_name,
        }))
    }

    /// Returns the names of the SRV records, each with the scheme of the peer URLs that it lists.
    #[must_use]
    pub fn records(&self) -> [(String, &'static str); 2] {
        let (domain, name) = (&self.domain, &self.service_name);
        let dash = if name.is_empty() { "" } else { "-" };
        [("etcd-server-ssl", "https"), ("etcd-server", "http")]
            .map(|(service, scheme)| (format!("_{service}{dash}{name}._tcp.{domain}"), scheme))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(yaml: &str) -> Result<Option<SrvDiscovery>, ConfigError> {
        SrvDiscovery::from_options(&Options::from_yaml(yaml).expect(yaml), &mut Vec::new())
    }

    #[test]
    fn records_have_the_names_of_etcd() {
        let names = |yaml| read(yaml).unwrap().unwrap().records().map(|(name, _)| name);
        assert_eq!(
            names("{discovery-srv: a.test, initial-cluster: ''}"),
            ["_etcd-server-ssl._tcp.a.test", "_etcd-server._tcp.a.test"]
        );
        assert_eq!(
            names("{discovery-srv: a.test, discovery-srv-name: b}")[0],
            "_etcd-server-ssl-b._tcp.a.test"
        );
        assert_eq!(read("discovery-srv: ''"), Ok(None));
    }

    #[test]
    fn discovery_excludes_other_ways_to_find_members() {
        for (yaml, start) in [
            (
                "{discovery-srv: a, initial-cluster: 'a=http://a:1'}",
                "--discovery-srv and --initial-cluster exclude each other",
            ),
            (
                "{discovery-srv: a, managed: true}",
                "--discovery-srv can't be used with --managed",
            ),
            (
                "discovery-srv: https://a",
                "--discovery-srv=\"https://a\" is not a DNS name",
            ),
        ] {
            let message = read(yaml).expect_err(yaml).to_string();
            assert!(message.starts_with(start), "{message}");
        }
    }
}
