//! The promises of a backup.

use raftery_catalog::name::{HistoryId, Kind, Name};
use raftery_catalog::{Catalog, History, Moment, Owner};

use crate::world::{RETENTION, Server, State, World};

/// Begins the message of a walk's panic. The rule follows.
pub const BROKEN_RULE: &str = "broken rule: ";

pub(crate) fn require(holds: bool, rule: &str, detail: impl std::fmt::Display) {
    assert!(holds, "{BROKEN_RULE}{rule}\n{detail}");
}

pub(crate) fn check_append(world: &mut World, server: &Server, name: Name, state: State) {
    if world.may_be_unclaimed(name.history) {
        world.ownerless.remove(&name.history);
        world.writers.remove(&name.history);
    }
    let first = world
        .writers
        .entry(name.history)
        .or_insert_with(|| server.clone());
    let is_same = (first.lineage, &first.owner) == (server.lineage, &server.owner);
    require(is_same, "nobody appends to another writer's history", name);
    let newest = world
        .objects
        .iter()
        .filter(|(it, _)| it.history == name.history)
        .map(|(_, it)| it.state)
        .max();
    let fits = newest.is_none_or(|it| world.has(state, it) || world.has(it, state));
    require(fits, "a history has one sequence of writes", name);
}

/// Called before the retention deletes an object.
pub(crate) fn check_deletion(world: &World, server: &Server, name: Name) {
    let Some(object) = world.objects.get(&name) else {
        return;
    };
    let writer = &world.writers[&name.history];
    let is_own = (writer.id, &writer.owner) == (server.id, &server.owner)
        || world.may_be_unclaimed(name.history);
    require(
        is_own,
        "only a person deletes another cluster's history",
        name,
    );
    let bases = || {
        world
            .objects
            .iter()
            .filter(|(it, _)| matches!(it.kind, Kind::Base { .. }))
    };
    let is_restorable = bases().any(|(it, _)| it.history == name.history);
    if !is_restorable || !matches!(name.kind, Kind::Base { .. } | Kind::Changes { .. }) {
        return;
    }
    let has_successor =
        bases().any(|(other, it)| *other != name && world.has(it.state, object.state));
    require(
        has_successor,
        "no write is deleted without a successor that has it",
        name,
    );
    let is_old = |time| world.time - time >= RETENTION;
    let has_copy = matches!(name.kind, Kind::Base { .. })
        && bases().any(|(other, it)| *other != name && it.state == object.state);
    require(
        is_old(object.true_time) || has_copy,
        "no write is deleted before its time",
        name,
    );
    // Recent changes need a base at or before their end.
    let is_orphaned = |(other, it): (&Name, &crate::world::Stored)| {
        other.history == name.history
            && matches!(other.kind, Kind::Changes { .. })
            && !is_old(it.true_time)
            && it.state > object.state
            && !bases().any(|(base, of)| {
                base.history == name.history
                    && *base != name
                    && (object.state..=it.state).contains(&of.state)
            })
    };
    require(
        !world.objects.iter().any(is_orphaned),
        "no write is deleted before its time",
        name,
    );
}

/// Returns the history that a restore takes without a question.
pub(crate) fn check_plain_restore<'a>(
    world: &World,
    catalog: &'a Catalog,
    owner: Option<&Owner>,
) -> Option<&'a History> {
    let chosen = catalog.choose(owner, None, Moment::Latest).ok()?;
    let owner_of = |it: &History| world.writers[&it.id].owner.as_ref();
    let with_data = || {
        catalog
            .histories
            .iter()
            .filter(|it| it.bases().next().is_some())
    };
    require(
        chosen.bases().next().is_some()
            || with_data().next().is_none()
            || chosen.points().next().is_some(),
        "a history without a base hides no other",
        catalog,
    );
    let is_own = owner_of(chosen) == owner
        || with_data().all(|it| {
            owner_of(it) == owner_of(chosen)
                || (owner.is_none() && world.ownerless.contains(&it.id))
        });
    require(
        is_own,
        "no restore gives foreign data unasked",
        format_args!("{} for {owner:?}\n{catalog}", chosen.id),
    );
    let state = world.head(chosen);
    for other in with_data().filter(|it| owner_of(it) == owner_of(chosen)) {
        let theirs = world.head(other);
        let is_settled = world.has(state, theirs)
            || world.given_up.iter().rev().any(|it| world.has(*it, theirs));
        require(
            is_settled,
            "no restore gives older data unasked",
            format_args!("{} lacks {}\n{catalog}", chosen.id, other.id),
        );
    }
    Some(chosen)
}

/// Called when a process reports that its backup is current.
pub(crate) fn check_current(
    world: &World,
    catalog: &Catalog,
    server: &Server,
    id: HistoryId,
    oldest_key: u32,
) {
    let restored = check_plain_restore(world, catalog, server.owner.as_ref())
        .and_then(|it| world.restore(it, it.highest_revision(), oldest_key));
    require(
        restored == Some(server.state),
        "a current backup restores its revision",
        format_args!("{id}\n{catalog}"),
    );
}
