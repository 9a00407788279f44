//! The table for breadth. `bench/load/operations.go` lists its operations.

use anyhow::Result;

use super::trial::Trial;
use crate::cluster::Cluster;
use crate::programs::tool;
use crate::readings::Unit;

impl Trial<'_> {
    pub(super) async fn breadth(&mut self) -> Result<()> {
        let (ctl, utl) = match self.system.is_raftery() {
            true => (self.programs.raftery()?, self.programs.raftery()?),
            false => (tool("etcdctl-alone")?, tool("etcdutl-alone")?),
        };
        for (data, keys, value_bytes) in [("Small", 1_000, 256), ("Large", 10_000, 4_096)] {
            let cluster = Cluster::start(self.settings(3)).await?;
            let mut urls = cluster.endpoints();
            urls.rotate_left(cluster.leader_and_ids().await?.0);
            let options = format!(
                "-connections=2 -keys={} -value-bytes={value_bytes} -measured={}ms -snapshot-file={} -ctl={} -utl={}",
                self.keys(keys),
                self.sizes.seconds * 25,
                cluster.directory().join("snapshot.db").display(),
                ctl.display(),
                utl.display()
            );
            for row in self.load(&urls.join(","), "breadth", &options).await?.rows {
                self.note(&format!("{data}: {}", row.name), row.micros, Unit::Micros);
            }
        }
        Ok(())
    }
}
