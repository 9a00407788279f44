//! Refuses YAML that would take long to parse, or much memory.

use std::cell::Cell;
use std::fmt;

use serde::Deserializer;
use serde::de::{DeserializeSeed, EnumAccess, Error, MapAccess, SeqAccess, VariantAccess, Visitor};

/// The size of a file, and of its values once all aliases are expanded. A ConfigMap has the same limit.
pub(crate) const MIB_MAX: u64 = 1;
const DEPTH_MAX: usize = 32;
/// The parser first scans the whole text, and visits all open brackets for each token. Only it can tell which are open.
const BRACKETS_MAX: usize = 1_000;

/// Checks only the limits. The caller's own parsing describes other mistakes better.
pub(crate) fn check(text: &str) -> Result<(), serde_yaml::Error> {
    if text.matches(['[', '{']).count() > BRACKETS_MAX {
        let why = format!("the text has more than {BRACKETS_MAX} opening brackets");
        return Err(Error::custom(why));
    }
    let (bytes, is_too_deep) = (Cell::new(0), Cell::new(false));
    let walk = Walk {
        bytes: &bytes,
        is_too_deep: &is_too_deep,
        depth: 0,
    };
    let mut documents = serde_yaml::Deserializer::from_str(text);
    match documents.try_for_each(|document| walk.deserialize(document)) {
        Err(error) if is_too_deep.get() || bytes.get() > MIB_MAX << 20 => Err(error),
        // The library ends most bombs of aliases before they reach the size.
        Err(error) if error.to_string().starts_with("repetition limit") => Err(too_large()),
        Ok(()) | Err(_) => Ok(()),
    }
}

fn too_large<E: Error>() -> E {
    E::custom(format!(
        "aliases repeat too much; the values may expand to {MIB_MAX} MiB"
    ))
}

/// Visits all values and keeps none.
#[derive(Clone, Copy)]
struct Walk<'a> {
    /// One for each value, and the length of each string.
    bytes: &'a Cell<u64>,
    is_too_deep: &'a Cell<bool>,
    depth: usize,
}

impl Walk<'_> {
    fn count<E: Error>(self, bytes: usize) -> Result<(), E> {
        self.bytes.set(self.bytes.get() + bytes as u64);
        let fits = self.bytes.get() <= MIB_MAX << 20;
        fits.then_some(()).ok_or_else(too_large)
    }

    fn deeper<E: Error>(self) -> Result<Self, E> {
        let depth = self.depth + 1;
        if depth > DEPTH_MAX {
            self.is_too_deep.set(true);
            return Err(E::custom(format!(
                "values are nested more than {DEPTH_MAX} levels deep"
            )));
        }
        Ok(Self { depth, ..self })
    }
}

impl<'de> DeserializeSeed<'de> for Walk<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, value: D) -> Result<(), D::Error> {
        self.count(1)?;
        value.deserialize_any(self)
    }
}

macro_rules! accept {
    ($($method:ident($($kind:ty)?)),+) => {
        $(fn $method<E: Error>(self $(, _: $kind)?) -> Result<(), E> { Ok(()) })+
    };
}

impl<'de> Visitor<'de> for Walk<'_> {
    type Value = ();

    accept! {
        visit_none(), visit_unit(), visit_bool(bool), visit_f64(f64),
        visit_i64(i64), visit_u64(u64), visit_i128(i128), visit_u128(u128)
    }

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<(), E> {
        self.count(text.len())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        let inner = self.deeper()?;
        while items.next_element_seed(inner)?.is_some() {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<(), A::Error> {
        let inner = self.deeper()?;
        while entries.next_entry_seed(inner, inner)?.is_some() {}
        Ok(())
    }

    /// A value with a tag.
    fn visit_enum<A: EnumAccess<'de>>(self, tagged: A) -> Result<(), A::Error> {
        tagged.variant_seed(self)?.1.newtype_variant_seed(self)
    }
}
