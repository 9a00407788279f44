use std::path::Path;

use bytes::Bytes;
use raftery_raft::{ConfChange, LogIndex, Term};
use raftery_wal::{WalIdentity, WalOptions};

use super::*;
use crate::start::{open_wal, wal_dir};

fn config(data_dir: &Path, force_new_cluster: bool) -> NodeConfig {
    NodeConfig {
        data_dir: data_dir.to_owned(),
        segment_bytes: 1 << 20,
        force_new_cluster,
        ..NodeConfig::default()
    }
}

/// Starts with or without the flag, and returns the lineage.
fn start(data_dir: &Path, force_new_cluster: bool) -> u64 {
    let config = config(data_dir, force_new_cluster);
    let (wal, recovered) = open_wal(&config).unwrap().unwrap();
    let (before, mut is_scrubbed) = (recovered.identity.lineage, false);
    let scrub = || {
        is_scrubbed = true;
        Ok(())
    };
    let (wal, recovered) =
        begin_lineage_if_forced(&config, wal, recovered, Membership::default(), scrub).unwrap();
    assert_eq!(is_scrubbed, recovered.identity.lineage != before);
    assert_eq!(wal.identity(), recovered.identity);
    recovered.identity.lineage
}

#[test]
fn the_flag_has_an_effect_once_until_it_is_removed() {
    let directory = tempfile::tempdir().unwrap();
    let data_dir = directory.path();
    let member_id = MemberId(1);
    let identity = WalIdentity {
        cluster_id: 7,
        lineage: 8,
        member_id,
    };
    let (term, index, members) = (Term(1), LogIndex(1), vec![(member_id, Bytes::new())]);
    let entries = [Entry {
        id: LogId { term, index },
        payload: Payload::ConfChange(ConfChange::Bootstrap { members }),
    }];
    let (base, hard_state) = (
        LogId::default(),
        HardState {
            term,
            commit: index,
            ..HardState::default()
        },
    );
    let dir = wal_dir(&config(data_dir, false));
    let options = WalOptions {
        segment_bytes: 1 << 20,
    };
    drop(Wal::create(RealFs, &dir, identity, options, base, &entries, hard_state).unwrap());

    assert_eq!(start(data_dir, false), 8);
    let forced = start(data_dir, true);
    assert_ne!(forced, 8);
    assert_eq!(
        start(data_dir, true),
        forced,
        "members may have joined since"
    );
    assert_eq!(start(data_dir, false), forced);
    assert_ne!(
        start(data_dir, true),
        forced,
        "the cluster was lost once more"
    );
}
