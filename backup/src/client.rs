//! A client of etcd's API that changes to another member when one fails.

mod connection;
mod endpoints;
mod follower;
mod importing;
mod login;
mod reads;
mod session;

pub use self::connection::{Authorized, Connection, Purpose, describe};
pub use self::endpoints::{Endpoint, Endpoints};
pub(crate) use self::follower::{Cursor, FollowError, Follower, open_watch};
pub use self::login::{Token, User, is_denial};
pub(crate) use self::reads::{Hash, Seen};
pub(crate) use self::session::{CALL_TIMEOUT, LONG_CALL_TIMEOUT};
pub use self::session::{Members, Session};
