//! Members on nearly full volumes are killed and replaced while clients overwrite, delete and
//! compact keys.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use etcd_client::{DeleteOptions, Error};
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::churn::{Churn, ChurnOptions};
use raftery_e2e::environment::{file_system, is_soak};
use raftery_e2e::etcd::unpackable;
use raftery_e2e::etcd::{self, Etcdctl};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::report::Progress;
use raftery_e2e::volume::Volume;
use raftery_e2e::wait;

use crate::membership::setting;

const MEMBERS: usize = 3;
const TIMEOUT: Duration = Duration::from_secs(60);
const NO_SPACE: &str = "etcdserver: mvcc: database space exceeded";
/// Number of transactions that must be acknowledged after each fault.
const WRITES_MIN: usize = 50;
/// Prefix of keys that are deleted to free space when the disks are full.
const SPARE: &str = "spare/";
const SPARE_VALUE_BYTES: usize = 64 << 10;

/// Sizes and durations of a run.
struct Scale {
    volume_bytes: u64,
    segment_bytes: u64,
    /// Share of a volume that is free while no fault is injected, in percent.
    free_percent: u64,
    /// Total size of the values under [`SPARE`].
    spare_bytes: usize,
    churn: ChurnOptions,
    /// Minimum duration of the run. Every fault is injected at least once.
    duration: Duration,
    /// Pause between two faults.
    pause_between_faults: Duration,
}

const SHORT: Scale = Scale {
    volume_bytes: 200 << 20,
    segment_bytes: 4 << 20,
    free_percent: 10,
    spare_bytes: 16 << 20,
    churn: ChurnOptions {
        keys: 8_000,
        pause: Duration::from_millis(10),
        compact_interval: Duration::from_secs(3),
    },
    duration: Duration::ZERO,
    pause_between_faults: Duration::from_secs(2),
};

const LONG: Scale = Scale {
    volume_bytes: 2 << 30,
    segment_bytes: 64 << 20,
    free_percent: 10,
    spare_bytes: 200 << 20,
    churn: ChurnOptions {
        keys: 100_000,
        pause: Duration::from_millis(2),
        compact_interval: Duration::from_secs(30),
    },
    duration: Duration::from_mins(15),
    pause_between_faults: Duration::from_secs(60),
};

#[derive(Clone, Copy, Debug)]
enum Fault {
    /// Each member in turn is killed and restarted.
    Kill,
    /// All disks are filled. Writes must be refused, and deletes and compactions must free space.
    AllFull,
    /// A member is removed, its data is deleted, and a new member joins on the same volume.
    Replace,
    /// One disk is filled, and its member is killed and restarted.
    KillFull,
    /// All members are killed at once.
    KillAll,
}

const FAULTS: [Fault; 5] = [
    Fault::Kill,
    Fault::AllFull,
    Fault::Replace,
    Fault::KillFull,
    Fault::KillAll,
];

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_lost_on_full_disks_while_members_are_killed_and_replaced() -> Outcome {
    let scale = if is_soak() { LONG } else { SHORT };
    let mut soak = Soak::start(scale).await?;
    let began = Instant::now();
    for (round, fault) in (0..).zip(FAULTS.iter().cycle()) {
        if round >= FAULTS.len() && began.elapsed() > soak.scale.duration {
            break;
        }
        soak.progress.print(format!("{fault:?}"));
        soak.inject(*fault, round)
            .await
            .context(format!("{fault:?}"))?;
        soak.check().await.context(format!("after {fault:?}"))?;
        tokio::time::sleep(soak.scale.pause_between_faults).await;
    }
    Ok(())
}

struct Soak {
    scale: Scale,
    progress: Progress,
    churn: Churn,
    cluster: Cluster,
    volumes: Vec<Volume>,
}

impl Soak {
    async fn start(scale: Scale) -> Result<Self> {
        let mut cluster = Cluster::new(MEMBERS)?;
        let mut volumes = Vec::new();
        let directory = cluster.directory().to_owned();
        for node in &mut cluster.nodes {
            let volume =
                Volume::mount_as(file_system()?, &directory, &node.name, scale.volume_bytes)?;
            place_on_volume(node, &volume, &scale);
            volumes.push(volume);
        }
        cluster.start().await?;
        let churn = Churn::start(cluster.client_urls(), scale.churn);
        let mut soak = Self {
            progress: Progress::default(),
            churn,
            cluster,
            volumes,
            scale,
        };
        soak.fill_spare().await?;
        soak.check().await?;
        Ok(soak)
    }

    fn leave_some_free(&self) -> Result<()> {
        let free = self.scale.volume_bytes / 100 * self.scale.free_percent;
        self.volumes
            .iter()
            .try_for_each(|volume| volume.leave_free(free))
    }

    /// Frees space, writes the spare keys, and occupies the space again.
    async fn fill_spare(&self) -> Result<()> {
        for volume in &self.volumes {
            volume.leave_free(self.scale.volume_bytes)?;
        }
        let value = unpackable(SPARE_VALUE_BYTES);
        let endpoints = self.cluster.client_urls();
        for number in 0..self.scale.spare_bytes / SPARE_VALUE_BYTES {
            let key = format!("{SPARE}{number}");
            // Members notice the free space only after some seconds.
            wait::until("a spare key is written", TIMEOUT, async || {
                let mut client = etcd::client(&endpoints).await?;
                Ok(client.put(key.as_str(), value.as_str(), None).await?)
            })
            .await?;
        }
        self.churn.wait_for_writes(WRITES_MIN, TIMEOUT).await?;
        tokio::time::sleep(2 * self.scale.churn.compact_interval).await;
        self.leave_some_free()
    }

    async fn inject(&mut self, fault: Fault, round: usize) -> Result<()> {
        let index = round % MEMBERS;
        match fault {
            Fault::Kill => {
                for index in 0..MEMBERS {
                    self.restart(&[index]).await?;
                    self.cluster.wait_until_caught_up(TIMEOUT).await?;
                }
            }
            Fault::KillAll => self.restart(&[0, 1, 2]).await?,
            Fault::AllFull => self.fill_all().await?,
            Fault::KillFull => {
                self.volumes[index].leave_free(0)?;
                tokio::time::sleep(self.scale.pause_between_faults).await;
                self.restart(&[index]).await?;
                self.churn.wait_for_writes(WRITES_MIN, TIMEOUT).await?;
                self.leave_some_free()?;
            }
            Fault::Replace => self.replace(index, round).await?,
        }
        Ok(())
    }

    async fn restart(&mut self, indices: &[usize]) -> Result<()> {
        for index in indices {
            self.cluster.nodes[*index].kill()?;
        }
        for index in indices {
            self.cluster.nodes[*index].start()?;
        }
        Ok(())
    }

    /// Fills all volumes until writes are refused. Then deletes and a compaction must free enough
    /// space for writes, although the volumes stay full otherwise.
    async fn fill_all(&mut self) -> Result<()> {
        for volume in &self.volumes {
            volume.leave_free(0)?;
        }
        let endpoints = self.cluster.client_urls();
        let refused = async || {
            let mut client = etcd::client(&endpoints).await?;
            match client
                .put("refused?", unpackable(SPARE_VALUE_BYTES), None)
                .await
            {
                Ok(_) => bail!("a put was accepted"),
                Err(Error::GRpcStatus(status)) => ensure!(status.message() == NO_SPACE, "{status}"),
                Err(error) => bail!("the put failed without an answer: {error}"),
            }
            Ok(())
        };
        wait::until("puts are refused", TIMEOUT, refused).await?;
        self.check_processes()?;
        self.progress.print("puts are refused");

        let deleted = async || {
            let mut client = etcd::client(&endpoints).await?;
            let prefix = DeleteOptions::new().with_prefix();
            Ok(client.delete(SPARE, Some(prefix)).await?.deleted())
        };
        wait::until("a delete is accepted", TIMEOUT, deleted).await?;
        let compacted = self.churn.compacted();
        let compacts = async || {
            ensure!(
                self.churn.compacted() > compacted + 1,
                "too few compactions so far"
            );
            Ok(())
        };
        let timeout = 2 * self.scale.churn.compact_interval + TIMEOUT;
        wait::until("compactions are accepted", timeout, compacts).await?;
        self.churn
            .wait_for_writes(WRITES_MIN, TIMEOUT)
            .await
            .context("writes are still refused after deletes and compactions")?;
        self.progress.print("deletes and compactions freed space");
        self.fill_spare().await
    }

    async fn replace(&mut self, index: usize, round: usize) -> Result<()> {
        let old = &mut self.cluster.nodes[index];
        let id = format!("{:x}", old.admin()?.status().await?.member_id);
        let endpoints = self.cluster.client_urls();
        let others = endpoints
            .iter()
            .enumerate()
            .filter(|(other, _)| *other != index);
        let others: Vec<&String> = others.map(|(_, url)| url).collect();
        let etcdctl = Etcdctl::new(&others);
        wait::until("the member is removed", TIMEOUT, async || {
            etcdctl.run(&["member", "remove", &id]).await
        })
        .await?;
        let old = &mut self.cluster.nodes[index];
        old.process()?.ended(TIMEOUT).await?;
        std::fs::remove_dir_all(&old.data)?;

        let mut new = Node::new(self.cluster.directory(), &format!("r{round}"));
        place_on_volume(&mut new, &self.volumes[index], &self.scale);
        let peer_urls = format!("--peer-urls={}", new.peer_url());
        let added = wait::until("a member is added", TIMEOUT, async || {
            etcdctl.run(&["member", "add", &new.name, &peer_urls]).await
        });
        let (added, _) = added.await?;
        new.set("initial-cluster", &setting(&added, "ETCD_INITIAL_CLUSTER")?);
        new.set("initial-cluster-state", "existing");
        new.set("initial-cluster-token", "e2e");
        new.start()?;
        self.cluster.nodes[index] = new;
        let cluster = &self.cluster;
        wait::until("the new member votes", TIMEOUT, async || {
            let (_, leader) = cluster.leader(TIMEOUT).await?;
            let voters = leader.members.iter().filter(|member| !member.is_learner);
            ensure!(voters.count() == MEMBERS, "{:?}", leader.members);
            Ok(())
        })
        .await?;
        self.churn.set_endpoints(self.cluster.client_urls());
        Ok(())
    }

    fn check_processes(&mut self) -> Result<()> {
        for node in &mut self.cluster.nodes {
            if let Some(status) = node.process()?.exit_status()? {
                let log = node.process()?.last_log_lines();
                bail!(
                    "node {} exited with {status}; end of its log:\n{log}",
                    node.name
                );
            }
        }
        Ok(())
    }

    /// Checks that writes continue, all members run and have the same data, and no acknowledged
    /// write is lost.
    async fn check(&mut self) -> Result<()> {
        let resumed = self.churn.wait_for_writes(WRITES_MIN, TIMEOUT).await;
        self.check_processes()?;
        let resumed = resumed?;
        self.cluster.wait_until_caught_up(TIMEOUT).await?;
        let endpoints = self.cluster.client_urls();
        let hash = self.churn.compare_hashes(&endpoints).await?;
        let keys = self.churn.check(&endpoints).await?;
        self.check_processes()?;
        let free = self
            .volumes
            .iter()
            .map(|volume| Ok(volume.free_bytes()? >> 20));
        let free: Vec<u64> = free.collect::<Result<_>>()?;
        self.progress.print(format!(
            "writes resumed after {:.1} s; {} transactions and {} compactions so far, {keys} keys, hash \
             {hash:08x}, {free:?} MiB free; {}",
            resumed.as_secs_f64(),
            self.churn.acknowledged(),
            self.churn.compacted(),
            self.churn.failures(),
        ));
        Ok(())
    }
}

fn place_on_volume(node: &mut Node, volume: &Volume, scale: &Scale) {
    node.set_data_parent(volume.directory());
    node.set("segment-bytes", &scale.segment_bytes.to_string());
}
