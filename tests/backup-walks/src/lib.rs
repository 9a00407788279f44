//! Seeded walks through months of a backup's life.
//!
//! The decisions are the product's own, from `raftery-catalog`. `process` carries them out as `raftery backup run`
//! does, one request at a time, so that it can be killed between any two. `world` knows what each object really
//! contains and when it was really written. `rules` judges by that, and reads no label.

mod events;
mod process;
mod rules;
mod walk;
mod world;

pub use self::rules::BROKEN_RULE;
pub use self::walk::walk;
pub use self::world::Counts;
