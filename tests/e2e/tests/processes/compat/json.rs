//! The JSON gateway. The side-by-side tests run once more through it, and others send HTTP by hand.

mod exchange;
mod large;
mod requests;
mod settings;
mod streams;

use raftery_e2e::outcome::Outcome;
use raftery_e2e::side_by_side::through_json;

macro_rules! through_json {
    ($($module:ident::$test:ident,)+) => {$(
        #[test]
        fn $test() -> Outcome {
            through_json(super::$module::$test)
        }
    )+};
}

through_json! {
    cluster::a_single_member_and_a_learner_answer_as_those_of_etcd,
    election::elections_are_answered_as_by_etcd,
    kv::reads_writes_and_compactions_are_answered_as_by_etcd,
    lease::leases_are_answered_as_by_etcd,
    lock::locks_are_answered_as_by_etcd,
    maintenance::maintenance_is_answered_as_by_etcd,
    maintenance::a_leader_and_its_followers_answer_as_those_of_etcd,
    metadata::metadata_is_understood_as_by_etcd,
    random::random_requests_are_answered_as_by_etcd,
    txn::transactions_are_answered_as_by_etcd,
    watch::watchers_are_told_the_same_as_by_etcd,
    watch::idle_watchers_that_ask_for_it_are_told_the_progress,
}
