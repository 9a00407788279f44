//! The physical limits: the system calls of a replicated request, and a sequential write.

use std::fs::File;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use rustix::fs::{Advice, fadvise};
use rustix::thread::{CpuSet, sched_setaffinity};
use rustix::time::{ClockId, clock_gettime};

const PAGE_BYTES: usize = 4096;
const LOG_BYTES: usize = 4 << 20;
const CHUNK_BYTES: u64 = 8 << 20;
/// The size of a message without a value.
pub(super) const SMALL_BYTES: usize = 32;

/// A request with the size of its value.
#[derive(Clone, Copy)]
pub(super) enum Request {
    /// All members sync it.
    Write(usize),
    /// One follower confirms the leader.
    Read(usize),
}

/// Three threads with blocking sockets stand for the members. They know the order of the requests, and parse nothing.
pub(super) struct BareCluster<'a> {
    pub(super) directory: &'a Path,
    pub(super) cores: CpuSet,
    /// The client repeats this request, one at a time.
    pub(super) request: Request,
    pub(super) count: u32,
    pub(super) interval: Duration,
    pub(super) round_trip: Duration,
}

/// The members' cost of one request, and its latency.
pub(super) struct Cost {
    pub(super) cpu_us: f64,
    pub(super) switches: f64,
    pub(super) p50_us: f64,
    pub(super) p99_us: f64,
}

impl BareCluster<'_> {
    pub(super) fn run(&self) -> Result<Cost> {
        let ((client, front), (to_first, first), (to_second, second)) =
            (connect()?, connect()?, connect()?);
        let [own, first_log, second_log] = [self.log()?, self.log()?, self.log()?];
        // Each thread owns its sockets, so that its failure ends the others.
        thread::scope(|scope| {
            let members = [
                scope.spawn(|| self.metered(|| self.lead(front, [to_first, to_second], own))),
                scope.spawn(|| self.metered(|| self.follow(first, first_log, true))),
                scope.spawn(|| self.metered(|| self.follow(second, second_log, false))),
            ];
            let (latencies, mut cpu_us, mut switches) = (self.send(client), 0.0, 0.0);
            for member in members {
                let used = member.join().map_err(|_| anyhow!("a thread panicked"))??;
                cpu_us += used.0 / f64::from(self.count);
                switches += used.1 / f64::from(self.count);
            }
            let mut latencies = latencies?;
            latencies.sort();
            let [p50_us, p99_us] = [50, 99].map(|percent| {
                latencies[(latencies.len() * percent).div_ceil(100) - 1].as_secs_f64() * 1e6
            });
            Ok(Cost {
                cpu_us,
                switches,
                p50_us,
                p99_us,
            })
        })
    }

    fn requests(&self) -> impl Iterator<Item = Request> {
        std::iter::repeat_n(self.request, self.count as usize)
    }

    fn send(&self, mut leader: TcpStream) -> Result<Vec<Duration>> {
        let (mut due, mut buffer, mut latencies) = (Instant::now(), buffer(), Vec::new());
        for request in self.requests() {
            due += self.interval;
            thread::sleep(due.saturating_duration_since(Instant::now()));
            let (sent, received) = match request {
                Request::Write(bytes) => (bytes, SMALL_BYTES),
                Request::Read(bytes) => (SMALL_BYTES, bytes),
            };
            let began = Instant::now();
            leader.write_all(&buffer[..sent])?;
            leader.read_exact(&mut buffer[..received])?;
            latencies.push(began.elapsed());
        }
        Ok(latencies)
    }

    fn lead(
        &self,
        mut client: TcpStream,
        [mut first, mut second]: [TcpStream; 2],
        mut log: Log,
    ) -> Result<()> {
        let (mut buffer, mut small) = (buffer(), [0; SMALL_BYTES]);
        for request in self.requests() {
            match request {
                Request::Write(bytes) => {
                    let value = &mut buffer[..bytes];
                    client.read_exact(value)?;
                    first.write_all(value)?;
                    second.write_all(value)?;
                    log.append(value)?;
                    first.read_exact(&mut small)?;
                    client.write_all(&small)?;
                    second.read_exact(&mut small)?;
                }
                Request::Read(bytes) => {
                    client.read_exact(&mut small)?;
                    first.write_all(&small)?;
                    first.read_exact(&mut small)?;
                    client.write_all(&buffer[..bytes])?;
                }
            }
        }
        Ok(())
    }

    fn follow(&self, mut leader: TcpStream, mut log: Log, confirms_reads: bool) -> Result<()> {
        let mut buffer = buffer();
        for request in self.requests() {
            match request {
                Request::Write(bytes) => {
                    leader.read_exact(&mut buffer[..bytes])?;
                    log.append(&buffer[..bytes])?;
                }
                Request::Read(_) if confirms_reads => {
                    leader.read_exact(&mut buffer[..SMALL_BYTES])?;
                }
                Request::Read(_) => continue,
            }
            thread::sleep(self.round_trip);
            leader.write_all(&buffer[..SMALL_BYTES])?;
        }
        Ok(())
    }

    /// Returns the CPU time in microseconds and the context switches of `work`.
    fn metered(&self, work: impl FnOnce() -> Result<()>) -> Result<(f64, f64)> {
        sched_setaffinity(None, &self.cores)?;
        let before = thread_usage()?;
        work()?;
        let after = thread_usage()?;
        Ok((after.0 - before.0, after.1 - before.1))
    }

    fn log(&self) -> Result<Log> {
        let mut file = tempfile::tempfile_in(self.directory)?;
        // Larger writes would create large folios, which make each later sync more expensive.
        for _ in 0..LOG_BYTES / PAGE_BYTES {
            file.write_all(&[0; PAGE_BYTES])?;
        }
        file.sync_all()?;
        Ok(Log { file, offset: 0 })
    }
}

/// A file that was written in advance, so that a sync changes no metadata.
struct Log {
    file: File,
    offset: usize,
}

impl Log {
    fn append(&mut self, value: &[u8]) -> Result<()> {
        if self.offset + value.len() > LOG_BYTES {
            self.offset = 0;
        }
        self.file.write_all_at(value, self.offset as u64)?;
        self.offset += value.len();
        Ok(self.file.sync_data()?)
    }
}

fn buffer() -> Vec<u8> {
    vec![0x5a; 64 << 10]
}

fn connect() -> Result<(TcpStream, TcpStream)> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let near = TcpStream::connect(listener.local_addr()?)?;
    let (far, _) = listener.accept()?;
    near.set_nodelay(true)?;
    far.set_nodelay(true)?;
    Ok((near, far))
}

fn thread_usage() -> Result<(f64, f64)> {
    let status = std::fs::read_to_string("/proc/thread-self/status")?;
    let counts = status
        .lines()
        .filter_map(|line| line.split_once("ctxt_switches:"));
    let switches = counts.filter_map(|(_, count)| count.trim().parse::<f64>().ok());
    let cpu = Duration::try_from(clock_gettime(ClockId::ThreadCPUTime))?;
    Ok((cpu.as_secs_f64() * 1e6, switches.sum()))
}

/// Returns the seconds that it takes to write and sync `files` files of `bytes` each, all at once.
pub(super) async fn write_sequentially(directory: &Path, files: usize, bytes: u64) -> Result<f64> {
    let mut chunk = vec![0; CHUNK_BYTES as usize];
    fastrand::Rng::new().fill(&mut chunk);
    let (chunk, began) = (Arc::new(chunk), Instant::now());
    let write = async |_| {
        let mut file = tempfile::tempfile_in(directory)?;
        for offset in (0..bytes).step_by(chunk.len()) {
            let (chunk, length) = (Arc::clone(&chunk), CHUNK_BYTES.min(bytes - offset));
            let step = move || {
                file.write_all(&chunk[..length as usize])?;
                // This starts the writeback, so that the disk works during the next copy.
                fadvise(&file, 0, None, Advice::DontNeed)?;
                if offset + length == bytes {
                    file.sync_all()?;
                }
                anyhow::Ok(file)
            };
            file = tokio::task::spawn_blocking(step).await??;
        }
        anyhow::Ok(file)
    };
    let written = futures::future::try_join_all((0..files).map(write)).await;
    let _files = written.with_context(|| format!("cannot write to {}", directory.display()))?;
    Ok(began.elapsed().as_secs_f64())
}
