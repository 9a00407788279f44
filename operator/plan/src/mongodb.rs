//! Decides about the image and the volume of a managed MongoDB. The plan for the members never
//! depends on these decisions.

pub mod growth;
pub mod image;
#[cfg(test)]
mod image_test;
pub mod stranded;
mod version;

/// All decisions of one reconciliation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// The images of the pod.
    pub image: image::Plan,
    /// `None` if the volume needs nothing.
    pub volume: Option<growth::Step>,
    /// The last request for a restart. A new one brings the pod's template up to date.
    pub restart: Option<String>,
}

impl Plan {
    /// Returns what needs a person's attention, each with a reason for an Event.
    pub fn warnings(&self) -> impl Iterator<Item = (&'static str, String)> {
        let volume = match &self.volume {
            Some(growth::Step::Report(text)) => Some(("MongodbVolumeNearlyFull", text.clone())),
            Some(growth::Step::Expand(_) | growth::Step::RestartPod) | None => None,
        };
        let image = self.image.warning.clone();
        image
            .map(|text| ("MongodbImageRefused", text))
            .into_iter()
            .chain(volume)
    }
}
