//! Tests that disturb machines, the API server or the operator, and so need the cluster alone.

mod control_plane;
mod machines;
mod planned_work;
mod plugin;
mod rollouts;
mod rotation;
mod upgrade;
