//! Performs the administrator's actions, and records which writes they give up.
//!
//! An action is skipped if no administrator could expect it to work, such as emptying the last directory with data.

use std::io::{self, ErrorKind};
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::future::join_all;
use raftery_e2e::bare::{LOOPBACK, Node};
use raftery_e2e::etcd::{self, Etcdctl};
use raftery_e2e::{environment, ports, process, wait};
use raftery_proto::insight::MemberResponse;
use tokio::process::Command;
use tokio::time::sleep;

use super::plan::{Action, HostAction};
use super::site::{Host, Keys, PREFIX, Site, State, TIMEOUT, Write};

/// After a restart, a majority waits 5 s for the other members before it elects a leader.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(8);
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);

impl Site {
    pub(super) async fn perform(&mut self, action: Action) -> Result<()> {
        self.note(&match action {
            Action::On(at, action) => format!("m{}: {action:?}", at + 1),
            _ => format!("{action:?}"),
        });
        let is_done = match action {
            Action::Write => self.write().await?,
            Action::Fill => self.fill().await?,
            Action::SaveSnapshot => self.save_snapshot().await?,
            Action::RestoreSnapshot => self.restore_snapshot().await?,
            Action::Reinstall => self.reinstall().await.map(|()| true)?,
            Action::Add { is_started } => self.add(is_started).await?,
            Action::On(at, action) => self.hosts[at].is_member && self.act_on(at, action).await?,
        };
        if !is_done {
            self.note("  skipped");
        }
        Ok(())
    }

    /// Returns false if the action is skipped, as do the functions below.
    async fn act_on(&mut self, at: usize, action: HostAction) -> Result<bool> {
        let copies = self.members().filter(|host| host.has_data).count();
        let host = &mut self.hosts[at];
        let (data, copy) = (
            host.node.data.clone(),
            host.node.data.with_extension("copy"),
        );
        // A host that has lost both its address and its data is another host, which no remedy can know.
        let may_lose_data = host.has_data && !host.has_moved;
        match action {
            HostAction::Start => host.start(&[])?,
            HostAction::Stop => host.stop().await?,
            HostAction::Kill => host.kill(),
            HostAction::Copy if host.has_data => {
                remove(&copy)?;
                copy_over(&data, &copy)?;
                host.copy = Some(host.keys.clone());
            }
            HostAction::Rsync if host.has_data && host.copy.is_some() => {
                copy_over(&data, &copy)?;
                host.copy = Some(host.keys.clone());
            }
            HostAction::PutCopyBack { is_in_place } if host.copy.is_some() => {
                match is_in_place {
                    true => remove_all_that_is_not_in(&copy, &data)?,
                    false => remove(&data)?,
                }
                copy_over(&copy, &data)?;
                (host.has_data, host.keys) = (true, host.copy.take().unwrap_or_default());
            }
            HostAction::DeleteMember if may_lose_data => {
                remove(&data.join("member"))?;
                (host.has_data, host.keys) = (false, Keys::new());
            }
            HostAction::Empty if may_lose_data && copies > 1 => {
                remove(&data)?;
                std::fs::create_dir(&data)?;
                (host.has_data, host.keys) = (false, Keys::new());
            }
            HostAction::SwapMember if may_lose_data => return self.swap_member(at).await,
            HostAction::Force { is_flag_kept } if may_lose_data => {
                self.force(at, is_flag_kept).await?;
            }
            HostAction::Move { is_announced } if host.has_data => {
                self.change_address(at, is_announced).await?;
            }
            HostAction::Remove => {
                let is_removed = self.change_member("remove", at, &[]).await?;
                self.hosts[at].is_member = !is_removed;
                return Ok(is_removed);
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    async fn write(&mut self) -> Result<bool> {
        let Some((at, _)) = self.leader().await? else {
            return Ok(false);
        };
        let key = format!("{PREFIX}{}", self.journal.len());
        let mut client = self.hosts[at].node.client().await?;
        let Ok(response) = client.put(key.as_str(), "", None).await else {
            return Ok(false);
        };
        let revision = response.header().context("no header")?.revision();
        self.note(&format!("  {key} has revision {revision}"));
        join_all(self.hosts.iter_mut().map(|host| record_keys(host, &key))).await;
        let log_ends = Vec::from_iter(self.hosts.iter().map(|host| host.node.log().len()));
        self.writes.insert(key, Write { revision, log_ends });
        Ok(true)
    }

    async fn fill(&mut self) -> Result<bool> {
        let Some((at, _)) = self.leader().await? else {
            return Ok(false);
        };
        let mut client = self.hosts[at].node.client().await?;
        for _ in 0..12 {
            if (client.put("large", etcd::unpackable(1 << 20), None).await).is_err() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    async fn save_snapshot(&mut self) -> Result<bool> {
        let Some((at, _)) = self.leader().await? else {
            return Ok(false);
        };
        let (keys, file) = (self.hosts[at].read().await?, self.snapshot_file());
        self.etcdctl(at).run(&["snapshot", "save", &file]).await?;
        self.snapshot = Some(keys);
        Ok(true)
    }

    async fn restore_snapshot(&mut self) -> Result<bool> {
        let Some(saved) = self.snapshot.clone() else {
            return Ok(false);
        };
        let (file, members) = (self.snapshot_file(), self.initial_cluster());
        self.begin_again_with(&saved);
        self.hosts.iter_mut().for_each(Host::kill);
        for host in self.hosts.iter_mut().filter(|host| host.is_member) {
            remove(&host.node.data)?;
            host.node.set("initial-cluster", &members);
            host.node.unset("force-new-cluster");
            (host.has_data, host.has_moved, host.keys) = (true, false, saved.clone());
            host.start(&[
                ("initial-cluster-state", "new"),
                ("import-file", file.as_str()),
            ])?;
        }
        for host in self.hosts.iter_mut().filter(|host| host.is_member) {
            host.node.serves(TIMEOUT).await?;
        }
        Ok(true)
    }

    async fn swap_member(&mut self, at: usize) -> Result<bool> {
        let Some(saved) = self.snapshot.clone() else {
            return Ok(false);
        };
        let (host, restored) = (&self.hosts[at], self.directory().join("restored"));
        let mut restore = Command::new(environment::tool("etcdutl")?);
        restore
            .env_clear()
            .args(["snapshot", "restore"])
            .arg(self.snapshot_file());
        restore.arg("--data-dir").arg(&restored).args([
            format!("--name={}", host.node.name),
            format!("--initial-cluster={}", self.initial_cluster()),
            format!("--initial-advertise-peer-urls={}", host.peer_url()),
        ]);
        process::run(&mut restore).await?;
        let member = host.node.data.join("member");
        remove(&member)?;
        std::fs::rename(restored.join("member"), &member)?;
        remove(&restored)?;
        self.begin_again_with(&saved);
        let is_sole = self.members().count() == 1;
        let host = &mut self.hosts[at];
        (host.has_data, host.keys) = (false, if is_sole { saved } else { Keys::new() });
        Ok(true)
    }

    async fn reinstall(&mut self) -> Result<()> {
        let members = self.initial_cluster();
        self.begin_again_with(&Keys::new());
        self.hosts.iter_mut().for_each(Host::kill);
        for host in &mut self.hosts {
            remove(&host.node.data)?;
            host.node.set("initial-cluster-state", "new");
            let alone = format!("{}={}", host.node.name, host.peer_url());
            host.start(&[("initial-cluster", alone.as_str())])?;
            host.node.serves(TIMEOUT).await?;
            host.stop().await?;
            remove(&host.node.data.join("member"))?;
            host.node.set("initial-cluster", &members);
        }
        self.hosts.iter_mut().try_for_each(|host| host.start(&[]))
    }

    async fn force(&mut self, at: usize, is_flag_kept: bool) -> Result<()> {
        let former = (0..self.hosts.len()).find(|it| *it != at && self.hosts[*it].is_member);
        let kept = self.hosts[at].keys.clone();
        self.begin_again_with(&kept);
        for (index, host) in self.hosts.iter_mut().enumerate() {
            host.kill();
            host.is_member = index == at;
        }
        if is_flag_kept {
            self.hosts[at].node.set("force-new-cluster", "true");
        }
        self.hosts[at].start(&[("force-new-cluster", "true")])?;
        self.leader().await?;
        // One host comes back with its old data. A majority of them would be a split brain, also with etcd.
        former.map_or(Ok(()), |former| self.hosts[former].start(&[]))
    }

    async fn add(&mut self, is_started: bool) -> Result<bool> {
        let leader = self.leader().await?;
        let (at, name) = (self.hosts.len(), format!("m{}", self.hosts.len() + 1));
        let mut node = Node::new(self.directory(), &name);
        let token = self.hosts[0].node.flag("initial-cluster-token");
        node.set("initial-cluster-token", token.context("no token")?);
        let urls = format!("--peer-urls={}", node.peer_url());
        self.hosts.push(Host::new(node, false));
        let members = self.initial_cluster();
        self.hosts[at].node.set("initial-cluster", &members);
        for host in &mut self.hosts {
            host.node.set("initial-cluster-state", "existing");
        }
        let is_added = match leader {
            Some((leader, _)) => {
                self.try_etcdctl(leader, &["member", "add", &name, &urls])
                    .await
            }
            None => false,
        };
        let host = &mut self.hosts[at];
        host.is_member = is_added;
        if is_added && is_started {
            host.start(&[])?;
            host.has_data = host.node.serves(ELECTION_TIMEOUT).await.is_ok();
        }
        Ok(is_added)
    }

    async fn change_address(&mut self, at: usize, is_announced: bool) -> Result<()> {
        let old = self.hosts[at].peer_url();
        let new = format!("http://{LOOPBACK}:{}", ports::free_port());
        self.note(&format!("  from {old} to {new}"));
        if is_announced {
            let urls = format!("--peer-urls={new}");
            self.change_member("update", at, &[&urls]).await?;
        }
        for host in &mut self.hosts {
            for (_, value) in &mut host.node.settings {
                *value = value.replace(&old, &new);
            }
        }
        let host = &mut self.hosts[at];
        host.has_moved = true;
        host.stop().await?;
        host.start(&[])
    }

    /// Runs `etcdctl member VERB ID OPTIONS` for a host.
    async fn change_member(&mut self, verb: &str, at: usize, options: &[&str]) -> Result<bool> {
        let Some((leader, view)) = self.leader().await? else {
            return Ok(false);
        };
        let (name, url) = (&self.hosts[at].node.name, self.hosts[at].peer_url());
        let mut peers = view.members.iter();
        let Some(peer) = peers.find(|it| it.name == *name || it.peer_urls.contains(&url)) else {
            return Ok(false);
        };
        let id = format!("{:x}", peer.id);
        let mut arguments = vec!["member", verb, id.as_str()];
        arguments.extend_from_slice(options);
        Ok(self.try_etcdctl(leader, &arguments).await)
    }

    /// A cluster may refuse a change of its members, for example to protect its quorum.
    async fn try_etcdctl(&mut self, at: usize, arguments: &[&str]) -> bool {
        let result = self.etcdctl(at).run(arguments).await;
        if let Err(error) = &result {
            self.note(&format!("  {error:#}"));
        }
        result.is_ok()
    }

    fn etcdctl(&self, at: usize) -> Etcdctl {
        Etcdctl::new(&[self.hosts[at].node.client_url()])
    }

    /// Waits for a leader as long as a majority runs.
    async fn leader(&mut self) -> Result<Option<(usize, MemberResponse)>> {
        let began = Instant::now();
        loop {
            let look = self.look().await?;
            let leaders = look.leaders();
            if let Some(&(at, view)) = leaders.iter().find(|(at, _)| self.hosts[*at].is_member) {
                return Ok(Some((at, view.clone())));
            }
            let hosts = self.hosts.iter().zip(&look.states);
            let running = hosts.filter(|(host, state)| {
                host.is_member && host.has_data && **state == State::Running
            });
            if 2 * running.count() <= self.members().count() || began.elapsed() > ELECTION_TIMEOUT {
                return Ok(None);
            }
            sleep(Duration::from_millis(200)).await;
        }
    }

    /// The administrator has chosen this data. That gives up all other writes, and the copies of the old cluster.
    fn begin_again_with(&mut self, kept: &Keys) {
        self.writes.retain(|key, _| kept.contains(key));
        for host in &mut self.hosts {
            host.copy = None;
        }
    }

    fn members(&self) -> impl Iterator<Item = &Host> {
        self.hosts.iter().filter(|host| host.is_member)
    }

    fn initial_cluster(&self) -> String {
        let entry = |host: &Host| format!("{}={}", host.node.name, host.peer_url());
        Vec::from_iter(self.members().map(entry)).join(",")
    }

    fn snapshot_file(&self) -> String {
        self.directory().join("saved.db").display().to_string()
    }
}

/// Records the keys of a host that applies this one in time.
async fn record_keys(host: &mut Host, key: &str) {
    let applied = wait::until("the put is applied", CATCH_UP_TIMEOUT, async || {
        if host.state()? != State::Running {
            return Ok(None);
        }
        let keys = host.read().await?;
        ensure!(keys.contains(key));
        Ok(Some(keys))
    })
    .await;
    if let Ok((Some(keys), _)) = applied {
        host.has_data = true;
        host.keys.extend(keys);
    }
}

/// Copies in the order of the names, as rsync does. A running member may delete a file meanwhile.
fn copy_over(from: &Path, to: &Path) -> io::Result<()> {
    std::fs::create_dir_all(to)?;
    let mut entries = std::fs::read_dir(from)?.collect::<io::Result<Vec<_>>>()?;
    entries.sort_by_key(std::fs::DirEntry::file_name);
    for entry in entries {
        let (from, to) = (entry.path(), to.join(entry.file_name()));
        unless_missing(match from.is_dir() {
            true => copy_over(&from, &to),
            false => std::fs::copy(&from, &to).map(drop),
        })?;
    }
    Ok(())
}

/// Leaves only those files in `data` that [`copy_over`] would overwrite.
fn remove_all_that_is_not_in(copy: &Path, data: &Path) -> io::Result<()> {
    if !(copy.is_dir() && data.is_dir()) {
        let is_overwritten = copy.is_file() && data.is_file();
        return if is_overwritten { Ok(()) } else { remove(data) };
    }
    for entry in std::fs::read_dir(data)? {
        let name = entry?.file_name();
        remove_all_that_is_not_in(&copy.join(&name), &data.join(&name))?;
    }
    Ok(())
}

/// After an import, `member` is a file.
fn remove(path: &Path) -> io::Result<()> {
    unless_missing(match path.is_dir() {
        true => std::fs::remove_dir_all(path),
        false => std::fs::remove_file(path),
    })
}

fn unless_missing(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        other => other,
    }
}
