use std::collections::BTreeMap;

use jiff::Timestamp;
use raftery_plan::teams::{Applicant, Terms, Verdict, admit, namespace_of, user_name};

fn terms<'a>(declared: &[&'a str]) -> Terms<'a> {
    Terms {
        prefix: Some("/teams/{namespace}/"),
        obstacle: None,
        declared: declared.iter().copied().collect(),
    }
}

fn applicant(namespace: &str, id: i64) -> Applicant {
    Applicant {
        name: user_name(namespace, &id.to_string()),
        namespace: namespace.to_owned(),
        created: Timestamp::from_second(id).unwrap(),
        is_selected: Some(true),
        ..Applicant::default()
    }
}

fn word(verdict: &Verdict) -> &'static str {
    match verdict {
        Verdict::Granted { .. } => "Granted",
        Verdict::Kept => "Kept",
        Verdict::Refused { reason, .. } => reason,
    }
}

fn judge(terms: &Terms<'_>, applicant: Applicant) -> Verdict {
    admit(terms, vec![applicant], |_| true)
        .pop_first()
        .unwrap()
        .1
}

#[test]
fn a_user_gets_only_keys_below_its_prefix() {
    let (prefix, all) = ("/teams/a/".to_owned(), vec!["/teams/a/".to_owned()]);
    let whole = Verdict::Granted {
        prefix,
        read: all.clone(),
        write: all,
    };
    assert_eq!(judge(&terms(&[]), applicant("a", 1)), whole);
    for (asked, expected) in [
        ("/teams/a/x", "Granted"),
        ("/teams/a/../b/", "Granted"),
        ("/teams/a", "OutsidePrefix"),
        ("/teams/ab/", "OutsidePrefix"),
        ("/teams/{namespace}/", "OutsidePrefix"),
        ("", "OutsidePrefix"),
        (&format!("/teams/a/{}", "x".repeat(1024)), "InvalidSpec"),
    ] {
        let asked = vec![asked.to_owned()];
        let reader = Applicant {
            read: asked.clone(),
            ..applicant("a", 1)
        };
        let writer = Applicant {
            write: asked.clone(),
            ..applicant("a", 1)
        };
        assert_eq!(
            [reader, writer].map(|it| word(&judge(&terms(&[]), it))),
            [expected; 2],
            "{asked:?}"
        );
    }
}

#[test]
fn only_an_observed_reason_revokes_a_user() {
    let name = user_name("a", "1");
    // Each row has the verdicts for a new and for a declared user.
    for (is_selected, has_prefix, has_obstacle, expected) in [
        (Some(true), true, true, ["Pending", "Granted"]),
        (None, true, false, ["Pending", "Kept"]),
        (Some(false), true, true, ["NotAdmitted"; 2]),
        (None, false, false, ["NotAdmitted"; 2]),
    ] {
        let found = [terms(&[]), terms(&[&name])].map(|mut terms| {
            terms.prefix.take_if(|_| !has_prefix);
            terms.obstacle = has_obstacle.then(String::new);
            word(&judge(
                &terms,
                Applicant {
                    is_selected,
                    ..applicant("a", 1)
                },
            ))
        });
        assert_eq!(found, expected);
    }
}

#[test]
fn a_failed_listing_keeps_only_the_users_of_its_namespace() {
    let (unlisted, deleted) = (user_name("a", "1"), user_name("b", "2"));
    let mut terms = terms(&[&unlisted, &deleted, "demo-client"]);
    let kept = BTreeMap::from([(unlisted.clone(), Verdict::Kept)]);
    assert_eq!(admit(&terms, Vec::new(), |it| it != "a"), kept);
    terms.prefix = None;
    assert!(admit(&terms, Vec::new(), |_| false).is_empty());
    assert_eq!(
        [&unlisted, "demo-client"].map(namespace_of),
        [Some("a"), None]
    );
}

#[test]
fn the_limits_never_displace_a_declared_user() {
    let granted =
        |verdicts: &BTreeMap<_, _>| verdicts.values().filter(|it| word(it) == "Granted").count();
    let youngest = user_name("a", "29");
    let greedy = (0..30)
        .map(|it| applicant("a", it))
        .chain([applicant("b", 99)]);
    let verdicts = admit(&terms(&[&youngest]), greedy.collect(), |_| true);
    let words =
        [youngest, user_name("a", "19"), user_name("b", "99")].map(|it| word(&verdicts[&it]));
    assert_eq!(
        (granted(&verdicts), words),
        (21, ["Granted", "TooManyUsers", "Granted"])
    );
    let many = (0..1100).map(|it| applicant(&format!("n{it}"), it));
    assert_eq!(granted(&admit(&terms(&[]), many.collect(), |_| true)), 1000);
}
