//! Samples what the members use, also across their restarts.

use std::collections::HashMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use raftery_rig::procfs;
use raftery_rig::proxy::NodeAddress;
use tokio::process::Command;

use super::result::Usage;
use crate::cluster::Cluster;

/// Files and sockets take longer to read than CPU time and memory.
const SLOW_SAMPLE_INTERVAL: Duration = Duration::from_secs(5);

pub(super) struct Sampler {
    members: Vec<MemberUsage>,
    generator: CpuCounter,
    generator_id: u32,
    memory_bytes: u64,
    /// The bytes that each socket had sent at the last sample. It is `None` without `ss`.
    sockets: Option<HashMap<String, u64>>,
    began: Instant,
    slow_sample_at: Instant,
}

struct MemberUsage {
    address: Arc<NodeAddress>,
    directory: PathBuf,
    cpu: CpuCounter,
    memory_bytes: u64,
    disk_bytes: u64,
    sent_bytes: u64,
}

impl Sampler {
    pub(super) async fn start(cluster: &mut Cluster, generator_id: u32) -> Self {
        let sockets = read_sockets().await;
        let members = cluster.members().iter().map(|member| MemberUsage {
            cpu: CpuCounter::start(member.node_address().process_id()),
            address: member.node_address(),
            directory: member.data.clone(),
            memory_bytes: 0,
            disk_bytes: 0,
            sent_bytes: 0,
        });
        Self {
            members: members.collect(),
            generator: CpuCounter::start(generator_id),
            generator_id,
            memory_bytes: 0,
            sockets: sockets
                .map(|all| all.into_iter().map(|it| (it.name, it.sent_bytes)).collect()),
            began: Instant::now(),
            slow_sample_at: Instant::now(),
        }
    }

    pub(super) async fn sample(&mut self) {
        self.generator.sample(self.generator_id);
        let mut sum = 0;
        for member in &mut self.members {
            let id = member.address.process_id();
            member.cpu.sample(id);
            let bytes = procfs::resident_bytes(&[id]).unwrap_or(0);
            member.memory_bytes = member.memory_bytes.max(bytes);
            sum += bytes;
        }
        self.memory_bytes = self.memory_bytes.max(sum);
        if self.slow_sample_at.elapsed() >= SLOW_SAMPLE_INTERVAL {
            self.sample_files_and_sockets().await;
        }
    }

    async fn sample_files_and_sockets(&mut self) {
        self.slow_sample_at = Instant::now();
        let sockets = read_sockets().await.unwrap_or_default();
        for member in &mut self.members {
            member.disk_bytes = member.disk_bytes.max(allocated_bytes(&member.directory));
            let Some(known) = &mut self.sockets else {
                continue;
            };
            let id = member.address.process_id();
            for socket in sockets.iter().filter(|it| it.process_id == id) {
                let before = known.insert(socket.name.clone(), socket.sent_bytes);
                member.sent_bytes += socket.sent_bytes.saturating_sub(before.unwrap_or(0));
            }
        }
    }

    /// Returns the CPU time of all members and that of the generator, until the last sample.
    pub(super) fn cpu_times(&self) -> [Duration; 2] {
        [
            self.members.iter().map(|it| it.cpu.used).sum(),
            self.generator.used,
        ]
    }

    pub(super) async fn finish(mut self) -> Usage {
        let seconds = self.began.elapsed().as_secs_f64();
        self.sample().await;
        self.sample_files_and_sockets().await;
        let most =
            |figure: fn(&MemberUsage) -> f64| self.members.iter().map(figure).fold(0.0, f64::max);
        let [cores, generator_cores] = self.cpu_times().map(|it| it.as_secs_f64() / seconds);
        Usage {
            cores,
            member_cores: most(|it| it.cpu.used.as_secs_f64()) / seconds,
            memory_bytes: self.memory_bytes as f64,
            member_memory_bytes: most(|it| it.memory_bytes as f64),
            member_disk_bytes: most(|it| it.disk_bytes as f64),
            member_sent_bytes_per_second: (self.sockets.is_some())
                .then(|| most(|it| it.sent_bytes as f64) / seconds),
            generator_cores,
        }
    }
}

/// The CPU time of a process and its successors. What a process uses after its last sample is lost.
struct CpuCounter {
    last: (u32, Duration),
    used: Duration,
}

impl CpuCounter {
    fn start(id: u32) -> Self {
        Self {
            last: (id, procfs::cpu_time(&[id]).unwrap_or_default()),
            used: Duration::ZERO,
        }
    }

    fn sample(&mut self, id: u32) {
        if let Ok(total) = procfs::cpu_time(&[id]) {
            let before = if id == self.last.0 {
                self.last.1
            } else {
                Duration::ZERO
            };
            self.used += total.saturating_sub(before);
            self.last = (id, total);
        }
    }
}

/// A file that is deleted meanwhile counts as empty.
fn allocated_bytes(path: &Path) -> u64 {
    match path.read_dir() {
        Ok(entries) => entries
            .flatten()
            .map(|it| allocated_bytes(&it.path()))
            .sum(),
        Err(_) => path.metadata().map_or(0, |it| it.blocks() * 512),
    }
}

#[derive(PartialEq, Debug)]
struct Socket {
    name: String,
    process_id: u32,
    sent_bytes: u64,
}

async fn read_sockets() -> Option<Vec<Socket>> {
    let arguments = ["--tcp", "--info", "--numeric", "--processes", "--oneline"];
    let output = Command::new("ss").args(arguments).output().await.ok()?;
    let text = String::from_utf8_lossy(&output.stdout);
    (output.status.success()).then(|| text.lines().filter_map(parse_socket).collect())
}

fn parse_socket(line: &str) -> Option<Socket> {
    let number = |name: &str| {
        line.split_once(name)?
            .1
            .split([',', ' '])
            .next()?
            .parse::<u64>()
            .ok()
    };
    Some(Socket {
        name: line.split_whitespace().skip(3).take(2).collect(),
        process_id: number("pid=")?.try_into().ok()?,
        sent_bytes: number("bytes_sent:")?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_socket_has_its_process_and_its_sent_bytes() {
        let line = r#"ESTAB 0 0 127.0.0.1:1 127.0.0.1:2 users:(("etcd",pid=7,fd=9)) cubic bytes_sent:42 bytes_acked:43"#;
        let socket = parse_socket(line).unwrap();
        assert_eq!((socket.process_id, socket.sent_bytes), (7, 42));
        assert_eq!(parse_socket("State Recv-Q Send-Q Local Peer"), None);
    }
}
