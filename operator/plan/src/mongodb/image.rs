//! Changes the image of a managed MongoDB, and rolls back an image that does not start.
//!
//! A new image is on trial until its pod is ready. If the release series may differ, init containers
//! of that pod compare the two binaries, and the proven one raises the feature compatibility version
//! to its own series. So the proven image can still open the files after the upgrade.
//!
//! A new series only opens files whose feature compatibility version is that of its predecessor, and tags such as
//! `latest` and digests name no version. The operator never connects to the database, so it needs no driver, no
//! `pods/exec` permission and no rule in a network policy.

use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

use super::version::Change;
use crate::command::kubectl;

/// The kubelet retries a failed pull several times within this time.
const PULL_TIMEOUT: SignedDuration = SignedDuration::from_secs(90);
const START_TIMEOUT: SignedDuration = SignedDuration::from_secs(600);

/// The stored state of changes of the image.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Notes {
    /// The last value of `raftery.dev/restart` that applied to MongoDB.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restart: Option<String>,
    /// The images that this request asks for, in order of preference.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub requested: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    trial: Option<Trial>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Trial {
    image: String,
    settings: String,
    /// Since when the StatefulSet has asked for a pod with this image.
    #[serde(skip_serializing_if = "Option::is_none")]
    since: Option<Timestamp>,
    /// The proven image no longer runs. That must not block its successor, and mongod itself
    /// refuses files that it cannot use.
    skips_preparation: bool,
    /// Why the image was rolled back.
    #[serde(skip_serializing_if = "Option::is_none")]
    failure: Option<String>,
}

/// The images in MongoDB's pod.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PodImages {
    /// The image that serves the database.
    pub server: String,
    /// The proven image, if it must prepare the files for the server.
    pub preparer: Option<String>,
}

/// Why MongoDB's pod does not run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodFailure {
    /// The cause, as Kubernetes or the container reports it.
    pub message: String,
    /// A container has exited with an error. Otherwise the pod waits for something.
    pub has_exited: bool,
    /// The preparer has failed, and not because it refuses the server's version.
    pub is_of_preparer: bool,
}

/// The inputs for choosing the image.
#[derive(Clone, Debug, Default)]
pub struct Inputs<'a> {
    /// `spec.ledger.mongodb.managed.image`, if the installation allows it.
    pub named: Option<&'a str>,
    /// The installation's image.
    pub default: &'a str,
    /// The last image that became ready.
    pub proven: Option<&'a str>,
    /// A fingerprint of whatever may cure a failed start. A change allows another trial.
    pub settings: &'a str,
    /// The PVC may hold a database.
    pub has_data: bool,
    /// The images in the StatefulSet, unless it is scaled to zero.
    pub applied: Option<PodImages>,
    /// The failure of a pod with the StatefulSet's current template.
    pub failure: Option<PodFailure>,
}

/// The chosen images.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// The images for the StatefulSet.
    pub images: PodImages,
    /// The next value of [`Inputs::proven`].
    pub proven: Option<String>,
    /// Why the pod does not get the requested image, and what to do.
    pub warning: Option<String>,
}

/// Chooses the images for the RaftCluster of this name, and updates the notes.
pub fn plan(
    name: &str,
    namespace: &str,
    inputs: &Inputs<'_>,
    notes: &mut Notes,
    now: Timestamp,
) -> Plan {
    let restart = kubectl(namespace, &format!("raftery restart {name}"));
    let how_to_choose = match inputs.named {
        Some(_) => "set spec.ledger.mongodb.managed.image".to_owned(),
        None => format!("set the chart's value mongodb.image, and run {restart}"),
    };
    let known = notes.trial.take();
    let is_open = |first: &String| inputs.proven.is_some_and(|proven| proven != first);
    if inputs.named.is_some() || !notes.requested.first().is_some_and(is_open) {
        notes.requested.clear();
    }
    let Some(proven) = inputs.proven else {
        return Plan::running(inputs.named.unwrap_or(inputs.default), None);
    };
    let mut plan = Plan::running(proven, Some(proven));
    let requested = notes.requested.iter().map(String::as_str);
    let wanted = inputs.named.into_iter().chain(requested);
    for image in wanted.take_while(|image| *image != proven) {
        let preparer = match Change::between(proven, image) {
            Change::Skips(..) if !inputs.has_data => return Plan::running(image, None),
            Change::Skips(major, minor) => {
                plan.warning = Some(format!(
                    "the image {image} is refused, because MongoDB runs {proven} and cannot skip a \
                     release series. Change to an image of MongoDB {major}.{minor} first: {how_to_choose}"
                ));
                continue;
            }
            Change::SameSeries => None,
            Change::MayNeedPreparation => Some(proven),
        };
        let known = known.filter(|it| it.image == image && it.settings == inputs.settings);
        let trial = match known {
            Some(known) => known.advance(inputs, preparer, now),
            None => Trial {
                image: image.to_owned(),
                settings: inputs.settings.to_owned(),
                ..Trial::default()
            },
        };
        if let Some(failure) = &trial.failure {
            plan.warning = Some(format!(
                "MongoDB was rolled back to {proven}, because the image {image} did not start: \
                 {failure}. To try it again, run {restart}. To choose another image, {how_to_choose}"
            ));
        } else {
            plan.images = trial.images(preparer);
        }
        notes.trial = Some(trial);
        break;
    }
    plan
}

impl Notes {
    /// Returns whether there is nothing to store.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl Plan {
    fn running(image: &str, proven: Option<&str>) -> Self {
        Self {
            images: PodImages {
                server: image.to_owned(),
                preparer: None,
            },
            proven: proven.map(str::to_owned),
            warning: None,
        }
    }
}

impl Trial {
    fn images(&self, preparer: Option<&str>) -> PodImages {
        let preparer = preparer.filter(|_| !self.skips_preparation);
        PodImages {
            server: self.image.clone(),
            preparer: preparer.map(str::to_owned),
        }
    }

    fn advance(mut self, inputs: &Inputs<'_>, preparer: Option<&str>, now: Timestamp) -> Self {
        if self.failure.is_some() || inputs.applied != Some(self.images(preparer)) {
            self.since = None;
            return self;
        }
        let waited = now.duration_since(*self.since.get_or_insert(now));
        let failure = inputs.failure.as_ref();
        match failure.filter(|failure| failure.has_exited || waited >= PULL_TIMEOUT) {
            Some(failure) if failure.is_of_preparer => {
                (self.skips_preparation, self.since) = (true, None);
            }
            Some(failure) => self.failure = Some(failure.message.clone()),
            None if waited >= START_TIMEOUT => {
                let minutes = START_TIMEOUT.as_mins();
                self.failure = Some(format!("no pod became ready within {minutes} minutes"));
            }
            None => {}
        }
        self
    }
}
