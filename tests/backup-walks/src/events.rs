//! The things that happen to clusters, and that people do.

use std::ops::RangeInclusive;

use raftery_catalog::name::HistoryId;
use raftery_catalog::{BUMP, History, Owner, Raise};

use crate::process::{Process, Status, Turn};
use crate::rules::check_plain_restore;
use crate::world::{DAY, EMPTY, HOUR, Server, StoreFault, World};

const SITES_MAX: usize = 3;

/// A running cluster with the processes that back it up.
pub(crate) struct Site {
    pub(crate) server: Server,
    pub(crate) processes: Vec<Process>,
}

pub(crate) struct Scene {
    pub(crate) world: World,
    pub(crate) sites: Vec<Site>,
    pub(crate) keys: RangeInclusive<u32>,
}

impl Site {
    pub(crate) fn new(server: Server) -> Self {
        Self {
            server,
            processes: vec![Process::default()],
        }
    }
}

impl Scene {
    pub(crate) fn round(&mut self, site: usize, process: usize, requests: usize) -> Status {
        let Site { server, processes } = &mut self.sites[site];
        processes[process].round(&mut Turn {
            world: &mut self.world,
            server,
            keys: self.keys.clone(),
            requests,
        })
    }

    pub(crate) fn write(&mut self, site: usize) {
        let state = &mut self.sites[site].server.state;
        *state = self.world.write(*state, self.world.revision(*state) + 1);
    }

    /// A fault after which the backup must go on without a question.
    pub(crate) fn mishap(&mut self, at: usize) {
        let (world, site) = (&mut self.world, &mut self.sites[at]);
        match world.rng.u8(..12) {
            0 | 1 => {
                site.server.compacted = world.revision(site.server.state);
                world.note("compacted", at);
            }
            2 => {
                site.processes
                    .resize_with(world.rng.usize(1..=2), Process::default);
                world.note("processes", site.processes.len());
            }
            3 => {
                // A directory can't expose a clock that is wrong by less than two days.
                let small = if world.is_directory { 0 } else { 1 };
                let skews = [
                    365 * DAY,
                    -365 * DAY,
                    30 * HOUR * small,
                    2 * HOUR * small,
                    -30 * HOUR * small,
                ];
                world.skew = skews[world.rng.usize(..skews.len())];
                world.note("the clock jumped", world.now());
            }
            4 | 5 => {
                let full = StoreFault::Full(world.objects.len());
                let faults = [
                    StoreFault::Away,
                    full,
                    StoreFault::WriteOnce,
                    StoreFault::LosesAnswers,
                    StoreFault::Slow,
                ];
                world.fault = faults[world.rng.usize(..faults.len())];
                world.note("the store failed", world.fault);
            }
            6 | 7 => {
                let (oldest, newest) = self.keys.clone().into_inner();
                self.keys = if oldest < newest {
                    newest..=newest
                } else {
                    oldest..=newest + 1
                };
                world.note("the keys changed", &self.keys);
                self.sites
                    .iter_mut()
                    .for_each(|it| it.processes.fill_with(Process::default));
            }
            8 => {
                world.time += world.rng.i64(DAY..20 * DAY);
                world.note("a long outage", ());
            }
            _ => {
                let lost = site.server.clone();
                if let Some(server) = self.restore(&lost, lost.owner.clone(), false) {
                    self.sites[at] = Site::new(server);
                }
            }
        }
    }

    /// An event after which a person may have to choose.
    pub(crate) fn upheaval(&mut self, at: usize) {
        let (world, has_room) = (&mut self.world, self.sites.len() < SITES_MAX);
        let server = &mut self.sites[at].server;
        let earlier = world.rng.i64(0..6);
        let earlier = world.back_to(
            server.state,
            (world.revision(server.state) - earlier).max(world.revision(server.first)),
        );
        let older = Server {
            state: earlier,
            compacted: server.compacted.min(world.revision(earlier)),
            ..server.clone()
        };
        let lineage = server.lineage.map(|_| world.rng.u64(1..));
        let stranger = server
            .owner
            .as_ref()
            .and(format!("staging/{}", world.rng.u32(..)).parse().ok());
        let owner = if world.rng.bool() {
            server.owner.clone()
        } else {
            stranger
        };
        match world.rng.u8(..11) {
            0 => {
                *server = older;
                world.note("gone back", at);
            }
            1 => {
                let id = lineage.unwrap_or(server.id);
                *server = Server {
                    id,
                    lineage,
                    state: EMPTY,
                    first: EMPTY,
                    compacted: 0,
                    import: None,
                    ..older
                };
                world.note("emptied", at);
            }
            2 if has_room => {
                world.note("copied", (at, &owner));
                self.sites.push(Site::new(Server {
                    lineage,
                    owner,
                    ..older
                }));
            }
            3 => {
                // With etcd, this is `etcdutl snapshot restore --bump-revision`.
                let compacted = world.revision(earlier) + BUMP;
                let state = world.write(earlier, compacted);
                world.wanted.extend(lineage.map(|_| state));
                *server = Server {
                    lineage,
                    state,
                    first: state,
                    compacted,
                    ..older
                };
                world.note("recovered", at);
            }
            4 | 5 if has_room => {
                let (other, is_named) = (
                    Server {
                        id: world.rng.u64(..),
                        ..older
                    },
                    world.rng.u8(..4) == 0,
                );
                let restored = self.restore(&other, owner, is_named);
                self.sites.extend(restored.map(Site::new));
            }
            6 => {
                if let Some(server) = self.restore(&older, older.owner.clone(), true) {
                    self.sites[at] = Site::new(server);
                }
            }
            7 => self.intervene(),
            8 | 9 if has_room => {
                // Nothing but their later writes tells these copies from the original.
                let twin = if world.rng.bool() {
                    server.clone()
                } else {
                    older
                };
                world.note("twinned", at);
                self.sites.push(Site::new(twin));
            }
            _ if self.sites.len() > 1 => {
                self.sites.remove(at);
                self.world.note("lost", at);
            }
            _ => {}
        }
    }

    /// `raftery backup choose`.
    pub(crate) fn choose(&mut self, id: HistoryId) {
        let (catalog, world) = (self.world.catalog(), &mut self.world);
        let labels = catalog
            .history(id)
            .into_iter()
            .flat_map(|it| catalog.choice_of(it));
        world.labels.extend(labels.map(|label| (id, label)));
        world.give_up(world.writers[&id].owner.clone().as_ref());
        world.note("chosen", id);
    }

    /// A person chooses or deletes any history.
    fn intervene(&mut self) {
        let (catalog, world) = (self.world.catalog(), &mut self.world);
        let Some(history) = world
            .rng
            .choice(&catalog.histories)
            .filter(|it| it.bases().next().is_some())
        else {
            return;
        };
        let is_written = self
            .sites
            .iter()
            .flat_map(|it| &it.processes)
            .any(|it| it.history() == Some(history.id));
        if is_written || world.rng.bool() {
            return self.choose(history.id);
        }
        world.given_up.insert(world.head(history));
        world.objects.retain(|name, _| name.history != history.id);
        let catalog = world.catalog();
        if !catalog
            .directory(history.id)
            .is_some_and(|it| catalog.needs_labels_of(it))
        {
            world.labels.retain(|(id, _)| *id != history.id);
            world.writers.remove(&history.id);
        }
        world.note("deleted by a person", history.id);
    }

    /// Restores into a new cluster of the same kind as `like`. Returns `None` if the restore asks or fails.
    fn restore(&mut self, like: &Server, owner: Option<Owner>, is_named: bool) -> Option<Server> {
        let (catalog, world) = (self.world.catalog(), &mut self.world);
        let history = match is_named {
            true => world.rng.choice(&catalog.histories)?,
            false => check_plain_restore(world, &catalog, owner.as_ref())?,
        };
        let revision = history.highest_revision() - if is_named { world.rng.i64(0..3) } else { 0 };
        let restored = world.restore(history, revision, *self.keys.start())?;
        let to = catalog.marked_revision(history.id, revision, is_named);
        let has_same_mark = |it: &History| {
            let mark = |is_named| catalog.marked_revision(it.id, it.highest_revision(), is_named);
            it.id != history.id && [mark(false), mark(true)].contains(&to)
        };
        if catalog.histories.iter().any(has_same_mark) {
            world.note("marks collided", to);
        }
        let state = world.write(restored, to);
        world.wanted.extend(is_named.then_some(state));
        world.note(
            if is_named {
                "restored by name"
            } else {
                "restored"
            },
            (history.id, revision, &owner),
        );
        let lineage = like.lineage.map(|_| world.rng.u64(1..));
        let import = lineage.map(|_| Raise {
            from: world.rng.bool().then_some(revision),
            to,
        });
        Some(Server {
            id: lineage.unwrap_or(like.id),
            lineage,
            owner,
            state,
            first: state,
            compacted: to,
            import,
        })
    }
}
