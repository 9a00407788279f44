//! One walk: faults for some months, and then none.

use raftery_catalog::BUMP;
use raftery_catalog::name::{HistoryId, Kind};

use crate::events::{Scene, Site};
use crate::process::{Process, Status, Turn};
use crate::rules::{check_plain_restore, require};
use crate::world::{Counts, DAY, EMPTY, HOUR, Server, StoreFault, World};

const STEPS: usize = 100;
/// No round needs as many requests.
const UNLIMITED: usize = 1_000;
/// A process may need several attempts to get past the intents of a process that was killed.
const SETTLING_ROUNDS: usize = 8;
/// A blocked history costs a process two rounds, because only a second conflict shows that it is blocked. With three
/// copies of a cluster, each of the two others may have blocked one.
const BLOCKED_ROUNDS: usize = 2 * 2;
/// The clusters must then keep their histories for this many rounds.
const PARTED_ROUNDS: usize = 12;
/// Those of the retention, the one before it, and a spare one.
const DAILY_BASES_MAX: usize = 10;

/// Runs the walk of a seed, and returns what has happened.
///
/// # Panics
/// If a rule is broken.
#[must_use]
pub fn walk(seed: u64, is_traced: bool) -> Counts {
    let mut world = World::new(seed, is_traced);
    let (is_calm, is_etcd) = (world.rng.u8(..3) == 0, world.rng.u8(..3) == 0);
    let owner = "shop/kv".parse().ok().filter(|_| world.rng.u8(..4) > 0);
    let lineage = (!is_etcd).then_some(1);
    let server = Server {
        id: 1,
        lineage,
        owner,
        state: EMPTY,
        first: EMPTY,
        compacted: 0,
        import: None,
    };
    let mut scene = Scene {
        world,
        sites: vec![Site::new(server)],
        keys: 0..=0,
    };
    if scene.world.rng.u8(..4) == 0 {
        upgrade(&mut scene);
    }
    for _ in 0..STEPS {
        step(&mut scene, is_calm);
    }
    // A compaction before its first backup hides from which history an etcd was restored.
    let has_seen = |event| scene.world.counts.contains_key(event);
    let may_refuse = !is_calm || (is_etcd && has_seen("restored"));
    // The hash in a raised revision names the restored history. If two histories have the same hash, only a person can
    // tell them apart. The backup must still run.
    let may_ask = may_refuse || has_seen("marks collided");
    settle(&mut scene, may_ask, may_refuse);
    scene.world.counts
}

/// Writes histories of format 1, which the cluster must continue.
fn upgrade(scene: &mut Scene) {
    let count = scene.world.rng.u32(1..=3);
    for number in 1..=count {
        scene.write(0);
        let (world, server) = (&mut scene.world, &mut scene.sites[0].server);
        if world.rng.bool() {
            server.state = world.write(server.state, world.revision(server.state) + BUMP);
            (server.id, server.first) = (server.id + 1, server.state);
        }
        world.time += HOUR;
        let (revision, now) = (world.revision(server.state), world.now());
        server.compacted = revision;
        let id = HistoryId {
            number,
            cluster_id: server.id,
        };
        world.ownerless.extend((number < count).then_some(id));
        let mut turn = Turn {
            world,
            server,
            keys: 0..=0,
            requests: UNLIMITED,
        };
        for kind in [
            Kind::Base { revision },
            Kind::Verified {
                base: revision,
                revision,
            },
        ] {
            turn.put(id, kind, now);
        }
    }
    let is_current = scene.round(0, 0, UNLIMITED) == Status::Current;
    let catalog = scene.world.catalog();
    require(
        is_current && catalog.histories.len() == count as usize,
        "format 1 is continued",
        catalog,
    );
    scene.world.note("upgraded", count);
}

fn step(scene: &mut Scene, is_calm: bool) {
    let mut rng = scene.world.rng.fork();
    scene.world.time += rng.i64(120..DAY);
    let at = rng.usize(..scene.sites.len());
    for _ in 0..rng.u8(..3) {
        scene.write(at);
    }
    match rng.u8(..20) {
        0..4 => scene.mishap(at),
        4..7 if !is_calm => scene.upheaval(at),
        7..11 => {
            (scene.world.fault, scene.world.skew) = (StoreFault::None, 0);
            scene.world.note("faults ended", ());
        }
        11 => {
            let catalog = scene.world.catalog();
            for owner in [
                scene.sites[at].server.owner.as_ref(),
                None,
                "drill".parse().ok().as_ref(),
            ] {
                check_plain_restore(&scene.world, &catalog, owner);
            }
        }
        _ => {}
    }
    for at in 0..scene.sites.len() {
        for process in 0..scene.sites[at].processes.len() {
            match rng.u8(..8) {
                0..3 => {}
                3 => _ = scene.round(at, process, rng.usize(..4)),
                4 => {
                    scene.round(at, process, rng.usize(..9));
                    scene.sites[at].processes[process] = Process::default();
                    scene.world.note("killed", (at, process));
                }
                _ => _ = scene.round(at, process, UNLIMITED),
            }
        }
    }
}

/// Without faults, all clusters soon have a history of their own, and keep it while the first one takes writes.
fn coexist(scene: &mut Scene) {
    let rounds = |scene: &mut Scene, count| {
        for _ in 0..count {
            scene.world.time += HOUR;
            scene.write(0);
            for at in 0..scene.sites.len() {
                scene.round(at, 0, UNLIMITED);
            }
        }
        Vec::from_iter(scene.sites.iter().map(|it| it.processes[0].history()))
    };
    if scene.sites.len() > 1 {
        let blocked = if scene.sites.len() > 2 {
            BLOCKED_ROUNDS
        } else {
            0
        };
        let before = rounds(scene, SETTLING_ROUNDS + blocked);
        let after = rounds(scene, PARTED_ROUNDS);
        let catalog = scene.world.catalog();
        let detail = format_args!("{before:?} became {after:?}\n{catalog}");
        require(
            before == after,
            "clusters stop displacing each other",
            detail,
        );
        for (site, id) in scene.sites.iter().zip(after) {
            let restored = id.map(|id| {
                let history = catalog.history(id)?;
                (scene.world).restore(history, history.highest_revision(), *scene.keys.start())
            });
            let is_stored = restored.is_none_or(|it| it == Some(site.server.state));
            require(is_stored, "each side of a fork can be restored", &catalog);
        }
    }
}

/// Without faults, the backup is current, or becomes so when a person does what it asks for.
fn settle(scene: &mut Scene, may_ask: bool, may_refuse: bool) {
    (scene.world.fault, scene.world.skew) = (StoreFault::None, 0);
    coexist(scene);
    scene.sites.truncate(1);
    scene.sites[0].processes.truncate(1);
    let days = |scene: &mut Scene, count| {
        (0..count).fold(Status::Busy, |_, _| {
            scene.world.time += DAY;
            scene.write(0);
            scene.round(0, 0, UNLIMITED)
        })
    };
    match days(scene, SETTLING_ROUNDS) {
        Status::Forked(id) if may_ask => scene.choose(id),
        Status::Refused if may_refuse => return,
        Status::Busy | Status::Current | Status::Forked(_) | Status::Refused => {}
    }
    let status = days(scene, DAILY_BASES_MAX);
    let catalog = scene.world.catalog();
    require(
        status == Status::Current,
        "the backup becomes current again",
        format_args!("{status:?}\n{catalog}"),
    );
    let id = scene.sites[0].processes[0].history();
    let bases = |scene: &Scene| {
        scene
            .world
            .catalog()
            .history(id?)
            .map(|it| it.bases().count())
    };
    require(
        matches!(bases(scene), Some(1..=DAILY_BASES_MAX)),
        "old bases expire",
        &catalog,
    );
    scene.world.fault = StoreFault::Full(0);
    days(scene, DAILY_BASES_MAX);
    require(
        bases(scene) == Some(1),
        "a full store frees itself",
        catalog,
    );
}
