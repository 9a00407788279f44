//! Reads a status that another version of the operator wrote. What cannot be read is left out,
//! because the rest is still useful, and the operator can rebuild it from the nodes and the claims.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};
use serde_json::{Value, json};

/// Reads the valid items of a list.
pub fn items<'de, D: Deserializer<'de>, T: DeserializeOwned>(
    deserializer: D,
) -> Result<Vec<T>, D::Error> {
    let list = Value::deserialize(deserializer)?;
    let items = list.as_array().into_iter().flatten();
    Ok(items.filter_map(|item| T::deserialize(item).ok()).collect())
}

/// Reads the valid fields of a struct whose fields all have defaults.
pub fn fields<'de, D: Deserializer<'de>, T: DeserializeOwned + Default>(
    deserializer: D,
) -> Result<T, D::Error> {
    let mut object = Value::deserialize(deserializer)?;
    if let Ok(whole) = T::deserialize(&object) {
        return Ok(whole);
    }
    if let Some(fields) = object.as_object_mut() {
        fields.retain(|key, value| T::deserialize(&json!({key: value})).is_ok());
    }
    Ok(T::deserialize(&object).unwrap_or_default())
}
