//! The latest administrative requests, from clients and from the operator. A restart forgets them.

use parking_lot::Mutex;
use raftery_proto::insight::Action;

const ACTIONS_MAX: usize = 256;
const SUBJECT_BYTES_MAX: usize = 256;

/// The administrative requests that a node has received, the oldest first.
#[derive(Debug, Default)]
pub struct Actions(Mutex<Vec<Action>>);

impl Actions {
    /// Records a request. If it repeats the previous one, it replaces that one and adds its count.
    pub fn record(&self, mut action: Action) {
        let length = action.subject.floor_char_boundary(SUBJECT_BYTES_MAX);
        action.subject = action.subject[..length].to_owned();
        let mut actions = self.0.lock();
        if let Some(previous) = actions.pop_if(|previous| repeats(previous, &action)) {
            action.count += previous.count;
        }
        if actions.len() == ACTIONS_MAX {
            // Any client can cause rejected requests, so they displace at most half of the others.
            let has_failed = |action: &Action| action.code != "OK";
            let failed = actions.iter().filter(|it| has_failed(it)).count();
            let oldest = (actions.iter()).position(|it| failed < ACTIONS_MAX / 2 || has_failed(it));
            actions.remove(oldest.unwrap_or(0));
        }
        actions.push(action);
    }

    /// Returns the recorded requests.
    #[must_use]
    pub fn list(&self) -> Vec<Action> {
        self.0.lock().clone()
    }
}

/// Periodic compactions count as one request although their revisions differ.
fn repeats(previous: &Action, next: &Action) -> bool {
    (&previous.method, &previous.client, &previous.code) == (&next.method, &next.client, &next.code)
        && (previous.subject == next.subject || next.method.ends_with("/Compact"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn action(method: &str, subject: impl Into<String>, code: &str) -> Action {
        Action {
            method: method.into(),
            subject: subject.into(),
            code: code.into(),
            count: 1,
            ..Action::default()
        }
    }

    #[test]
    fn only_repetitions_and_compactions_are_merged() {
        let actions = Actions::default();
        for (method, subject, code) in [
            ("/Compact", "1", "OK"),
            ("/Compact", "2", "OK"),
            ("/Remove", "a", "Unavailable"),
            ("/Remove", "a", "Unavailable"),
            ("/Remove", "a", "OK"),
            ("/Remove", "b", "OK"),
        ] {
            actions.record(action(method, subject, code));
        }
        let listed = actions.list();
        let listed = Vec::from_iter(listed.iter().map(|it| (&*it.subject, it.count)));
        assert_eq!(listed, [("2", 2), ("a", 2), ("a", 1), ("b", 1)]);
    }

    #[test]
    fn rejected_requests_cannot_displace_the_latest_successful_one() {
        let actions = Actions::default();
        actions.record(action("/Remove", "é".repeat(999), "OK"));
        for number in 0..999 {
            actions.record(action("/Remove", number.to_string(), "PermissionDenied"));
        }
        let listed = actions.list();
        assert_eq!(listed.len(), ACTIONS_MAX);
        assert_eq!(listed[0].subject, "é".repeat(SUBJECT_BYTES_MAX / 2));
        assert_eq!(listed[ACTIONS_MAX - 1].subject, "998");
    }
}
