//! Child processes that are killed when their parent ends.

use std::fs::{File, OpenOptions};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};

/// A process that hasn't exited this long after SIGTERM is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
/// Interval between the checks whether a stopping process has exited.
const STOP_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How long a process gets to obey SIGSTOP. A thread that waits for a frozen disk never does.
const FREEZE_TIMEOUT: Duration = Duration::from_secs(2);

/// Call this after SIGSTOP. On a busy machine, threads of the process go on for a while, and may answer a request.
pub fn wait_until_frozen(child: &Child) {
    let (pid, began) = (Pid::from_child(child), Instant::now());
    let changes = WaitIdOptions::STOPPED | WaitIdOptions::EXITED;
    let options = changes | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    while matches!(waitid(WaitId::Pid(pid), options), Ok(None)) && began.elapsed() < FREEZE_TIMEOUT
    {
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// A running process whose output goes to a log file. Dropping it kills the process.
pub struct Process {
    name: String,
    child: Child,
    log: PathBuf,
}

impl Process {
    /// Starts a program and appends its output to `log`.
    pub fn start(name: &str, program: &Command, log: &Path) -> Result<Self> {
        let output: File = OpenOptions::new()
            .create(true)
            .append(true)
            .open(log)
            .with_context(|| format!("cannot open {}", log.display()))?;
        // `setpriv` sets the parent-death signal and then replaces itself with the program. So the
        // kernel kills the program even if its parent ends without running destructors.
        let mut command = Command::new("setpriv");
        command
            .args(["--pdeathsig", "KILL", "--"])
            .arg(program.get_program())
            .args(program.get_args());
        for (key, value) in program.get_envs() {
            match value {
                Some(value) => command.env(key, value),
                None => command.env_remove(key),
            };
        }
        if let Some(directory) = program.get_current_dir() {
            command.current_dir(directory);
        }
        let child = command
            .stdin(Stdio::null())
            .stdout(output.try_clone()?)
            .stderr(output)
            .spawn()
            .with_context(|| format!("cannot start {name} with setpriv"))?;
        Ok(Self {
            name: name.to_owned(),
            child,
            log: log.to_owned(),
        })
    }

    /// The process ID.
    #[must_use]
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Resets the kernel's record of the process's peak memory to the present memory.
    pub fn reset_peak_memory(&self) -> Result<()> {
        std::fs::write(format!("/proc/{}/clear_refs", self.id()), "5")
            .with_context(|| format!("cannot reset the peak memory of {}", self.name))
    }

    /// Returns the peak of the process's resident memory since the last reset, in MiB.
    pub fn peak_memory_mib(&self) -> Result<u64> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.id()))?;
        let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
        let kib = peak.and_then(|peak| peak.split_whitespace().next());
        let kib: u64 = kib
            .with_context(|| format!("the status of {} contains no VmHWM", self.name))?
            .parse()?;
        Ok(kib >> 10)
    }

    /// Sends a signal, unless the process has exited.
    pub fn signal(&mut self, signal: Signal) -> Result<()> {
        if self.exit_status()?.is_none() {
            kill_process(Pid::from_child(&self.child), signal)
                .with_context(|| format!("cannot send a signal to {}", self.name))?;
            if signal == Signal::STOP {
                wait_until_frozen(&self.child);
            }
        }
        Ok(())
    }

    /// Sends SIGKILL and waits until the process has exited.
    pub fn kill(&mut self) -> Result<()> {
        if self.exit_status()?.is_none() {
            self.child
                .kill()
                .with_context(|| format!("cannot kill {}", self.name))?;
            self.child.wait()?;
        }
        Ok(())
    }

    /// Sends SIGTERM and waits until the process has exited. Kills it after 30 s.
    pub async fn stop(mut self) -> Result<()> {
        self.signal(Signal::TERM)?;
        let asked = Instant::now();
        while self.exit_status()?.is_none() && asked.elapsed() < STOP_TIMEOUT {
            tokio::time::sleep(STOP_POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Returns the exit status, or `None` while the process runs.
    pub fn exit_status(&mut self) -> Result<Option<ExitStatus>> {
        Ok(self.child.try_wait()?)
    }

    /// Waits until the process exits by itself.
    pub async fn ended(&mut self, limit: Duration) -> Result<ExitStatus> {
        let name = self.name.clone();
        let (status, _) = crate::wait::until(&format!("{name} exits"), limit, async || match self
            .exit_status()?
        {
            Some(status) => Ok(status),
            None => bail!("{name} is still running"),
        })
        .await
        .with_context(|| format!("its log:\n{}", tail(&self.log, 20)))?;
        Ok(status)
    }

    /// Returns the last lines of the log.
    #[must_use]
    pub fn last_log_lines(&self) -> String {
        tail(&self.log, 20)
    }

    /// Returns the whole log, including earlier processes with the same log file.
    #[must_use]
    pub fn output(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap_or_default()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Err(error) = self.kill() {
            eprintln!(
                "cannot kill {} (process {}): {error:#}",
                self.name,
                self.id()
            );
        }
        if std::thread::panicking() {
            eprintln!(
                "--- end of the log of {}:\n{}",
                self.name,
                tail(&self.log, 25)
            );
        }
    }
}

/// Returns the last lines of a file.
#[must_use]
pub fn tail(path: &Path, lines: usize) -> String {
    let text = std::fs::read(path).unwrap_or_default();
    let text = String::from_utf8_lossy(&text);
    let all: Vec<&str> = text.lines().collect();
    all[all.len().saturating_sub(lines)..].join("\n")
}

/// Runs a program until it exits and returns its standard output. If it fails, the error contains
/// its output and standard error.
pub async fn run(command: &mut tokio::process::Command) -> Result<String> {
    let output = command.kill_on_drop(true).output().await.with_context(|| {
        format!(
            "cannot run {}",
            command.as_std().get_program().to_string_lossy()
        )
    })?;
    if !output.status.success() {
        let shown = command.as_std();
        let arguments: Vec<_> = shown.get_args().map(|a| a.to_string_lossy()).collect();
        bail!(
            "{} {}: {}: {}{}",
            Path::new(shown.get_program())
                .file_name()
                .unwrap_or_default()
                .to_string_lossy(),
            arguments.join(" "),
            output.status,
            String::from_utf8_lossy(&output.stderr).trim(),
            String::from_utf8_lossy(&output.stdout).trim(),
        );
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
