//! Reads a bucket as histories, and writes and deletes their labels.

use anyhow::Result;
use jiff::Timestamp;

use crate::bucket::Bucket;
use crate::catalog::{Catalog, History, Intent, Label, Object, Owner};
use crate::name::{HistoryId, Name};

impl Bucket {
    /// Names whose data is backed up or restored.
    #[must_use]
    pub fn with_owner(mut self, owner: Option<Owner>) -> Self {
        self.owner = owner;
        self
    }

    /// Returns the value of [`Bucket::with_owner`].
    #[must_use]
    pub fn owner(&self) -> Option<&Owner> {
        self.owner.as_ref()
    }

    /// Lists all objects. A listing that fails on any page is an error.
    pub async fn catalog(&self) -> Result<Catalog> {
        let first = self.list().await?;
        if first
            .histories
            .iter()
            .all(|history| history.flaws().is_empty())
        {
            return Ok(first);
        }
        // A listing is no snapshot: it may show an object, but not the one that was written just before.
        Ok(first.completed_by(self.list().await?))
    }

    /// Adds a label to a history.
    pub async fn put_label(&self, history: HistoryId, label: &Label) -> Result<()> {
        self.put_text(&label.path(history), label.text()).await
    }

    /// Lists the intents of a history. It may leave out those whose names sort before `start`.
    pub(crate) async fn intents(&self, history: HistoryId, start: &str) -> Result<Vec<Intent>> {
        let directory = format!("{history}/{}", Intent::DIRECTORY);
        let paths = self.paths_after(&directory, start).await?;
        let intent = |path: &String| match Label::parse(path)? {
            (_, Label::Intent(intent)) => Some(intent),
            _ => None,
        };
        Ok(paths.iter().filter_map(intent).collect())
    }

    pub(crate) async fn delete_intents(
        &self,
        history: HistoryId,
        intents: &[Intent],
    ) -> Result<()> {
        let paths = intents.iter().map(|it| Label::Intent(*it).path(history));
        self.delete_paths(&Vec::from_iter(paths)).await
    }

    /// Deletes the labels of histories whose objects are deleted, unless they link other histories.
    pub async fn forget(&self, histories: &[&History]) -> Result<()> {
        let catalog = self.list().await?;
        for vacant in &catalog.vacant {
            if histories.iter().any(|it| it.id == vacant.id) && !catalog.needs_labels_of(vacant) {
                self.delete_labels(vacant).await?;
            }
        }
        Ok(())
    }

    pub(crate) async fn delete_labels(&self, vacant: &History) -> Result<()> {
        let paths = vacant
            .labels
            .iter()
            .rev()
            .map(|label| label.path(vacant.id));
        self.delete_paths(&Vec::from_iter(paths)).await
    }

    async fn list(&self) -> Result<Catalog> {
        let (mut objects, mut labels, mut others) = (Vec::new(), Vec::new(), Vec::new());
        for entry in self.entries().await? {
            if let Some(name) = Name::parse(&entry.path) {
                objects.push(Object {
                    name,
                    bytes: entry.bytes,
                    stored_at: entry.stored_at,
                });
            } else if let Some(label) = Label::parse(&entry.path) {
                labels.push(label);
            } else if entry.bytes > 0 {
                // Consoles of clouds show an empty object as a folder.
                others.push(entry.path);
            }
        }
        Ok(Catalog::new(objects, labels, others, Timestamp::now()))
    }
}
