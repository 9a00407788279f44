//! `raftery backup wait`.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use jiff::Timestamp;
use raftery_backup::catalog::name::{Kind, Name};
use raftery_backup::catalog::{Bond, Catalog, History, Moment};
use tokio::time::{sleep, timeout};

use super::shared;
use crate::args::WaitArgs;
use crate::cluster::backup_pod;
use crate::output::say;
use crate::progress::Progress;

/// Object stores charge for each listing, so the pauses grow.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(2);

pub(super) async fn run(args: &WaitArgs) -> Result<()> {
    if args.location.names_cluster()? {
        let limit = format!("--timeout={}ms", args.timeout.as_millis());
        let mut words = vec!["wait".to_owned(), limit];
        words.extend(args.revision.map(|it| format!("--revision={it}")));
        // A pod of release 0.12.0 would otherwise succeed for a revision that it cannot restore.
        words.extend(args.revision.map(|_| "--restorable".to_owned()));
        words.extend(args.whose.owner.iter().map(|it| format!("--owner={it}")));
        return backup_pod::run(&args.location, "wait for", &words, args.timeout).await;
    }
    let mut last_seen = "The first listing has not finished".to_owned();
    let result = Progress::during(async |progress| {
        timeout(args.timeout, poll(args, progress, &mut last_seen)).await
    });
    let Ok(summary) = result.await else {
        let wanted = args.revision.map_or("the latest writes".to_owned(), |it| {
            format!("revision {it}")
        });
        bail!(
            "the backup can't restore {wanted} after {}; check the URL, and that `backup run` works. {last_seen}",
            humantime::format_duration(args.timeout)
        );
    };
    say(&summary?)
}

async fn poll(args: &WaitArgs, progress: &Progress, last_seen: &mut String) -> Result<String> {
    let (start, mut pause, mut bucket) = (Timestamp::now(), PAUSE_MIN, None);
    let mut too_early = None;
    progress.wait("Waiting for the backup");
    loop {
        if bucket.is_none() {
            // A `backup run` that has just been started will create its directory.
            bucket = shared::if_present(shared::open_for_names(&args.location.url))?;
        }
        *last_seen = match &bucket {
            None => "Its directory doesn't exist".to_owned(),
            Some(bucket) => match bucket.catalog().await {
                Ok(catalog) => match success(
                    &catalog,
                    args,
                    start,
                    too_early.get_or_insert_with(|| from_the_future(&catalog)),
                )? {
                    Some(summary) => return Ok(summary),
                    None if catalog.histories.is_empty() => "There is no backup".to_owned(),
                    None => format!("It has:\n{catalog}"),
                },
                Err(error) => {
                    progress.note(&format!("Warning: {error:#}"));
                    "Its last listing failed".to_owned()
                }
            },
        };
        sleep(pause).await;
        pause = PAUSE_MAX.min(pause + pause / 4);
    }
}

/// These objects prove nothing, also when their time has come.
fn from_the_future(catalog: &Catalog) -> BTreeSet<Name> {
    let names = catalog
        .histories
        .iter()
        .flat_map(|it| &it.objects)
        .map(|it| it.name);
    names.filter(|name| name.time > catalog.now).collect()
}

/// Looks only at what a restore would take, since another history may have the same revisions.
fn success(
    catalog: &Catalog,
    args: &WaitArgs,
    start: Timestamp,
    too_early: &BTreeSet<Name>,
) -> Result<Option<String>> {
    let owner = args.whose.owner.as_ref();
    let is_own = |it: &&History| owner.is_none() || it.owner().is_none_or(|it| Some(it) == owner);
    if !catalog.candidates(owner).iter().any(is_own) {
        return Ok(None);
    }
    let chosen = catalog.choose(owner, None, Moment::Latest).ok();
    if chosen.is_none()
        && catalog
            .candidates(owner)
            .is_sorted_by(|a, b| are_twins(a, b))
    {
        return Ok(None);
    }
    let is_fork = catalog
        .candidates(owner)
        .is_sorted_by(|a, b| a.owner() == b.owner());
    let advice = if is_fork || owner.is_some() {
        "Resolve the conflict with `raftery backup choose`"
    } else {
        "Name an --owner"
    };
    let mut history = chosen.cloned().with_context(|| {
        format!("a restore wouldn't know which history to take. {advice}:\n{catalog}")
    })?;
    let Some(revision) = args.revision else {
        history.objects.retain(|it| {
            !(matches!(it.name.kind, Kind::Point { .. }) && too_early.contains(&it.name))
        });
        let point = history.recovery_point().filter(|point| *point > start);
        return Ok(point.map(|point| format!("The backup has all writes before {point}.")));
    };
    let is_restorable = |revision| {
        let moment = Moment::Revision(revision);
        history.base_for(moment).is_some()
            || (revision < history.highest_revision()
                && catalog.choose(owner, None, moment).is_ok())
    };
    if is_restorable(revision) {
        return Ok(Some(format!("Revision {revision} can be restored.")));
    }
    // Changes that are missing within a history may still arrive, but none arrive before its first base backup.
    let may_arrive = |it: &History| {
        it.bases().any(|(base, _)| base <= revision) && revision <= it.highest_revision()
    };
    if catalog.histories.iter().any(may_arrive) {
        return Ok(None);
    }
    let firsts = catalog.histories.iter().filter_map(|it| it.bases().next());
    let next = firsts
        .map(|(base, _)| base)
        .filter(|base| revision < *base && is_restorable(*base))
        .min();
    let Some(base) = next else {
        return Ok(None);
    };
    bail!(
        "revision {revision} can never be restored, because it precedes a base backup; the next revision that can be \
         restored is {base}. To wait only for the writes, omit --revision"
    )
}

/// Returns true if two processes of one cluster seem to have written these histories at the same time. That needs no
/// choice: a process that sees both compares them with the cluster, and links the newer one to the older one.
fn are_twins(older: &History, newer: &History) -> bool {
    let parent = older.parent().map(|link| link.history);
    let is_related = newer.parent().map_or(parent.is_none(), |link| {
        link.bond != Bond::Fork && (link.history == older.id || Some(link.history) == parent)
    });
    is_related && older.lineage().is_some() && older.lineage() == newer.lineage()
}
