//! The member's data directory: its identity, its state, its space, and how it is recovered.
//!
//! | Before a start, the directory | Modules |
//! |---|---|
//! | is checked for data that is not this member's | `foreign_data`, `marker`, `arrival`, `volume_record`, `moved` |
//! | is emptied, or its data is set aside | `reset`, `set_aside`, `retire` |
//! | is read although it may be damaged | `stored`, `salvage`, `salvaged` |
//! | begins a new lineage | `new_lineage`, `recovery` |

pub mod arrival;
pub(crate) mod boot_id_key;
pub(crate) mod boots;
pub(crate) mod damage_history;
pub mod foreign_data;
pub mod identity;
pub mod incarnation;
pub mod kept_overrides;
pub(crate) mod last_recovery;
pub mod listing;
pub mod marker;
pub mod moved;
pub(crate) mod new_lineage;
pub(crate) mod playground;
pub(crate) mod quarantine;
pub mod recovery;
pub mod refusal;
pub mod reserve;
pub mod reset;
pub mod retire;
pub mod salvage;
pub mod salvaged;
pub mod set_aside;
pub(crate) mod state_lock;
pub mod stored;
pub(crate) mod trial;
pub mod volume;
pub(crate) mod volume_record;
