//! What a backup and a move add to [`raftery_client`]: their reads, and the watch of all keys.

mod follower;
mod reads;

pub use raftery_client::{
    Authorized, Connection, Endpoint, Endpoints, Members, Purpose, Session, Token, User, describe,
    is_denial,
};
pub(crate) use raftery_client::{CALL_TIMEOUT, LONG_CALL_TIMEOUT};

pub(crate) use self::follower::{Cursor, FollowError, Follower, open_watch};
pub(crate) use self::reads::{Hash, Reads, Seen};
