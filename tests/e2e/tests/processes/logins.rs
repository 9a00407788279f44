//! Logins with passwords, and the tokens that they give.

mod declared;
mod jwt;
mod load;
mod member;
mod passwords;
