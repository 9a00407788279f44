//! What a backup and a move add to [`raftery_client`]: their reads, and the watch of all keys.

mod follower;
mod reads;

pub(crate) use self::follower::{Cursor, FollowError, Follower};
pub(crate) use self::reads::{Hash, Reads, Seen};
