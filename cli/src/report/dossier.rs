//! All that a report has collected, and what it lacks.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use jiff::Timestamp;
use raftery_behaviour::MemberId;
use raftery_diagnosis::Overview;
use raftery_proto::insight::{RequestsResponse, ServedResponse};
use serde_json::Value;

use super::figures;
use super::redact::Redactor;
use super::story::Story;
use crate::cluster::records::{Event, Records};

#[derive(Default)]
pub(super) struct Dossier {
    pub(super) title: String,
    pub(super) from_ms: u64,
    pub(super) now_ms: u64,
    pub(super) overview: Option<Overview>,
    /// Also those of members that have left, as far as somebody remembers them.
    pub(super) names: BTreeMap<MemberId, String>,
    pub(super) story: Story,
    pub(super) served: Vec<ServedResponse>,
    /// The slow requests and the actions of the period, each with the name of its member.
    pub(super) requests: Vec<(String, RequestsResponse)>,
    /// A member has refused to return its slow requests and actions to this user.
    pub(super) lacks_root: bool,
    pub(super) events: Vec<Event>,
    /// Each part that could not be read, with the cause.
    pub(super) missing: Vec<String>,
    files: Vec<(String, Content)>,
}

pub(super) enum Content {
    Text(String),
    Json(Value),
    /// Only numbers, IDs and this program's own words, so there is nothing to redact.
    Figures(String),
}

impl Dossier {
    pub(super) fn new(now: Timestamp, since: Duration) -> Self {
        let now_ms = now.as_millisecond().unsigned_abs();
        Self {
            from_ms: now_ms.saturating_sub(since.as_millis() as u64),
            now_ms,
            ..Self::default()
        }
    }

    /// Lists a failure as a missing part.
    pub(super) fn expect<T>(&mut self, part: &str, result: Result<T>) -> Option<T> {
        let note = |error| self.missing.push(format!("{part}: {error:#}"));
        result.map_err(note).ok()
    }

    pub(super) fn add(&mut self, name: &str, content: Content) {
        self.files.push((name.to_owned(), content));
    }

    pub(super) fn add_records(&mut self, records: Records, redactor: &mut Redactor) {
        self.title = records.title;
        for (name, object) in records.objects {
            if let Some(mut object) = self.expect(name, object) {
                redactor.strip_object(&mut object);
                self.add(name, Content::Json(object));
            }
        }
        for (name, text) in records.texts {
            if let Some(text) = self.expect(&name, text) {
                self.add(&name, Content::Text(text));
            }
        }
        self.events = records.events;
    }

    pub(super) fn add_served(&mut self, name: &str, mut served: ServedResponse) {
        let from_ms = self.from_ms;
        served.failures.retain(|it| it.until_unix_ms >= from_ms);
        (served.alarms).retain(|it| it.until_unix_ms.is_none_or(|ms| ms >= from_ms));
        let samples = Content::Figures(figures::samples(&served));
        self.add(&format!("{name}.requests.csv"), samples);
        let failures = Content::Json(figures::failures(&served));
        self.add(&format!("{name}.failures.json"), failures);
        self.served.push(served);
    }

    pub(super) fn add_requests(&mut self, name: &str, mut requests: RequestsResponse) {
        requests.slowest.retain(|it| it.at_unix_ms >= self.from_ms);
        requests.actions.retain(|it| it.at_unix_ms >= self.from_ms);
        let content = Content::Json(figures::requests(&requests));
        self.add(&format!("{name}.requests.json"), content);
        self.requests.push((name.to_owned(), requests));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.files.is_empty()
    }

    pub(super) fn name(&self, id: MemberId) -> String {
        let known = self.names.get(&id).filter(|name| !name.is_empty());
        known.cloned().unwrap_or_else(|| format!("member {id}"))
    }

    /// Returns the first page, and the other files without their secrets.
    pub(super) fn files<'a>(
        &'a self,
        page: &'a str,
        redactor: &'a Redactor,
    ) -> impl Iterator<Item = (&'a str, Cow<'a, str>)> {
        let others = self.files.iter().map(|(name, content)| {
            let text = match content {
                Content::Text(text) => redactor.text(text).into(),
                Content::Json(value) => format!("{:#}\n", redactor.json(value)).into(),
                Content::Figures(text) => text.into(),
            };
            (name.as_str(), text)
        });
        std::iter::once(("README.txt", page.into())).chain(others)
    }
}
