//! Reads the past of some keys from a cluster and its backup, for `history` and `rewind`.

mod cluster_keys;
mod kinship;

use std::collections::HashSet;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::rc::Rc;

use anyhow::{Context, Result, anyhow, ensure};
use futures::FutureExt;
use futures::future::LocalBoxFuture;
use raftery_backup::IfAbsent;
use raftery_backup::catalog::Moment;
use raftery_backup::excerpt::{self, Excerpt, Query, Wanted};
use raftery_client::{CALL_TIMEOUT, Connection, Members, Revisions, Selection, Session, User};
use raftery_config::shell_quote;
use raftery_console::Cluster;
use raftery_diagnosis::Invocation;
use raftery_proto::mvccpb::KeyValue;

pub(crate) use self::cluster_keys::{PATIENCE, explain};
use crate::args::{KubeArgs, SourceArgs, SubjectArgs, program};
use crate::cluster::backup_pod::BackupPod;
use crate::output::escape_key;
use crate::progress::Progress;
use crate::{backup, console};

/// A cluster, and the way to its backup.
pub(crate) struct Past {
    pub(crate) session: Session,
    members: Rc<Addresses>,
    source: SourceArgs,
    kube: KubeArgs,
}

struct Addresses {
    cluster: Rc<dyn Cluster>,
    all: Vec<String>,
}

impl Past {
    /// May ask for a password.
    pub(crate) async fn find(subject: &SubjectArgs, source: &SourceArgs) -> Result<Self> {
        let cluster = console::find(subject, None).await?;
        let all = cluster.addresses(Vec::new());
        ensure!(
            !all.is_empty(),
            "{} has no members; check it with `{} status`",
            cluster.title(),
            program()
        );
        let members = Rc::new(Addresses { cluster, all });
        Ok(Self {
            session: Session::new(members.clone()),
            members,
            source: source.clone(),
            kube: subject.kube.clone(),
        })
    }

    /// Returns the start of a command line that reaches the same cluster.
    pub(crate) fn command(&self, verb: &str) -> String {
        let Invocation {
            raft_cluster,
            options,
            user,
        } = self.members.cluster.invocation();
        let start = match raft_cluster {
            Some(it) => format!(
                "{} {verb} {} -n {}",
                it.program,
                shell_quote(&it.name),
                shell_quote(&it.namespace)
            ),
            None => format!(
                "raftery {verb}{}",
                option("endpoint", &self.members.all.join(","))
            ),
        };
        start + &options + &user.map(|it| option("user", &it)).unwrap_or_default()
    }

    /// Like [`Past::command`], with the options for these keys and the same backup.
    pub(crate) fn command_for(&self, verb: &str, selection: &Selection) -> String {
        let mut line = self.command(verb);
        for prefix in selection.prefixes() {
            // `rewind` may refuse a prefix without a slash.
            line += &match prefix.ends_with(b"/") {
                true => option("prefix", &escape_key(prefix)),
                false => option("match", &raftery_client::prefix_pattern(prefix)),
            };
        }
        // A pattern's backslashes are escapes already.
        let pattern = |text: &str| {
            Vec::from_iter(text.split('\\').map(|it| escape_key(it.as_bytes()))).join(r"\")
        };
        line.extend(selection.patterns().map(|it| option("match", &pattern(it))));
        let source = &self.source;
        line.extend(source.backup.iter().map(|it| option("backup", it)));
        line.extend(source.history.map(|it| option("history", &it.to_string())));
        let (key_file, scratch_dir) = (&source.key_file, &source.scratch_dir);
        for (name, path) in [("key-file", key_file), ("scratch-dir", scratch_dir)] {
            line.extend(path.iter().map(|it| option(name, &it.to_string_lossy())));
        }
        line
    }

    pub(crate) async fn revisions(&self, selection: &Selection) -> Result<Revisions> {
        let read = async |channel| Revisions::read(&channel, selection).await;
        self.session
            .call(CALL_TIMEOUT, PATIENCE, read)
            .await
            .map_err(|it| explain(&it))
    }

    /// Passes each selected key to `each`, in any order, and returns their revision. The backup is read only if the
    /// cluster lacks the moment.
    pub(crate) async fn keys_at(
        &self,
        selection: &Selection,
        moment: Moment,
        progress: &Progress,
        each: impl FnMut(KeyValue) -> Result<()>,
    ) -> Result<i64> {
        let Revisions { oldest, newest, .. } = self.revisions(selection).await?;
        let (wanted, reason) = match moment {
            Moment::Time(time) => (
                Wanted::KeysAtTime(time),
                format!(
                    "--time needs a backup, which has the times of the revisions. Without one, find the revision with `{}`, \
                     and use --revision",
                    self.command_for("history", selection)
                ),
            ),
            Moment::Revision(revision) if self.source.history.is_some() => (
                Wanted::KeysAtRevision(revision),
                "--history needs a backup".to_owned(),
            ),
            Moment::Revision(revision) if revision < oldest => (
                Wanted::KeysAtRevision(revision),
                format!(
                    "revision {revision} has been compacted; the cluster's oldest revision is {oldest}"
                ),
            ),
            Moment::Latest => return self.present_keys(selection, progress, |_| true, each).await,
            Moment::Revision(revision) => {
                ensure!(
                    revision <= newest,
                    "revision {revision} does not exist yet; the cluster is at revision {newest}"
                );
                cluster_keys::read(&self.session, selection, revision, progress, |_| true, each)
                    .await?;
                return Ok(revision);
            }
        };
        let found = self.excerpt(selection, wanted, progress).await?;
        let (url, mut excerpt) =
            found.ok_or_else(|| anyhow!("{reason}. If there is a backup, add --backup URL"))?;
        progress.wait("Finding the newest writes");
        let place = progress.workplace(self.source.scratch_dir.as_deref())?;
        excerpt.keys(&place, each)?;
        let revision = excerpt.conclusion.revision;
        progress.note(&format!("Read revision {revision} from {url}."));
        Ok(revision)
    }

    /// Passes the present keys that `wants` accepts to `each`, and returns their revision.
    pub(crate) async fn present_keys(
        &self,
        selection: &Selection,
        progress: &Progress,
        wants: impl FnMut(&[u8]) -> bool,
        each: impl FnMut(KeyValue) -> Result<()>,
    ) -> Result<i64> {
        let newest = self.revisions(selection).await?.newest;
        cluster_keys::read(&self.session, selection, newest, progress, wants, each).await?;
        Ok(newest)
    }

    /// Returns the hashes of the keys that `rewind --revision AFTER --deleted-until LAST` would create. It reads no other
    /// values.
    pub(crate) async fn deleted_keys(
        &self,
        selection: &Selection,
        (after, last): (i64, i64),
        progress: &Progress,
    ) -> Result<HashSet<u64>> {
        let (session, mut kept, mut hashes) = (&self.session, HashSet::new(), HashSet::new());
        let mut keep = |key: &[u8]| {
            kept.insert(key.to_vec());
            false
        };
        cluster_keys::read(session, selection, last, progress, &mut keep, |_| Ok(())).await?;
        self.present_keys(selection, progress, keep, |_| Ok(()))
            .await?;
        let is_gone = |key: &[u8]| !kept.contains(key);
        let add = |pair: KeyValue| {
            if pair.lease == 0 {
                hashes.insert(BuildHasherDefault::<DefaultHasher>::new().hash_one(&pair.key));
            }
            Ok(())
        };
        cluster_keys::read(session, selection, after, progress, is_gone, add).await?;
        Ok(hashes)
    }

    /// Returns the backup's URL and the excerpt, or `None` if no backup is known.
    pub(crate) async fn excerpt(
        &self,
        selection: &Selection,
        wanted: Wanted,
        progress: &Progress,
    ) -> Result<Option<(String, Excerpt)>> {
        let (source, history) = (&self.source, self.source.history);
        let pod = match self.members.cluster.invocation().raft_cluster {
            Some(cluster) if source.backup.is_none() => {
                BackupPod::for_excerpt(&cluster.name, &self.kube).await?
            }
            Some(_) | None => None,
        };
        let of_pod = || Some(pod.as_ref()?.url.clone());
        let Some(url) = source.backup.clone().or_else(of_pod) else {
            return Ok(None);
        };
        let query = Query::new(selection, wanted, self.revisions(selection).await?, history);
        let place = progress.workplace(source.scratch_dir.as_deref())?;
        let mut file = place.file()?;
        if let Some(pod) = pod {
            pod.excerpt(&query, &mut file, progress).await?;
        } else {
            let bucket = backup::open(&url, source.key_file.as_deref(), IfAbsent::Fail)?;
            Box::pin(excerpt::write(&bucket, &place, &query, file.try_clone()?)).await?;
        }
        let excerpt = Excerpt::open(file)?;
        if history.is_none() {
            let cluster = self.revisions(selection).await?;
            let checked =
                kinship::check(&self.session, cluster, &excerpt.conclusion, progress).await;
            checked.with_context(|| format!("cannot use the backup {url}"))?;
        }
        Ok(Some((url, excerpt)))
    }
}

/// Returns an option for a printed command, with a leading space.
pub(crate) fn option(name: &str, value: &str) -> String {
    let separator = if value.starts_with('-') { '=' } else { ' ' };
    format!(" --{name}{separator}{}", shell_quote(value))
}

impl Members for Addresses {
    fn count(&self) -> usize {
        self.all.len()
    }

    fn name(&self, member: usize) -> String {
        self.all[member].clone()
    }

    fn user(&self) -> Option<&User> {
        self.cluster.user()
    }

    fn connect(&self, member: usize) -> LocalBoxFuture<'_, Result<Connection, String>> {
        let address = &self.all[member];
        let name = move |error| format!("cannot use {address}: {error:#}");
        self.cluster
            .connect(address)
            .map(move |it| it.map_err(name))
            .boxed_local()
    }
}
