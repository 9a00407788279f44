//! Reads the resource usage of processes and properties of the machine from `/proc`.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};

/// Returns the CPU time (user and system) that these processes have used so far.
pub fn cpu_time(ids: &[u32]) -> Result<Duration> {
    let mut ticks = 0;
    for id in ids {
        ticks += process_ticks(&read(&format!("/proc/{id}/stat"))?)
            .with_context(|| format!("/proc/{id}/stat has an unexpected format"))?;
    }
    let per_second = rustix::param::clock_ticks_per_second();
    Ok(Duration::from_micros(ticks * 1_000_000 / per_second))
}

/// Returns the total resident memory of these processes, in bytes.
pub fn resident_bytes(ids: &[u32]) -> Result<u64> {
    let mut kib = 0;
    for id in ids {
        kib += resident_kib(&read(&format!("/proc/{id}/status"))?)
            .with_context(|| format!("/proc/{id}/status has no VmRSS"))?;
    }
    Ok(kib * 1024)
}

/// Returns the name of the processor and the number of cores.
pub fn processor() -> Result<(String, usize)> {
    let text = read("/proc/cpuinfo")?;
    let cores = text
        .lines()
        .filter(|line| line.starts_with("processor"))
        .count();
    Ok((processor_name(&text), cores))
}

/// A virtual machine may report one name for all generations, so the name includes their numbers.
fn processor_name(cpuinfo: &str) -> String {
    let field = |wanted: &str| {
        let mut fields = cpuinfo.lines().filter_map(|line| line.split_once(':'));
        fields.find_map(|(name, value)| (name.trim() == wanted).then(|| value.trim()))
    };
    let name = field("model name").unwrap_or("unknown");
    match field("cpu family").zip(field("model")) {
        Some((family, model)) => format!("{name} family {family} model {model}"),
        None => name.to_owned(),
    }
}

/// Returns the machine's memory in bytes.
pub fn memory_bytes() -> Result<u64> {
    let text = read("/proc/meminfo")?;
    let kib = kib_of(&text, "MemTotal:").context("/proc/meminfo has no MemTotal")?;
    Ok(kib * 1024)
}

/// Returns the type of the file system that contains the directory, and its device.
pub fn file_system(directory: &Path) -> Result<(String, String)> {
    let directory = directory
        .canonicalize()
        .with_context(|| format!("cannot find {}", directory.display()))?;
    find_mount(&read("/proc/self/mounts")?, &directory)
        .with_context(|| format!("no mount point contains {}", directory.display()))
}

fn read(path: &str) -> Result<String> {
    std::fs::read_to_string(path).with_context(|| format!("cannot read {path}"))
}

/// Returns utime + stime, which are fields 14 and 15. The process name in field 2 may contain
/// blanks and parentheses.
fn process_ticks(stat: &str) -> Option<u64> {
    let (_, behind_name) = stat.rsplit_once(')')?;
    let mut fields = behind_name.split_whitespace().skip(11);
    let user: u64 = fields.next()?.parse().ok()?;
    let system: u64 = fields.next()?.parse().ok()?;
    Some(user + system)
}

fn resident_kib(status: &str) -> Option<u64> {
    kib_of(status, "VmRSS:")
}

fn kib_of(text: &str, name: &str) -> Option<u64> {
    let rest = text.lines().find_map(|line| line.strip_prefix(name))?;
    rest.split_whitespace().next()?.parse().ok()
}

/// Returns type and device of the deepest mount that contains the directory. If several mounts
/// share a mount point, the last one is visible.
fn find_mount(mounts: &str, directory: &Path) -> Option<(String, String)> {
    let held = mounts.lines().filter_map(|line| {
        let mut fields = line.split_whitespace();
        let device = fields.next()?;
        let mount_point = Path::new(fields.next()?);
        let kind = fields.next()?;
        directory
            .starts_with(mount_point)
            .then(|| (mount_point.components().count(), kind, device))
    });
    held.max_by_key(|(depth, _, _)| *depth)
        .map(|(_, kind, device)| (kind.to_owned(), device.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_time_is_read_behind_a_name_with_parentheses() {
        let stat = "42 (a (b) c) S 1 42 42 0 -1 4194560 11 22 33 44 150 50 7 8 20 0 9 0 100";
        assert_eq!(process_ticks(stat), Some(200));
        assert_eq!(process_ticks("42 (cut"), None);
        assert_eq!(process_ticks("42 (cut) S 1 2"), None);
    }

    #[test]
    fn resident_memory_is_read_from_status() {
        let status = "Name:\tx\nVmHWM:\t  999 kB\nVmRSS:\t   4242 kB\nThreads:\t3\n";
        assert_eq!(resident_kib(status), Some(4242));
        assert_eq!(resident_kib("Name:\tx\n"), None);
    }

    #[test]
    fn generations_of_a_processor_have_different_names() {
        let cpuinfo = "processor\t: 0\ncpu family\t: 23\nmodel\t\t: 1\nmodel name\t: AMD EPYC\n";
        assert_eq!(processor_name(cpuinfo), "AMD EPYC family 23 model 1");
        assert_eq!(processor_name("model name\t: ARMv7\n"), "ARMv7");
    }

    #[test]
    fn the_deepest_mount_holds_a_directory() {
        let mounts = "/dev/a / ext4 rw 0 0\ntmpfs /tmp tmpfs rw 0 0\n/dev/b /tmp/disk xfs rw 0 0\n";
        let found = |path: &str| find_mount(mounts, Path::new(path)).unwrap().0;
        assert_eq!(found("/home/x"), "ext4");
        assert_eq!(found("/tmp/x"), "tmpfs");
        assert_eq!(found("/tmp/disk/x"), "xfs");
        assert_eq!(found("/tmporary"), "ext4");
    }

    #[test]
    fn this_process_has_used_memory() {
        assert!(resident_bytes(&[std::process::id()]).unwrap() > 0);
        assert!(cpu_time(&[std::process::id()]).is_ok());
    }
}
