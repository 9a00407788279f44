//! `raftery rewind` on Raftery and on etcd.

mod faults;
mod fixture;
mod kubernetes;
mod offers;
mod previews;
mod relay;
