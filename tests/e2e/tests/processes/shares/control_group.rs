//! A control group with a limit on memory, in cgroup v1 or v2. Making one needs root.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

/// Dropping it removes the group. Its processes must have ended by then.
pub(crate) struct ControlGroup(PathBuf);

impl ControlGroup {
    pub(crate) fn limited(name: &str, bytes: u64) -> Result<Self> {
        let (parent, swap) = find_parent()?;
        let path = parent.join(format!("raftery-test-{}-{name}", std::process::id()));
        fs::create_dir(&path).with_context(|| format!("cannot create {}", path.display()))?;
        let group = Self(path);
        group.set_limit(bytes)?;
        if group.0.join(swap).exists() {
            fs::write(group.0.join(swap), "0")?;
        }
        Ok(group)
    }

    pub(crate) fn set_limit(&self, bytes: u64) -> Result<()> {
        let file = if self.is_v1() {
            "memory.limit_in_bytes"
        } else {
            "memory.max"
        };
        fs::write(self.0.join(file), bytes.to_string())
            .with_context(|| format!("cannot set {file} to {bytes}"))
    }

    pub(crate) fn directory(&self) -> &Path {
        &self.0
    }

    /// Returns the anonymous memory and the kernel's memory, without the page cache.
    pub(crate) fn used_bytes(&self) -> Result<u64> {
        let kernel = if self.is_v1() {
            self.number("memory.kmem.usage_in_bytes", "")?
        } else {
            self.number("memory.stat", "slab ")?
        };
        Ok(self.anonymous_bytes()? + kernel)
    }

    pub(crate) fn anonymous_bytes(&self) -> Result<u64> {
        self.number("memory.stat", if self.is_v1() { "rss " } else { "anon " })
    }

    /// Returns `None` in cgroup v1, whose limit doesn't cover socket buffers.
    pub(crate) fn socket_bytes(&self) -> Result<Option<u64>> {
        if self.is_v1() {
            return Ok(None);
        }
        self.number("memory.stat", "sock ").map(Some)
    }

    pub(crate) fn oom_kills(&self) -> Result<u64> {
        let file = if self.is_v1() {
            "memory.oom_control"
        } else {
            "memory.events"
        };
        self.number(file, "oom_kill ")
    }

    fn is_v1(&self) -> bool {
        self.0.join("memory.limit_in_bytes").exists()
    }

    fn number(&self, file: &str, label: &str) -> Result<u64> {
        let text = fs::read_to_string(self.0.join(file))?;
        let number = text.lines().find_map(|line| line.strip_prefix(label));
        Ok(number
            .with_context(|| format!("{file} lacks {label:?}"))?
            .parse()?)
    }
}

/// Returns the nearest group of this process whose children can have a limit, and the file that limits swap.
fn find_parent() -> Result<(PathBuf, &'static str)> {
    let groups = fs::read_to_string("/proc/self/cgroup")?;
    let own = |mount: &str, marker: &str| {
        let (_, group) = groups.lines().find_map(|line| line.split_once(marker))?;
        Some(Path::new(mount).join(group))
    };
    if let Some(own) = own("/sys/fs/cgroup/memory", ":memory:/") {
        // A container sees its own group as the root.
        let parent = own.ancestors().find(|group| group.exists());
        let parent = parent.context("cgroup v1 isn't mounted")?;
        return Ok((parent.into(), "memory.swappiness"));
    }
    let own = own("/sys/fs/cgroup", "0::/").context("this process has no control group")?;
    let limits_children = |group: &&Path| {
        let controllers = fs::read_to_string(group.join("cgroup.subtree_control"));
        controllers.is_ok_and(|controllers| controllers.contains("memory"))
    };
    let parent = own.ancestors().find(limits_children);
    let parent = parent.context("no control group passes on the controller for memory")?;
    Ok((parent.into(), "memory.swap.max"))
}

impl Drop for ControlGroup {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir(&self.0) {
            eprintln!("cannot remove {}: {error}", self.0.display());
        }
    }
}
