//! Warnings that a member gives about itself, in its log and in `raftery status`.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use raftery_proto::insight::Notice;
use tracing::warn;

use super::StatusView;

/// The text of each notice by its title.
#[derive(Debug, Default)]
pub(super) struct Notices(Mutex<BTreeMap<&'static str, String>>);

impl StatusView<'_> {
    /// Shows a warning until it is withdrawn, and logs it if it is new. `title` states the fact in a few lowercase
    /// words. `text` consists of sentences, and ends with the remedy.
    pub fn raise_notice(&self, title: &'static str, text: String) {
        let mut notices = self.shared.notices.0.lock();
        if notices.get(title) != Some(&text) {
            warn!("{title}. {text}");
            notices.insert(title, text);
        }
    }

    /// Ends the warning with this title, if there is one.
    pub fn withdraw_notice(&self, title: &str) {
        self.shared.notices.0.lock().remove(title);
    }

    /// Returns the current warnings.
    #[must_use]
    pub fn notices(&self) -> Vec<Notice> {
        let notices = self.shared.notices.0.lock();
        Vec::from_iter(notices.iter().map(|(title, text)| Notice {
            title: (*title).to_owned(),
            text: text.clone(),
        }))
    }
}
