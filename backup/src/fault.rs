//! Faults of a backup's contents. Unlike an unreachable bucket, they stay when the work is repeated.

use crate::name::Name;

#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum Fault {
    #[error("{name} is damaged: {cause}")]
    Damaged { name: Name, cause: String },
    #[error("{0} is missing")]
    Missing(Name),
    #[error("{0} is encrypted; name the file with its key in --key-file")]
    NeedsKey(Name),
    #[error("no key in --key-file opens {0}; add the key that it was written with")]
    WrongKey(Name),
    #[error("{name} has format {format}; use a newer version of raftery")]
    NewerFormat { name: Name, format: u32 },
    #[error(
        "{name} is from another cluster than the objects before it: their writes up to revision {revision} differ"
    )]
    Mixed { name: Name, revision: i64 },
    /// All objects are intact, but together they aren't the cluster's data.
    #[error("{0}")]
    Mismatch(String),
}

impl Fault {
    pub(crate) fn damaged(name: Name, cause: impl std::fmt::Display) -> Self {
        Self::Damaged {
            name,
            cause: format!("{cause:#}"),
        }
    }

    /// Returns the object that an error shows to be unusable. Others may have the same contents.
    pub(crate) fn lost_object(error: &anyhow::Error) -> Option<Name> {
        match error.downcast_ref()? {
            Self::Damaged { name, .. } | Self::Missing(name) | Self::Mixed { name, .. } => {
                Some(*name)
            }
            Self::NeedsKey(_)
            | Self::WrongKey(_)
            | Self::NewerFormat { .. }
            | Self::Mismatch(_) => None,
        }
    }
}
