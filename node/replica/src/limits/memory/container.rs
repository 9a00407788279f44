//! Finds the memory limit and the statistics of this process's control group, in cgroup v1 and v2.

use std::path::{Path, PathBuf};

/// cgroup v1 shows "no limit" as a number near 2^63.
const UNLIMITED_BYTES_MIN: u64 = 1 << 60;
/// The lines of `memory.stat` with memory of the kernel that it cannot reclaim. The page cache is not among them.
const KERNEL_MEMORY: [&str; 4] = ["sock", "slab_unreclaimable", "kernel_stack", "pagetables"];

/// The files that describe the memory of the process's group.
#[derive(Debug)]
pub(super) struct MemoryFiles {
    /// Also those of the groups above it.
    limits: Vec<PathBuf>,
    statistics: Option<PathBuf>,
}

impl MemoryFiles {
    pub(super) fn of_process() -> Self {
        Self::find(read_file)
    }

    /// Returns the lowest limit, which is `u64::MAX` if there is none. Returns `None` if a file is unreadable.
    pub(super) fn limit_bytes(&self) -> Option<u64> {
        self.read_limit(read_file)
    }

    pub(super) fn kernel_bytes(&self) -> Option<u64> {
        parse_kernel_bytes(&read_file(self.statistics.as_ref()?)?)
    }

    fn find(read: impl Fn(&Path) -> Option<String>) -> Self {
        // Above `memory.high`, the kernel slows the process down until it misses its heartbeats.
        let files = ["memory.max", "memory.high", "memory.limit_in_bytes"];
        let groups = directories(&read, "memory").unwrap_or_default();
        let limits = (groups.iter()).flat_map(|group| files.map(|file| group.join(file)));
        let has_sockets = |path: &PathBuf| read(path).is_some_and(|it| it.contains("\nsock "));
        Self {
            limits: limits.filter(|path| read(path).is_some()).collect(),
            statistics: (groups.iter().map(|it| it.join("memory.stat"))).find(has_sockets),
        }
    }

    fn read_limit(&self, read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
        self.limits.iter().try_fold(u64::MAX, |lowest, path| {
            Some(match read(path)?.trim() {
                "max" => lowest,
                number => match number.parse().ok()? {
                    UNLIMITED_BYTES_MIN.. => lowest,
                    bytes => lowest.min(bytes),
                },
            })
        })
    }
}

pub(super) fn read_file(path: &Path) -> Option<String> {
    std::fs::read_to_string(path).ok()
}

fn parse_kernel_bytes(statistics: &str) -> Option<u64> {
    let lines = statistics.lines().filter_map(|line| line.split_once(' '));
    let charged = lines.filter(|(name, _)| KERNEL_MEMORY.contains(name));
    charged.map(|(_, bytes)| bytes.parse::<u64>().ok()).sum()
}

/// Returns the file `cpu.stat` of the nearest group that limits the CPU time of the process.
pub(super) fn find_cpu_statistics(read: impl Fn(&Path) -> Option<String>) -> Option<PathBuf> {
    // Without a quota, these files begin with "max" or "-1".
    let is_quota = |text: String| text.starts_with(|first: char| first.is_ascii_digit());
    let has_quota = |group: &PathBuf| {
        let mut files = ["cpu.max", "cpu.cfs_quota_us"].into_iter();
        files.any(|file| read(&group.join(file)).is_some_and(is_quota))
    };
    let limited = directories(&read, "cpu")?.into_iter().find(has_quota)?;
    Some(limited.join("cpu.stat"))
}

/// Returns the directories of the process's group and the groups above it, the nearest first.
fn directories(read: impl Fn(&Path) -> Option<String>, controller: &str) -> Option<Vec<PathBuf>> {
    let groups = read(Path::new("/proc/self/cgroup"))?;
    let mounts = read(Path::new("/proc/self/mountinfo"))?;
    let below = |mount: &str| {
        // ID, parent, device, root, mount point, options - type, source, options of the file system
        let (place, file_system) = mount.split_once(" - ")?;
        let mut place = place.split(' ').skip(3);
        let (root, mount_point) = (place.next()?, Path::new(place.next()?));
        let controller = match file_system.split(' ').collect::<Vec<_>>()[..] {
            ["cgroup2", ..] => "",
            ["cgroup", _, options] if lists(options, controller) => controller,
            _ => return None,
        };
        let group = groups.lines().find_map(|line| {
            let (controllers, group) = line.split_once(':')?.1.split_once(':')?;
            lists(controllers, controller).then_some(Path::new(group))
        })?;
        let directories = group.strip_prefix(root).ok()?.ancestors();
        Some(Vec::from_iter(directories.map(|it| mount_point.join(it))))
    };
    Some(mounts.lines().filter_map(below).flatten().collect())
}

fn lists(list: &str, name: &str) -> bool {
    list.split(',').any(|listed| listed == name)
}

#[cfg(test)]
mod tests {
    use super::*;

    const V2: &str = "30 24 0:26 / /cg rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate";
    const V1: &str = "37 36 0:33 / /cg/cpu rw - cgroup cgroup rw,cpu\n\
                      40 36 0:36 /pods/a /cg/memory ro master:9 - cgroup cgroup rw,memory\n\
                      46 36 0:42 / /cg/unified rw - cgroup2 cgroup2 rw";

    fn limit(groups: &str, mounts: &str, files: &[(&str, &str)]) -> Option<u64> {
        let read = reader(groups, mounts, files);
        let limit = MemoryFiles::find(&read).read_limit(&read);
        Some(limit.unwrap()).filter(|bytes| *bytes < u64::MAX)
    }

    fn reader<'a>(
        groups: &'a str,
        mounts: &'a str,
        files: &'a [(&'a str, &'a str)],
    ) -> impl Fn(&Path) -> Option<String> {
        let process = [
            ("/proc/self/cgroup", groups),
            ("/proc/self/mountinfo", mounts),
        ];
        move |path| {
            let mut all = process.iter().chain(files);
            let (_, text) = all.find(|(name, _)| Path::new(name) == path)?;
            Some(format!("{text}\n"))
        }
    }

    #[test]
    fn throttling_is_read_from_the_nearest_group_with_a_quota() {
        let files = [
            ("/cg/a/b/cpu.max", "max 100000"),
            ("/cg/a/cpu.max", "50000 100000"),
            ("/cg/cpu/a/cpu.cfs_quota_us", "50000"),
            ("/cg/cpu/b/cpu.cfs_quota_us", "-1"),
        ];
        for (groups, mounts, expected) in [
            ("0::/a/b", V2, Some("/cg/a/cpu.stat")),
            ("0::/b", V2, None),
            ("1:cpu:/a", V1, Some("/cg/cpu/a/cpu.stat")),
            ("1:cpu:/b", V1, None),
        ] {
            let found = find_cpu_statistics(reader(groups, mounts, &files));
            assert_eq!(found, expected.map(PathBuf::from), "{groups}");
        }
    }

    #[test]
    fn an_unreadable_limit_is_not_taken_for_none() {
        let files = MemoryFiles::find(reader("0::/", V2, &[("/cg/memory.max", "512")]));
        for (text, limit) in [(None, None), (Some(""), None), (Some("900"), Some(900))] {
            assert_eq!(files.read_limit(|_| text.map(str::to_owned)), limit);
        }
    }

    #[test]
    fn sockets_count_and_the_page_cache_does_not() {
        let statistics = "anon 9000\nfile 70000\nkernel_stack 1\npagetables 20\nsec_pagetables 7\nsock 300\n\
                          slab_reclaimable 5000\nslab_unreclaimable 4000\nslab 9000";
        assert_eq!(parse_kernel_bytes(statistics), Some(4_321));
        let files = [("/cg/a/memory.stat", statistics)];
        let found = MemoryFiles::find(reader("0::/a/b", V2, &files)).statistics;
        assert_eq!(found, Some(files[0].0.into()));
    }

    #[test]
    fn version_2_takes_the_lowest_limit_above_the_process() {
        assert_eq!(limit("0::/", V2, &[("/cg/memory.max", "512")]), Some(512));
        assert_eq!(limit("0::/", V2, &[("/cg/memory.max", "max")]), None);
        let nested = [
            ("/cg/a/b/c/memory.max", "max"),
            ("/cg/a/b/memory.max", "900"),
            ("/cg/a/memory.max", "700"),
            ("/cg/other/memory.max", "1"),
        ];
        assert_eq!(limit("0::/a/b/c", V2, &nested), Some(700));
    }

    #[test]
    fn the_limit_at_which_version_2_throttles_counts_too() {
        let files = [
            ("/cg/a/memory.high", "700"),
            ("/cg/a/b/memory.high", "max"),
            ("/cg/a/b/memory.max", "900"),
            ("/cg/a/c/memory.high", "600"),
            ("/cg/a/d/memory.max", "500"),
        ];
        let found = ["0::/a/b", "0::/a/c", "0::/a/d"].map(|group| limit(group, V2, &files));
        assert_eq!(found, [700, 600, 500].map(Some));
    }

    #[test]
    fn version_1_is_found_below_the_root_of_its_mount() {
        let groups = "4:memory:/pods/a\n1:cpu:/\n0::/";
        let file = "/cg/memory/memory.limit_in_bytes";
        assert_eq!(limit(groups, V1, &[(file, "512")]), Some(512));
        assert_eq!(limit(groups, V1, &[(file, "9223372036854771712")]), None);
        assert_eq!(limit(groups, "", &[]), None);
    }
}
