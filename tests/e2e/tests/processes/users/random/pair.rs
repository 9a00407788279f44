//! Sends each request to etcd and to Raftery as the same user, and compares the answers.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::Debug;

use anyhow::Result;
use raftery_e2e::side_by_side::{Answers, Call, SideBySide};
use raftery_proto::etcdserverpb as pb;
use tonic::Status;

use crate::users::differences::start_both;
use crate::users::{Caller, DENIED, INVALID_TOKEN, NO_USER};

/// Requests that are printed after a difference.
const PRINTED_REQUESTS: usize = 12;

/// A client of both systems, first that of etcd.
#[derive(Clone)]
pub(super) struct Login {
    pub(super) name: String,
    pub(super) callers: [Caller; 2],
}

/// How a request has ended while authentication was on.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum End {
    AllowedToRoot,
    AllowedToOthers,
    Denied,
    InvalidToken,
    NoUser,
    OtherError,
}

pub(super) struct Pair {
    pub(super) both: SideBySide,
    /// Whether authentication is on.
    pub(super) is_on: bool,
    pub(super) requests: usize,
    pub(super) ends: BTreeMap<End, usize>,
    /// The kinds of requests that have succeeded.
    pub(super) succeeded: BTreeSet<String>,
    latest: VecDeque<String>,
}

impl Pair {
    pub(super) async fn start() -> Result<Self> {
        Ok(Self {
            both: start_both().await?,
            is_on: false,
            requests: 0,
            ends: BTreeMap::new(),
            succeeded: BTreeSet::new(),
            latest: VecDeque::new(),
        })
    }

    /// Returns a client that sends these tokens.
    pub(super) fn login(&self, name: &str, [etcd, raftery]: [Option<String>; 2]) -> Login {
        let systems = [(&self.both.etcd, etcd), (&self.both.raftery, raftery)];
        let callers = systems.map(|(system, token)| Caller {
            channel: system.channel(),
            token,
        });
        let name = name.to_owned();
        Login { name, callers }
    }

    /// Sends a request. Returns etcd's answer if it has succeeded.
    pub(super) async fn send<C: Call>(&mut self, login: &Login, request: C) -> Option<C::Answer> {
        let call = async |caller: &Caller| caller.call(request.clone()).await;
        self.compare(login, &request, call).await
    }

    /// Like `send`, for answers whose content differs between any two clusters.
    pub(super) async fn send_for_status<C: Call>(&mut self, login: &Login, request: C) {
        let call = async |caller: &Caller| caller.call(request.clone()).await.map(drop);
        self.compare(login, &request, call).await;
    }

    /// Logs a user in on the connection of `login`.
    pub(super) async fn log_in(
        &mut self,
        login: &Login,
        name: &str,
        password: &str,
    ) -> Option<Login> {
        let (name, password) = (name.to_owned(), password.to_owned());
        let request = pb::AuthenticateRequest { name, password };
        let mut answers = run(login, async |caller| caller.call(request.clone()).await).await;
        let tokens = [&mut answers.etcd, &mut answers.raftery].map(|answer| {
            let answer = answer.as_mut().ok()?;
            Some(std::mem::take(&mut answer.token))
        });
        self.check(login, &request, answers)?;
        Some(self.login(&request.name, tokens))
    }

    /// Takes the same steps with both systems, and compares the results.
    pub(super) async fn compare<T: Debug>(
        &mut self,
        login: &Login,
        what: &impl Debug,
        steps: impl AsyncFn(&Caller) -> Result<T, Status>,
    ) -> Option<T> {
        let answers = run(login, steps).await;
        self.check(login, what, answers)
    }

    pub(super) fn check<T: Debug>(
        &mut self,
        login: &Login,
        what: &impl Debug,
        answers: Answers<T>,
    ) -> Option<T> {
        let request = format!("{what:?}");
        let error = answers.etcd.as_ref().err().map(Status::message);
        let line = format!("{:?}: {request} -> {error:?}", login.name);
        self.both.check_same(&line, &answers);
        if self.latest.len() == PRINTED_REQUESTS {
            self.latest.pop_front();
        }
        self.latest.push_back(line);
        self.requests += 1;
        let end = match error {
            None if login.name == "root" => End::AllowedToRoot,
            None => End::AllowedToOthers,
            Some(error) if error.ends_with(DENIED) => End::Denied,
            Some(error) if error.ends_with(INVALID_TOKEN) => End::InvalidToken,
            Some(error) if error.ends_with(NO_USER) => End::NoUser,
            Some(_) => End::OtherError,
        };
        *self.ends.entry(end).or_default() += usize::from(self.is_on);
        let kind = request.split(' ').next().filter(|_| error.is_none());
        self.succeeded.extend(kind.map(str::to_owned));
        answers.etcd.ok()
    }

    pub(super) fn print_latest(&self) {
        println!("the last requests were:");
        self.latest.iter().for_each(|line| println!("  {line}"));
    }
}

pub(super) async fn run<T>(
    login: &Login,
    steps: impl AsyncFn(&Caller) -> Result<T, Status>,
) -> Answers<T> {
    let [etcd, raftery] = &login.callers;
    let (etcd, raftery) = futures::future::join(steps(etcd), steps(raftery)).await;
    Answers { etcd, raftery }
}
