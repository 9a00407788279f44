//! Issuing certificates and rotating the CAs.

mod world;

use std::time::Duration;

use raftery_plan::AuthReport;
use raftery_plan::certificates::{CA_LIFETIME, Certificate, Holder, State, Step};

use world::{Files, World};

type Change = fn(&mut World);

const ISSUE: &str = "IssueCertificate";
const RENEW: &str = "WriteSecret IssueCertificate";
const FINISH: &str = "SwitchCA WriteSecret IssueCertificate StartCAOverlap DropOldCA WriteSecret";

fn certificate(world: &mut World) -> &mut Certificate {
    world.nodes[1].certificate.as_mut().unwrap()
}

#[test]
fn certificates_are_issued_when_needed_even_while_paused() {
    let cases: [(Change, _, _); 10] = [
        (
            |world| world.now += Duration::from_hours(59),
            State::Valid,
            "",
        ),
        (
            |world| world.now += Duration::from_hours(60),
            State::Valid,
            RENEW,
        ),
        (
            |world| world.now += Duration::from_hours(89),
            State::Expiring,
            RENEW,
        ),
        (
            |world| world.now += Duration::from_hours(90),
            State::Expired,
            RENEW,
        ),
        (
            |world| world.now -= Duration::from_hours(1),
            State::Valid,
            RENEW,
        ),
        (|world| world.settings.lifetime *= 2, State::Valid, ""),
        (|world| world.settings.lifetime /= 2, State::Valid, RENEW),
        (
            |world| world.nodes[1].certificate = None,
            State::Issuing,
            ISSUE,
        ),
        (
            |world| certificate(world).issuer = "earlier".into(),
            State::Issuing,
            ISSUE,
        ),
        (
            |world| certificate(world).hosts = ["other".into()].into(),
            State::Issuing,
            ISSUE,
        ),
    ];
    for (case, (change, state, steps)) in cases.into_iter().enumerate() {
        let mut world = World::new();
        world.spec.paused = true;
        change(&mut world);
        assert_eq!(world.plan().report.state, state, "case {case}");
        assert_eq!(world.run(1), steps, "case {case}");
        assert_eq!(world.run(1), "", "case {case}");
    }
}

#[test]
fn a_request_old_age_or_a_loss_rotates_once() {
    let cases: [(Change, _); 3] = [
        (
            |world| world.settings.rotate = Some("now".into()),
            "TrustNewCA",
        ),
        (
            |world| world.now += CA_LIFETIME * 2 / 3,
            "WriteSecret IssueCertificate TrustNewCA",
        ),
        (|world| world.ca = None, "CreateCA"),
    ];
    for (change, start) in cases {
        let mut world = World::new();
        change(&mut world);
        assert_eq!(world.run(20), format!("{start} WriteSecret StartCAOverlap"));
        assert_eq!(world.run(100), FINISH);
    }
}

#[test]
fn a_rotation_waits_for_absent_members_and_pauses() {
    let mut world = World::new();
    world.settings.rotate = Some("now".into());
    world.nodes[2].is_absent = true;
    world.run(100);
    assert_eq!(world.plan().report.advice, None);
    world.now += Duration::from_hours(60);
    assert_eq!(world.run(100), RENEW);
    assert!(
        world
            .plan()
            .report
            .advice
            .unwrap()
            .contains("raftery replace demo-2")
    );
    (world.nodes[2].is_absent, world.spec.paused) = (false, true);
    assert_eq!(world.run(100), ISSUE);
    world.spec.paused = false;
    assert_eq!(world.run(100), FINISH);
}

#[test]
fn everybody_trusts_everybody_in_random_walks() {
    let mut rotations = 0;
    for seed in 0..50 {
        let (mut world, mut rng) = (World::new(), fastrand::Rng::with_seed(seed));
        let mut operator_returns = 0;
        for second in 0..2000 {
            let node = &mut world.nodes[rng.usize(..3)];
            match rng.u32(..1000) {
                0 => world.ca = None,
                1..20 => world.settings.rotate = Some(second.to_string()),
                20..30 => operator_returns = second + rng.u32(..50),
                30..100 => node.is_absent = rng.u8(..4) == 0,
                100..250 => node.mounted = world.admin.clone(),
                _ => {}
            }
            for step in world.plan().steps {
                if second >= operator_returns && rng.u8(..3) == 0 {
                    rotations += u32::from(step == Step::DropOldCa);
                    world.take(step);
                }
            }
            world.tick();
            assert!(
                world.everybody_trusts_everybody(),
                "seed {seed}, second {second}"
            );
        }
        for node in &mut world.nodes {
            node.is_absent = false;
        }
        world.run(200);
        assert_eq!(world.plan().report.state, State::Valid, "seed {seed}");
    }
    assert!(rotations >= 50, "only {rotations} rotations were completed");
}

#[test]
fn only_short_lived_certificates_are_reissued_before_that_of_the_admin_port() {
    for (seconds, is_issued) in [(3600, false), (60, true)] {
        let mut world = World::new();
        world.take(Step::TrustNewCa);
        world.run(2);
        world.take(Step::SwitchCa);
        world.settings.lifetime = Duration::from_secs(seconds);
        assert_eq!(world.run(1).contains(ISSUE), is_issued);
        assert_eq!(world.run(1).contains(ISSUE), !is_issued);
    }
}

#[test]
fn a_request_during_a_rotation_is_announced() {
    let mut world = World::new();
    for (request, follows) in [("first", false), ("second", true)] {
        world.settings.rotate = Some(request.into());
        world.run(5);
        let summary = world.plan().report.summary;
        assert_eq!(summary.contains("another rotation follows"), follows);
    }
}

#[test]
fn an_expired_ca_is_replaced_without_contact() {
    let mut world = World::new();
    world.now += CA_LIFETIME;
    let steps = world.run(100);
    assert!(steps.ends_with("DropOldCA WriteSecret"), "{steps}");
    assert_eq!(world.plan().report.state, State::Valid);
}

#[test]
fn a_limited_certificate_waits_until_its_limits_hold() {
    let report = |is_enabled, name: &str| AuthReport {
        is_enabled,
        declared: vec![name.to_owned()],
        ..AuthReport::default()
    };
    let (monitoring, app) = ("write Secret demo-monitoring", "write Secret demo-user-app");
    for (auth, expected) in [
        (None, &[][..]),
        (Some(report(false, "app")), &[monitoring]),
        (Some(report(true, "other")), &[monitoring]),
        (Some(report(true, "app")), &[monitoring, app]),
    ] {
        let mut world = World::new();
        let holders = [Holder::Monitoring, Holder::User("app".into())];
        world.limited = holders.map(|holder| (holder, Files::default())).into();
        (world.spec.users, world.auth) = (Some(vec!["app".into()]), auth);
        let steps = world.plan().steps;
        let described = Vec::from_iter(steps.iter().map(|step| step.describe(&world.spec)));
        assert_eq!(described, expected);

        // Existing certificates need no leader, and missing ones hold up no rotation.
        world.run(1);
        (world.auth, world.settings.rotate) = (None, Some("now".into()));
        world.run(20);
        assert_eq!(world.run(100), FINISH);
        world.limited.retain(|_, files| files.certificate.is_some());
        assert_eq!(world.limited.len(), expected.len());
        assert!(world.everybody_trusts_everybody());
    }
}

#[test]
fn the_secret_of_a_removed_user_outlasts_only_a_pause() {
    let mut world = World::new();
    world
        .limited
        .insert(Holder::User("app".into()), world.client.clone());
    world.spec.paused = true;
    assert_eq!(world.run(5), "");
    world.spec.paused = false;
    assert_eq!(world.run(5), "DeleteSecret");
}
