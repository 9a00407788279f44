//! Sorts the keys of a configuration file, also those in its two sections for TLS.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::de::{DeserializeSeed, Error, IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_yaml::Value;

use crate::options::Options;
use crate::other_settings::to_text;
use crate::values::parse_switch;

const CLIENT_SECTION: &str = "client-transport-security";
const PEER_SECTION: &str = "peer-transport-security";
/// YAML's key that takes in the keys of another mapping, as in `<<: *tls`.
const MERGE_KEY: &str = "<<";

/// The keys of both sections, with their flags for the client port and for the peer port.
const SECTION_KEYS: [(&str, &str, &str); 10] = [
    ("cert-file", "cert-file", "peer-cert-file"),
    ("key-file", "key-file", "peer-key-file"),
    (
        "client-cert-auth",
        "client-cert-auth",
        "peer-client-cert-auth",
    ),
    ("trusted-ca-file", "trusted-ca-file", "peer-trusted-ca-file"),
    ("auto-tls", "auto-tls", "peer-auto-tls"),
    (
        "allowed-cn",
        "client-cert-allowed-cn",
        "peer-cert-allowed-cn",
    ),
    (
        "allowed-hostname",
        "client-cert-allowed-hostname",
        "peer-cert-allowed-hostname",
    ),
    // These have an effect only for peers.
    ("client-cert-file", "", "peer-client-cert-file"),
    ("client-key-file", "", "peer-client-key-file"),
    (
        "skip-client-san-verification",
        "",
        "peer-skip-client-san-verification",
    ),
];

/// The content of a file. As in etcd, the last one of repeated keys counts. Keys in sections are named
/// `section.key`.
#[derive(Default)]
pub(crate) struct Keys {
    /// The settings outside of sections.
    pub(super) flat: Options,
    client: Options,
    peer: Options,
    /// The keys that aren't fields of [`Options`].
    pub(super) others: BTreeMap<String, Value>,
    pub(super) repeated: BTreeSet<String>,
    seen: BTreeSet<String>,
}

impl Keys {
    /// Parses YAML, which may be empty. Errors name the key and the position.
    pub(crate) fn parse(text: &str) -> Result<Self, serde_yaml::Error> {
        crate::yaml_limits::check(text)?;
        let mut keys = Self::default();
        let mut documents = serde_yaml::Deserializer::from_str(text);
        if let Some(first) = documents.next() {
            let mapping = Mapping {
                keys: &mut keys,
                section: None,
                is_merged: false,
            };
            mapping.deserialize(first)?;
        }
        for further in documents {
            if !Value::deserialize(further)?.is_null() {
                return Err(Error::custom(
                    "the file has more than one YAML document; remove the line \"---\" between them",
                ));
            }
        }
        Ok(keys)
    }

    pub(crate) fn options(&self) -> Options {
        self.flat.clone().or(self.in_sections())
    }

    pub(super) fn in_sections(&self) -> Options {
        self.client.clone().or(self.peer.clone())
    }

    /// Returns the settings of a section, or those outside of sections.
    fn part(&mut self, section: Option<&str>) -> &mut Options {
        match section {
            None => &mut self.flat,
            Some(CLIENT_SECTION) => &mut self.client,
            Some(_) => &mut self.peer,
        }
    }

    fn clear_section(&mut self, section: &str) {
        *self.part(Some(section)) = Options::default();
        let prefix = format!("{section}.");
        self.others.retain(|key, _| !key.starts_with(&prefix));
        self.seen.retain(|key| !key.starts_with(&prefix));
    }
}

/// Reads the file's mapping, or that of a section.
struct Mapping<'a> {
    keys: &'a mut Keys,
    section: Option<&'static str>,
    /// Whether this is the value of [`MERGE_KEY`]. Its keys give way to those beside that key.
    is_merged: bool,
}

impl Mapping<'_> {
    fn read<'de, A: MapAccess<'de>>(&mut self, key: &str, map: &mut A) -> Result<(), A::Error> {
        let (keys, section) = (&mut *self.keys, self.section);
        if key == MERGE_KEY {
            return map.next_value_seed(Mapping {
                keys,
                section,
                is_merged: true,
            });
        }
        let path = section.map_or_else(|| key.to_owned(), |section| format!("{section}.{key}"));
        if self.is_merged && keys.seen.contains(&path) {
            return map.next_value::<IgnoredAny>().map(drop);
        }
        if !self.is_merged && !keys.seen.insert(path.clone()) {
            keys.repeated.insert(path.clone());
        }
        if let Some(section) = [CLIENT_SECTION, PEER_SECTION]
            .into_iter()
            .find(|s| *s == path)
        {
            keys.clear_section(section);
            return map.next_value_seed(Mapping {
                keys,
                section: Some(section),
                is_merged: false,
            });
        }
        // Releases up to 0.5 ignored these two keys, so no value may keep a node from starting.
        if path == "cors" {
            keys.flat.cors = to_text(&map.next_value()?).parse().ok();
            return Ok(());
        }
        if path == "enable-grpc-gateway" {
            let value = map.next_value()?;
            keys.flat.enable_grpc_gateway = parse_switch(&to_text(&value)).ok();
            if keys.flat.enable_grpc_gateway.is_none() {
                keys.others.insert(path, value);
            }
            return Ok(());
        }
        let known = SECTION_KEYS.into_iter().find(|(known, ..)| *known == key);
        let flag = match (section, known) {
            (None, _) => key,
            (Some(CLIENT_SECTION), Some((_, flag, _))) | (Some(_), Some((_, _, flag))) => flag,
            (Some(_), None) => "",
        };
        if !keys.part(section).read_value(flag, map)? {
            keys.others.insert(path, map.next_value()?);
        }
        Ok(())
    }
}

impl<'de> DeserializeSeed<'de> for Mapping<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, d: D) -> Result<(), D::Error> {
        d.deserialize_option(self)
    }
}

impl<'de> Visitor<'de> for Mapping<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("lines of the form \"key: value\"")
    }

    fn visit_none<E: Error>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_some<D: Deserializer<'de>>(self, d: D) -> Result<(), D::Error> {
        d.deserialize_map(self)
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<(), A::Error> {
        while let Some(key) = map.next_key::<String>()? {
            self.read(&key, &mut map)?;
        }
        Ok(())
    }
}
