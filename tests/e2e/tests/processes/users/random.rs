//! Random requests by random users, while users and roles change and authentication goes on and off. etcd and
//! Raftery get the same sequence. It avoids only what `differences` shows.
//!
//! `SEED=N` repeats the sequence of a run. It ends with the first difference, so the last requests, which
//! are printed, lead to it.

mod data;
mod generator;
mod pair;

use std::collections::BTreeSet;

use bytes::Bytes;
use fastrand::Rng;
use raftery_e2e::environment::{is_soak, seed};
use raftery_e2e::outcome::Outcome;
use raftery_proto::authpb::UserAddOptions;
use raftery_proto::etcdserverpb as pb;
use raftery_proto::v3electionpb::LeaderKey;

use self::generator::{Generator, USERS};
use self::pair::{End, Login, Pair};
use super::{PASSWORD, add_user, grant};

const REQUESTS: usize = 5_000;
const REQUESTS_IN_SOAK: usize = 200_000;
/// The logins that are kept, whether or not their tokens are still valid.
const LOGINS_MAX: usize = 5;

#[tokio::test(flavor = "multi_thread")]
async fn requests_of_random_users_are_answered_as_by_etcd() -> Outcome {
    let requests = if is_soak() {
        REQUESTS_IN_SOAK
    } else {
        REQUESTS
    };
    let pair = Pair::start().await?;
    let mut run = Run {
        draw: Generator(Rng::with_seed(seed()?)),
        root: pair.login("nobody", [None, None]),
        logins: Vec::new(),
        granted: BTreeSet::new(),
        leader: LeaderKey::default(),
        pair,
    };
    while run.pair.requests < requests {
        run.step().await;
        if !run.pair.both.is_same() {
            run.pair.print_latest();
            return Ok(());
        }
    }
    let Pair {
        ends, succeeded, ..
    } = &run.pair;
    println!("figure: {requests} equal answers; with authentication: {ends:?}");
    for (end, percent_min) in [
        (End::AllowedToRoot, 10),
        (End::AllowedToOthers, 10),
        (End::Denied, 10),
        (End::InvalidToken, 2),
        (End::NoUser, 2),
    ] {
        assert!(ends[&end] * 100 >= requests * percent_min, "{end:?}");
    }
    let auth_calls = succeeded.iter().filter(|kind| kind.starts_with("Auth"));
    assert_eq!(auth_calls.count(), 17, "{succeeded:?}");
    Ok(())
}

struct Run {
    pair: Pair,
    draw: Generator,
    /// Valid while authentication is on.
    root: Login,
    logins: Vec<Login>,
    /// The role and the range of each permission.
    granted: BTreeSet<(String, Bytes, Bytes)>,
    /// The result of the last campaign that has succeeded.
    leader: LeaderKey,
}

impl Run {
    async fn step(&mut self) {
        if !self.pair.is_on && self.draw.one_in(15) {
            return self.turn_on().await;
        }
        let login = self.some_login();
        match self.draw.0.u8(..100) {
            0..45 => self.use_keys(&login).await,
            45..57 => self.use_leases(&login).await,
            57..62 => self.contend(&login).await,
            62..67 => self.maintain(&login).await,
            67..73 => self.read_users(&login).await,
            73..78 => {
                let name = self.draw.user();
                let password = self.draw.password(&name);
                self.log_in(&login, &name, &password).await;
            }
            78..84 => self.change_users(&login).await,
            _ => self.change_users(&self.root.clone()).await,
        }
    }

    fn some_login(&mut self) -> Login {
        let wrong = |token: &str| [Some(token.to_owned()), Some(token.to_owned())];
        match self.draw.0.u8(..100) {
            0..7 => self.pair.login("nobody", [None, None]),
            7..10 => {
                let token = ["", "wrong", "wrong.1", "Bearer "][self.draw.0.usize(..4)];
                self.pair.login(token, wrong(token))
            }
            10..20 => self.root.clone(),
            _ => (self.draw.0.choice(&self.logins).unwrap_or(&self.root)).clone(),
        }
    }

    async fn log_in(&mut self, login: &Login, name: &str, password: &str) {
        match self.pair.log_in(login, name, password).await {
            Some(root) if name == "root" => self.root = root,
            Some(other) => self.logins.push(other),
            None => {}
        }
        if self.logins.len() > LOGINS_MAX {
            self.logins.remove(0);
        }
    }

    /// Gives root back what it has lost while authentication was off, and turns it on.
    async fn turn_on(&mut self) {
        let login = self.some_login();
        self.pair.send(&login, add_user("root", PASSWORD)).await;
        let (user, role) = ("root".into(), "root".into());
        let grant = pb::AuthUserGrantRoleRequest { user, role };
        self.pair.send(&login, grant).await;
        self.enable(&login).await;
    }

    async fn enable(&mut self, login: &Login) {
        let enabled = self.pair.send(login, pb::AuthEnableRequest {}).await;
        if enabled.is_some() && !std::mem::replace(&mut self.pair.is_on, true) {
            for name in USERS.into_iter().chain(["root"]) {
                self.log_in(login, name, PASSWORD).await;
            }
        }
    }

    async fn read_users(&mut self, login: &Login) {
        let (name, role) = (self.draw.user(), self.draw.role());
        let pair = &mut self.pair;
        match self.draw.0.u8(..8) {
            0 => drop(pair.send(login, pb::AuthUserListRequest {}).await),
            1 => drop(pair.send(login, pb::AuthRoleListRequest {}).await),
            2..5 => drop(pair.send(login, pb::AuthRoleGetRequest { role }).await),
            // See `differences::EMPTY_NAME`.
            _ if name.is_empty() && login.name == "nobody" => {}
            _ => drop(pair.send(login, pb::AuthUserGetRequest { name }).await),
        }
    }

    /// Makes a change, and compares the auth revisions.
    async fn change_users(&mut self, login: &Login) {
        let (name, role) = (self.draw.user(), self.draw.role());
        let password = self.draw.password(&name);
        let (draw, pair) = (&mut self.draw, &mut self.pair);
        match draw.0.u8(..100) {
            0 => {
                let disabled = pair.send(login, pb::AuthDisableRequest {}).await;
                pair.is_on &= disabled.is_none();
            }
            1 => self.enable(login).await,
            2..12 => {
                let no_password = name != "root" && draw.one_in(10);
                let add = pb::AuthUserAddRequest {
                    options: (no_password || draw.0.bool())
                        .then_some(UserAddOptions { no_password }),
                    ..add_user(&name, &password)
                };
                if pair.send(login, add).await.is_some() {
                    self.log_in(login, &name, &password).await;
                }
            }
            12..14 => drop(pair.send(login, pb::AuthUserDeleteRequest { name }).await),
            14..17 => {
                let change = pb::AuthUserChangePasswordRequest {
                    name: name.clone(),
                    password: password.clone(),
                    ..Default::default()
                };
                if pair.send(login, change).await.is_some() {
                    self.log_in(login, &name, &password).await;
                }
            }
            17..37 if role != "root" || draw.one_in(4) => {
                let grant = pb::AuthUserGrantRoleRequest { user: name, role };
                pair.send(login, grant).await;
            }
            17..44 => {
                let revoke = pb::AuthUserRevokeRoleRequest { name, role };
                pair.send(login, revoke).await;
            }
            44..52 => drop(
                pair.send(login, pb::AuthRoleAddRequest { name: role })
                    .await,
            ),
            52..54 => {
                let delete = pb::AuthRoleDeleteRequest { role: role.clone() };
                if pair.send(login, delete).await.is_some() {
                    self.granted.retain(|(of, ..)| *of != role);
                }
            }
            54..82 => self.grant_permission(login, role).await,
            _ => self.revoke_permission(login, role).await,
        }
        let status = pb::AuthStatusRequest {};
        self.pair.send(&self.root, status).await;
    }

    async fn grant_permission(&mut self, login: &Login, role: String) {
        let (key, end) = match self.draw.one_in(8) {
            true => self.draw.any_range(),
            false => self.draw.key_range(),
        };
        let permission = (role.clone(), key.clone(), end.clone());
        // See `differences::GRANTED_AGAIN`.
        let same_start = (self.granted.iter()).filter(|it| it.0 == role && it.1 == key);
        if same_start.count() > 1 && self.granted.contains(&permission) {
            return;
        }
        let mut request = grant(&role, self.draw.access(), key, end);
        request.perm.take_if(|_| self.draw.one_in(40));
        if self.pair.send(login, request).await.is_some() {
            self.granted.insert(permission);
        }
    }

    async fn revoke_permission(&mut self, login: &Login, role: String) {
        let (key, end) = self.draw.any_range();
        let granted = self.draw.0.choice(&self.granted).cloned();
        let permission = granted.filter(|_| !self.draw.one_in(4));
        let permission = permission.unwrap_or((role, key, end));
        let (role, key, range_end) = permission.clone();
        let request = pb::AuthRoleRevokePermissionRequest {
            role,
            key,
            range_end,
        };
        if self.pair.send(login, request).await.is_some() {
            self.granted.remove(&permission);
        }
    }
}
