//! Tests that disturb machines, the API server or the operator, and so need the cluster alone.
//!
//! Tests start in the order of their names, so these come first. Between the others, each of them
//! would leave threads idle until the longest running test has ended.

mod control_plane;
mod machines;
mod rollouts;
mod rotation;
mod upgrade;
