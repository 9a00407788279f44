//! Sending the rules of `spec.quotas`, and judging their fill.

use raftery_plan::ClusterView;
use raftery_plan::quotas::{self, Level, Plan, Report, Rule, Usage};
use raftery_walks::Model;

use crate::run_until;

/// A final `*` stands for `each`.
fn rule(pattern: &str, bytes: u64) -> Rule {
    Rule {
        name: pattern.to_owned(),
        prefix: pattern.trim_end_matches('*').into(),
        each: pattern.ends_with('*'),
        bytes_max: Some(bytes),
        keys_max: None,
    }
}

/// A rule with `each` has three children.
fn report(rules: &[Rule]) -> Report {
    let usage = |rule: &Rule| Usage {
        rule: rule.clone(),
        prefix_count: if rule.each { 3 } else { 1 },
        ..Usage::default()
    };
    Report {
        is_enabled: true,
        rules: rules.iter().map(usage).collect(),
    }
}

/// Returns the step that remains of the plan for the membership.
fn step_with(model: &Model, quotas: Plan) -> Option<&'static str> {
    let (observed, mut main) = (model.observe(), model.plan());
    let view = ClusterView::new(&model.spec, &observed, main.notes.clone(), model.now);
    quotas.delay_opening(&view, &mut main);
    main.step.map(|step| step.kind())
}

#[test]
fn the_rules_are_sent_whenever_they_differ() {
    type Change = fn(&mut Model);
    let same: Change = |_| {};
    let paused: Change = |model| model.spec.paused = true;
    let leaderless: Change = |model| model.raft.leader = None;
    let healing: Change = |model| model.empty_disk(1);
    let (none, old, new) = (&[][..], &[rule("/a/", 1)][..], &[rule("/a/", 2)][..]);
    let cases = [
        (Some(none), None, same, Plan::Unused),
        (Some(none), None, leaderless, Plan::Unused),
        (Some(none), Some(report(none)), same, Plan::Unused),
        (Some(none), Some(report(old)), same, Plan::Configure),
        (None, Some(report(old)), same, Plan::Invalid),
        (Some(new), None, leaderless, Plan::NoLeader),
        (Some(new), None, same, Plan::AwaitVersion),
        (Some(new), Some(Report::default()), same, Plan::AwaitVersion),
        (Some(new), Some(report(none)), same, Plan::Configure),
        (Some(new), Some(report(old)), healing, Plan::Configure),
        (Some(new), Some(report(old)), paused, Plan::ReadOnly),
        (Some(new), Some(report(new)), paused, Plan::Applied),
    ];
    let founded = Model::founded(3);
    for (case, (wanted, report, change, expected)) in cases.into_iter().enumerate() {
        let mut model = founded.clone();
        change(&mut model);
        let observed = model.observe();
        let view = ClusterView::new(&model.spec, &observed, model.notes.clone(), model.now);
        let plan = quotas::plan(&view, &model.plan(), wanted, report.as_ref(), false);
        assert_eq!(plan, expected, "case {case}");
    }
}

#[test]
fn only_the_first_rules_await_a_choice_about_compaction() {
    let model = Model::founded(3);
    let observed = model.observe();
    let view = ClusterView::new(&model.spec, &observed, model.notes.clone(), model.now);
    let (none, old, new) = (&[][..], &[rule("/a/", 1)][..], &[rule("/a/", 2)][..]);
    for (wanted, present, expected) in [
        (none, none, Plan::Unused),
        (new, none, Plan::AwaitChoice),
        (new, old, Plan::Configure),
        (new, new, Plan::Applied),
        (none, old, Plan::Configure),
    ] {
        let present = report(present);
        let plan = quotas::plan(&view, &model.plan(), Some(wanted), Some(&present), true);
        assert_eq!(plan, expected);
    }
}

#[test]
fn only_the_opening_waits_for_rules_and_only_briefly() {
    for last in ["Open", "AwaitImport"] {
        let mut model = Model::new(3);
        model.spec.awaits_import = last != "Open";
        run_until(&mut model, "Promote");
        assert_eq!(step_with(&model, Plan::Configure), Some("Promote"));
        model.notes = run_until(&mut model, last).notes;
        for plan in [Plan::Configure, Plan::AwaitVersion] {
            assert_eq!(step_with(&model, plan), None);
        }
        for plan in [Plan::Applied, Plan::Unused, Plan::Invalid] {
            assert_eq!(step_with(&model, plan), Some(last));
        }
        model.pass(30);
        assert_eq!(step_with(&model, Plan::Configure), Some(last));
    }
}

#[test]
fn the_nearer_limit_decides_the_level() {
    for (keys, keys_max, is_counting, previous, expected) in [
        (8, 10, false, Level::Fits, Level::NearlyFull),
        (10, 10, true, Level::Fits, Level::Full),
        (1, 10, true, Level::Full, Level::Full),
        (1, 10, false, Level::Full, Level::Fits),
        (0, 0, false, Level::Fits, Level::Fits),
        (1, 0, false, Level::Fits, Level::Full),
        (1, u64::MAX, false, Level::Fits, Level::Fits),
    ] {
        let mut usage = report(&[rule("/", 100)]).rules.remove(0);
        (usage.keys, usage.rule.keys_max) = (keys, Some(keys_max));
        usage.is_counting = is_counting;
        assert_eq!(usage.level(previous), expected, "{usage:?}");
    }
}

#[test]
fn the_sum_counts_each_child_and_no_nested_rule() {
    for (rules, expected) in [
        ([("/a/", 40), ("/b/", 40)], false),
        ([("/a/", 40), ("/b/", 41)], true),
        ([("/a/", 80), ("/a/b/", 80)], false),
        ([("/a/", 80), ("/a/*", 80)], false),
        ([("/*", 26), ("/a/", 26)], false),
        ([("/*", 26), ("/a", 26)], true),
        ([("/*", 27), ("/a/", 1)], true),
        ([("/a/*", u64::MAX), ("/b/", 1)], true),
    ] {
        let report = report(&rules.map(|(pattern, bytes)| rule(pattern, bytes)));
        assert_eq!(report.overcommits(100), expected, "{rules:?}");
    }
}
