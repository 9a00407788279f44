//! Converts the data directories of the release e2a9e84.
