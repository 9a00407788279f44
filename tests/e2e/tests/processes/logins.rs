//! Logins with passwords, and the tokens that they give.

mod declared;
mod jwt;
mod load;
mod member;
pub(crate) mod namesakes;
mod passwords;
