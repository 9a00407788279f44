//! Decides which version and image the nodes run.

use clap::ArgAction;

use crate::api::{
    DesiredCluster, InvalidSpec, OPERATOR_VERSION, Release, V0_11, is_at_least, minor,
};

/// The images that are configured in the operator.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Images {
    /// Image of the Raftery nodes for the operator's own version.
    #[arg(long, value_name = "IMAGE", env = "RAFTERY_NODE_IMAGE")]
    pub(crate) node_image: String,

    /// Image repository for other versions: a spec.version V uses REPOSITORY:V [default: the
    /// repository of --node-image].
    #[arg(long, value_name = "REPOSITORY", env = "RAFTERY_NODE_REPOSITORY")]
    pub(crate) node_repository: Option<String>,

    /// Image for managed MongoDBs. An existing one takes it when its cluster is restarted.
    #[arg(
        long,
        value_name = "IMAGE",
        env = "RAFTERY_MONGODB_IMAGE",
        default_value = "docker.io/library/mongo:8.0"
    )]
    pub(crate) mongodb_image: String,

    /// Secrets with which pods pull their images, unless their RaftCluster names others. They must
    /// exist in its namespace.
    #[arg(
        long,
        value_name = "NAMES",
        env = "RAFTERY_IMAGE_PULL_SECRETS",
        value_delimiter = ','
    )]
    pub(crate) image_pull_secrets: Vec<String>,

    /// Whether RaftClusters may name their own images. Such an image can read any Secret of its
    /// namespace.
    #[arg(long, value_name = "BOOL", default_value_t = true, action = ArgAction::Set)]
    pub(crate) allow_custom_images: bool,
}

impl Images {
    /// Checks that this installation can run the version and the images of a spec. The version that
    /// is `running` is never too old: its number may be wrong, so the reports of the members decide.
    pub(crate) fn validate(
        &self,
        desired: &DesiredCluster,
        running: Option<&String>,
    ) -> Result<(), InvalidSpec> {
        let spec = &desired.spec;
        let mongodb = spec
            .ledger
            .managed()
            .and_then(|managed| managed.image.as_ref());
        for (field, image) in [
            ("spec.image", spec.image.as_ref()),
            ("spec.ledger.mongodb.managed.image", mongodb),
        ] {
            if image.is_some() && !self.allow_custom_images {
                let rule = "must not be set: the operator runs with --allow-custom-images=false";
                return Err(InvalidSpec::new(field, rule));
            }
        }
        let Some(version) = &spec.version else {
            return Ok(());
        };
        let limit = if minor(version) > minor(OPERATOR_VERSION) {
            format!("newer than the operator ({OPERATOR_VERSION}); upgrade the operator first")
        } else if !is_at_least(version, V0_11) && running != Some(version) {
            "older than 0.11.0".to_owned()
        } else {
            return Ok(());
        };
        Err(InvalidSpec::new(
            "spec.version",
            format!("is {version}, but must not be {limit}"),
        ))
    }

    /// Returns what the nodes should run. `latched` is what was rolled out last.
    pub(crate) fn release(&self, desired: &DesiredCluster, latched: Option<&Release>) -> Release {
        let (version, image) = (desired.spec.version.as_deref(), &desired.spec.image);
        if let Some(latched) = latched
            && image.is_none()
            && version.is_none_or(|version| version == latched.version && !latched.is_custom)
        {
            return latched.clone();
        }
        let version = version.unwrap_or(OPERATOR_VERSION);
        Release {
            version: version.to_owned(),
            image: image.clone().unwrap_or_else(|| self.image_of(version)),
            is_custom: image.is_some(),
        }
    }

    /// Returns the images that a restart asks for: this installation's, or if that skips a major
    /// version, the `proven` version from this installation's repository.
    pub(crate) fn mongodb_after_restart(&self, proven: Option<&str>) -> Vec<String> {
        let mut images = vec![self.mongodb_image.clone()];
        images.extend(proven.map(|image| self.moved_mongodb(image)));
        images
    }

    /// Returns the newest supported version that is noted on claims. The right to edit a claim must
    /// not be enough to choose an image.
    pub(crate) fn noted_release<'a>(
        &self,
        versions: impl Iterator<Item = &'a String>,
    ) -> Option<Release> {
        let is_tag = |text: &str| {
            text.chars()
                .all(|c| c.is_ascii_alphanumeric() || ".-".contains(c))
        };
        let patch = |text: &str| text.split(['.', '-']).nth(2)?.parse::<u64>().ok();
        let version = versions
            .filter(|version| is_tag(version) && is_at_least(version, V0_11))
            .max_by_key(|version| (minor(version), patch(version)))?;
        Some(Release {
            version: version.clone(),
            image: self.image_of(version),
            is_custom: false,
        })
    }

    /// Returns the image that is noted on MongoDB's claim, if this installation may run it.
    pub(crate) fn noted_mongodb(&self, image: &str) -> Option<String> {
        let is_allowed =
            self.allow_custom_images || repository_of(image) == repository_of(&self.mongodb_image);
        is_allowed.then(|| image.to_owned())
    }

    /// Returns the latched version with the image that this installation now has for it. An older
    /// version keeps its tag and digest, because the installation only names those of its own.
    pub(crate) fn moved_release(&self, latched: &Release) -> Release {
        let image = if latched.is_custom || latched.version == OPERATOR_VERSION {
            self.image_of(&latched.version)
        } else {
            with_repository(&latched.image, self.node_repository())
        };
        Release {
            version: latched.version.clone(),
            image,
            is_custom: false,
        }
    }

    /// Returns MongoDB's image in this installation's repository. The tag stays, because another
    /// version may not open the files. An image with another name is another product, and stays.
    fn moved_mongodb(&self, image: &str) -> String {
        let repository = repository_of(&self.mongodb_image);
        if repository_of(image).rsplit('/').next() == repository.rsplit('/').next() {
            with_repository(image, repository)
        } else {
            image.to_owned()
        }
    }

    fn image_of(&self, version: &str) -> String {
        if version == OPERATOR_VERSION {
            return self.node_image.clone();
        }
        format!("{}:{version}", self.node_repository())
    }

    fn node_repository(&self) -> &str {
        let given = self.node_repository.as_deref();
        given
            .filter(|given| !given.is_empty())
            .unwrap_or(repository_of(&self.node_image))
    }
}

fn with_repository(image: &str, repository: &str) -> String {
    format!("{repository}{}", &image[repository_of(image).len()..])
}

fn repository_of(image: &str) -> &str {
    let image = image.split_once('@').map_or(image, |(name, _)| name);
    let tagged = image.rsplit_once(':').filter(|(_, tag)| !tag.contains('/'));
    tagged.map_or(image, |(name, _)| name)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    impl Images {
        pub(crate) fn example() -> Self {
            Self {
                node_image: "node:1".to_owned(),
                node_repository: None,
                mongodb_image: "mongo:8".to_owned(),
                image_pull_secrets: Vec::new(),
                allow_custom_images: true,
            }
        }
    }

    #[test]
    fn the_latched_image_stays_until_the_spec_names_another() {
        for (spec, is_custom, image) in [
            (json!({}), true, "latched"),
            (json!({"version": "0.1.77"}), false, "latched"),
            (json!({"version": "0.1.77"}), true, "node:0.1.77"),
            (json!({"version": OPERATOR_VERSION}), false, "node:1"),
            (json!({"version": "0.1.77", "image": "mine"}), false, "mine"),
        ] {
            let latched = Release {
                version: "0.1.77".to_owned(),
                image: "latched".to_owned(),
                is_custom,
            };
            let desired = DesiredCluster::example(spec).unwrap();
            assert_eq!(
                Images::example().release(&desired, Some(&latched)).image,
                image
            );
        }
    }

    #[test]
    fn unsupported_versions_and_forbidden_images_are_invalid() {
        let images = Images {
            allow_custom_images: false,
            ..Images::example()
        };
        let managed = json!({"managed": {"image": "mine"}});
        for (spec, message) in [
            (json!({"version": "99.0.0"}), "newer than the operator"),
            (json!({"version": "0.10.9"}), "older than 0.11.0"),
            (json!({"version": "0.12.0", "image": "mine"}), "spec.image"),
            (json!({"ledger": {"mongodb": managed}}), "managed.image"),
        ] {
            let error = images
                .validate(&DesiredCluster::example(spec).unwrap(), None)
                .unwrap_err();
            assert!(error.to_string().contains(message), "{error}");
        }
    }

    #[test]
    fn a_move_to_another_registry_keeps_the_versions() {
        let images = Images {
            node_image: "new/node:rebuilt".to_owned(),
            mongodb_image: "new/mongo:9".to_owned(),
            ..Images::example()
        };
        for (version, is_custom, image) in [
            (OPERATOR_VERSION, false, "new/node:rebuilt"),
            ("0.1.0", false, "new/node:a@sha256:0"),
            ("0.1.0", true, "new/node:0.1.0"),
        ] {
            let latched = Release {
                version: version.to_owned(),
                image: "old:5000/node:a@sha256:0".to_owned(),
                is_custom,
            };
            assert_eq!(images.moved_release(&latched).image, image);
        }
        assert_eq!(images.moved_mongodb("old/mongo:8"), "new/mongo:8");
        assert_eq!(images.moved_mongodb("old/other:8"), "old/other:8");
    }

    #[test]
    fn a_repository_keeps_the_port_of_its_registry() {
        for suffix in ["", ":1", "@sha256:0", ":1@sha256:0"] {
            assert_eq!(
                repository_of(&format!("r:5000/node{suffix}")),
                "r:5000/node"
            );
        }
    }

    #[test]
    fn a_claim_cannot_choose_another_repository() {
        let images = Images {
            allow_custom_images: false,
            ..Images::example()
        };
        let versions = ["0.11.10", "0.11.9", "0.12.0/other"].map(String::from);
        assert_eq!(
            images.noted_release(versions.iter()).unwrap().image,
            "node:0.11.10"
        );
        assert!(images.noted_mongodb("mongo:7").is_some());
        assert!(images.noted_mongodb("other:7").is_none());
    }
}
