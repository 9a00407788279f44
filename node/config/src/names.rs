//! A list of names, as text with commas or as a list in YAML.

use std::convert::Infallible;
use std::fmt;
use std::str::FromStr;

use serde::de::value::SeqAccessDeserializer;
use serde::de::{SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

use crate::url::split_list;

/// Names, separated by commas. May be empty.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub struct Names(pub Vec<String>);

impl FromStr for Names {
    type Err = Infallible;
    fn from_str(text: &str) -> Result<Self, Infallible> {
        Ok(Self(split_list(text).map(str::to_owned).collect()))
    }
}

impl<'de> Deserialize<'de> for Names {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        d.deserialize_any(TextOrList)
    }
}

/// Accepts lists, too, since etcd's files contain `log-outputs: [stderr]`.
struct TextOrList;

impl<'de> Visitor<'de> for TextOrList {
    type Value = Names;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("text or a list")
    }

    fn visit_str<E: serde::de::Error>(self, text: &str) -> Result<Names, E> {
        text.parse().map_err(E::custom)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, seq: A) -> Result<Names, A::Error> {
        Vec::deserialize(SeqAccessDeserializer::new(seq)).map(Names)
    }
}
