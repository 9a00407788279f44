//! Checks the models of elections, and that they detect deliberate defects.

mod defects;
mod liveness;
mod reads;
mod safety;
mod writes;
