//! Each method is refused as its row says, however the request arrives.

use std::collections::BTreeSet;

use axum::body::Body;
use raftery_state::auth::{AuthChange, BACKUP_NAME, MONITORING_NAME};
use tokio::net::TcpListener;
use tonic::Code;

use super::caller::{Caller, Way, described_methods};
use super::cases::Needs::{Backup, Name, Nothing, Read, Root, User, ValidToken, Write};
use super::cases::{self, Case, KEY, LEASE, Needs};
use super::{DENIED, INVALID_TOKEN, NO_USER, Users};
use crate::methods::{Kind, METHODS, Method, Right};
use crate::testing::TestMember;

/// The error for a certificate whose name is no user, where the role root is needed.
const UNKNOWN_USER: &str = "etcdserver: user name not found";
/// The services of the other ports.
const OTHER_PORTS: [&str; 2] = ["/raftery.peer.", "/raftery.admin."];

/// A member with what the cases need.
struct Trial {
    users: Users,
    cases: Vec<Case>,
    /// Keeps the peer URL of the cases from others.
    _peer: TcpListener,
}

impl Trial {
    async fn start() -> Self {
        let users = Users::start().await;
        users.lease(LEASE, &[KEY]).await;
        let peer = TcpListener::bind("127.0.0.1:0").await.unwrap();
        Self {
            users,
            cases: cases::all(&format!("http://{}", peer.local_addr().unwrap())),
            _peer: peer,
        }
    }

    /// Sends all cases in all ways. Only those with the `allowed` needs may pass. The others must fail with one of
    /// the `errors`, and change nothing.
    async fn check(&self, caller: &Caller, allowed: &[Needs], errors: &[&str]) {
        for case in &self.cases {
            let before = self.users.state().await;
            for way in Way::all_to(case.method) {
                let error = caller.error_by(way, case.method, &case.message).await;
                let what = format!("{} by {way:?}: {error:?}", case.method.path);
                if !allowed.contains(&case.needs) {
                    assert!(errors.contains(&&*error), "{what}");
                    assert_eq!(self.users.state().await, before, "{what}");
                } else if may_fail_for_other_reasons(case) {
                    let refusals = [DENIED, INVALID_TOKEN, NO_USER];
                    assert!(!refusals.contains(&&*error), "{what}");
                } else {
                    assert_eq!(error, "", "{what}");
                }
            }
        }
    }
}

/// Returns true if a case is wrong for every user, can succeed only once, or needs authentication on.
fn may_fail_for_other_reasons(case: &Case) -> bool {
    let path = case.method.path;
    let ends = ["/Step", "/LeaseRevoke", "/Authenticate"];
    case.needs == Root || ends.iter().any(|end| path.ends_with(end))
}

#[test]
fn each_method_has_a_row_of_its_kind() {
    let mut paths = BTreeSet::new();
    for (path, described) in described_methods() {
        let row = Method::find(&path);
        if OTHER_PORTS.iter().any(|prefix| path.starts_with(prefix)) {
            assert!(row.is_none(), "{path} belongs to another port");
            continue;
        }
        let streams = match row.unwrap_or_else(|| panic!("{path} has no row")).kind {
            Kind::Unary | Kind::Hash | Kind::Waiting => (false, false),
            Kind::AnswerStream | Kind::Following => (false, true),
            Kind::TwoWay => (true, true),
        };
        let client_streams = described.is_client_streaming();
        let expected = (client_streams, described.is_server_streaming());
        assert_eq!(streams, expected, "{path}");
        paths.insert(path);
    }
    // The descriptors of tonic-health are older than this call.
    paths.insert("/grpc.health.v1.Health/List".into());
    assert_eq!(paths.len(), METHODS.len(), "a row has no method");
    let etcds = paths.iter().filter(|path| !path.starts_with("/raftery."));
    assert_eq!(etcds.count(), 52);
}

#[test]
fn each_row_has_a_case_that_needs_its_right() {
    let cases = cases::all("");
    for method in &METHODS {
        let fitting: &[Needs] = match method.right {
            Right::Nothing => &[Nothing],
            Right::Anyone => &[ValidToken],
            Right::AnyName => &[Name],
            Right::Content => &[User, Read, Write],
            Right::Backup => &[Backup],
            Right::Root | Right::LatestRoot => &[Root],
        };
        let fits = |case: &Case| case.method.path == method.path && fitting.contains(&case.needs);
        assert!(cases.iter().any(fits), "{} has no such case", method.path);
    }
}

#[tokio::test]
async fn the_client_port_serves_no_method_of_other_ports() {
    let member = TestMember::start().await;
    for (path, _) in described_methods() {
        if Method::find(&path).is_none() {
            let (nobody, empty) = (Caller::anonymous(&member), Body::from(vec![0; 5]));
            let code = nobody.start(&path, empty).await.end().await;
            assert_eq!(code, Code::Unimplemented, "{path}");
        }
    }
}

/// etcd had calls without any check (CVE-2026-33413).
#[tokio::test]
async fn no_call_goes_unchecked_without_a_user() {
    let trial = Trial::start().await;
    let nobody = Caller::anonymous(&trial.users.member);
    let allowed = [Nothing, ValidToken];
    trial.check(&nobody, &allowed, &[NO_USER]).await;
}

#[tokio::test]
async fn a_wrong_token_opens_nothing() {
    let trial = Trial::start().await;
    let Users { member, bob, .. } = &trial.users;
    let root = Caller::with_certificate(member, "root").await;
    let name = "bob".into();
    trial.users.change(AuthChange::DeleteUser { name }).await;
    for caller in [&root.with_token("wrong"), bob] {
        trial.check(caller, &[Nothing], &[INVALID_TOKEN]).await;
    }
}

#[tokio::test]
async fn a_right_to_another_prefix_reaches_nothing_of_alice() {
    let trial = Trial::start().await;
    let certified = Caller::with_certificate(&trial.users.member, "bob").await;
    for bob in [&trial.users.bob, &certified] {
        let allowed = [Nothing, ValidToken, Name, User];
        trial.check(bob, &allowed, &[DENIED]).await;
    }
}

#[tokio::test]
async fn a_certificate_without_a_user_reaches_no_data() {
    let trial = Trial::start().await;
    let stranger = Caller::with_certificate(&trial.users.member, "stranger").await;
    let (allowed, errors) = ([Nothing, ValidToken, Name], [DENIED, UNKNOWN_USER]);
    trial.check(&stranger, &allowed, &errors).await;
}

#[tokio::test]
async fn monitoring_and_backups_have_fixed_rights_with_and_without_authentication() {
    let trial = Trial::start().await;
    let member = &trial.users.member;
    let monitoring = Caller::with_certificate(member, MONITORING_NAME).await;
    let backup = Caller::with_certificate(member, BACKUP_NAME).await;
    let allowed = [Nothing, ValidToken, Name, Read, Backup];
    for _ in 0..2 {
        trial.check(&monitoring, &allowed[..2], &[DENIED]).await;
        trial.check(&backup, &allowed, &[DENIED]).await;
        trial.users.change(AuthChange::Disable).await;
    }
}

#[tokio::test]
async fn alice_reaches_what_is_hers() {
    let trial = Trial::start().await;
    let allowed = [Nothing, ValidToken, Name, User, Read, Write];
    trial.check(&trial.users.alice, &allowed, &[DENIED]).await;
}

#[tokio::test]
async fn root_is_never_refused() {
    let trial = Trial::start().await;
    let allowed = [Nothing, ValidToken, Name, User, Read, Write, Backup, Root];
    trial.check(&trial.users.root, &allowed, &[]).await;
}
