//! Checks the models of elections, and that they detect deliberate defects.

mod defects;
mod liveness;
mod readmission;
mod reads;
mod restores;
mod safety;
mod writes;
