//! The decisions of a backup, as pure functions of a listing. `tests/backup-walks` takes them through months of faults.
//!
//! | Question | Module |
//! |---|---|
//! | What do the names say? | [`name`], `label`, `history`, `catalog` |
//! | Which histories have writes that no successor has? | `family` |
//! | Which history does a cluster write? | `succession` |
//! | May a process store its cluster's next state in that history? | `intent`, `conflicts` |
//! | Which history does a restore read, and at which revision does its cluster begin? | `choice`, `raise` |
//! | Which histories hold the past of a running cluster? | `ancestry` |
//! | Which base must be stored, read or verified next? | `care` |
//! | Which retention and encryption does a process take over from earlier ones? | `settings` |
//! | What may be deleted? | `retention` |

mod ancestry;
mod care;
mod catalog;
mod choice;
mod conflicts;
mod family;
mod history;
mod intent;
mod label;
mod moment;
pub mod name;
mod raise;
mod retention;
mod settings;
mod succession;

#[cfg(test)]
mod catalog_test;

pub use self::ancestry::Ancestor;
pub use self::care::{Care, Work};
pub use self::catalog::Catalog;
pub use self::choice::Preference;
pub use self::conflicts::Conflicts;
pub use self::history::{BUMP, Flaw, History, Object, Span};
pub use self::intent::{Intent, Standing, Subject};
pub use self::label::{Bond, Label, Link, Owner, Raise, StoredSettings};
pub use self::moment::Moment;
pub use self::retention::Retention;
pub use self::settings::Downgrade;
pub use self::succession::{Cluster, Kinship, Plan, Start};
