//! The member's data directory: its identity, its state, its space, and how it is recovered.

pub(crate) mod boot_id_key;
pub(crate) mod boots;
pub(crate) mod damage_history;
pub mod identity;
pub(crate) mod last_recovery;
pub mod moved;
pub(crate) mod new_lineage;
pub(crate) mod playground;
pub(crate) mod quarantine;
pub mod recovery;
pub mod reserve;
pub mod salvage;
pub(crate) mod state_lock;
pub(crate) mod trial;
pub mod volume;
pub(crate) mod volume_record;
