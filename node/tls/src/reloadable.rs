//! A value that is parsed from files, and again when their content changes.

use std::fmt::Display;
use std::sync::Arc;

use crate::error::Error;
use crate::settings::Source;

/// A value that a [`Reloadable`] parses from its sources.
pub(crate) trait Content: Display + Sized {
    /// The name of the content in messages.
    const KIND: &str;

    /// Parses the contents of the sources, in their order.
    fn parse(contents: &[Vec<u8>]) -> Result<Self, String>;

    /// Returns why this value must not replace one that is in use.
    fn objection(&self) -> Option<String> {
        None
    }
}

/// The last good content of some sources. Contents are compared instead of modification times, since
/// Kubernetes replaces files by switching a symbolic link.
pub(crate) struct Reloadable<T> {
    pub(crate) value: Arc<T>,
    /// Why the present content is not in use.
    pub(crate) error: Option<String>,
    sources: Vec<Source>,
    contents: Vec<Vec<u8>>,
}

impl<T: Content> Reloadable<T> {
    pub(crate) fn load(sources: Vec<Source>) -> Result<Self, Error> {
        let contents = read::<T>(&sources)?;
        let value = T::parse(&contents).map_err(|reason| unusable::<T>(&sources, reason))?;
        Ok(Self {
            value: Arc::new(value),
            error: None,
            sources,
            contents,
        })
    }

    /// Checks that this value may replace one that is in use.
    pub(crate) fn into_replacement(self) -> Result<Self, Error> {
        match self.value.objection() {
            Some(reason) => Err(unusable::<T>(&self.sources, reason)),
            None => Ok(self),
        }
    }

    /// Reads the sources again. Returns `None` if the outcome is the same as the last time.
    pub(crate) fn reload(&mut self) -> Option<Result<String, Error>> {
        if read::<T>(&self.sources).is_ok_and(|contents| contents == self.contents) {
            self.error.take()?;
        } else {
            match Self::load(self.sources.clone()).and_then(Self::into_replacement) {
                Ok(loaded) => *self = loaded,
                Err(error) => {
                    let last = self.error.replace(error.to_string());
                    return (last != self.error).then_some(Err(error));
                }
            }
        }
        Some(Ok(format!(
            "{}: {}",
            describe::<T>(&self.sources),
            self.value
        )))
    }
}

fn read<T: Content>(sources: &[Source]) -> Result<Vec<Vec<u8>>, Error> {
    let read_one = |source: &Source| match source {
        Source::Pem(text) => Ok(text.as_bytes().to_vec()),
        Source::File(path) => raftery_fs::read_at_most(path, raftery_fs::CREDENTIALS_MIB_MAX)
            .map_err(|error| unusable::<T>(std::slice::from_ref(source), error.to_string())),
    };
    sources.iter().map(read_one).collect()
}

fn unusable<T: Content>(sources: &[Source], reason: String) -> Error {
    Error::Unusable {
        what: describe::<T>(sources),
        reason,
    }
}

fn describe<T: Content>(sources: &[Source]) -> String {
    let name = |source: &Source| match source {
        Source::File(path) => path.display().to_string(),
        Source::Pem(_) => "the given text".to_owned(),
    };
    let mut names: Vec<_> = sources.iter().map(name).collect();
    names.dedup();
    format!("the {} in {}", T::KIND, names.join(" and "))
}
