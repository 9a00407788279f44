//! Writes the PodMonitor.

use super::writer::Writer;
use crate::error::Error;
use crate::observe::{BlockingObject, Owner};
use crate::resources::{COMPONENT_NODE, PodMonitor};

impl Writer<'_> {
    /// Removes the PodMonitor if none is `wanted`. Returns an object of somebody else that has its
    /// name.
    pub(crate) async fn apply_pod_monitor(
        &mut self,
        wanted: Option<PodMonitor>,
    ) -> Result<Option<BlockingObject>, Error> {
        let live = match self.objects.get::<PodMonitor>(self.desired.name()).await {
            // An operator that may not read PodMonitors could not remove one either.
            Err(error) if wanted.is_none() && error.code() == Some(403) => None,
            result => result?,
        };
        if let Some(object) = Owner::new(self.desired, COMPONENT_NODE).check(live.as_ref()) {
            return Ok(Some(object));
        }
        match wanted {
            Some(wanted) => self.apply(live.as_ref(), wanted).await?,
            None => self.remove(live.as_ref()).await?,
        }
        Ok(None)
    }
}
