//! Finds the objects of a plan that Kubernetes would delete again, or could not decrypt.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};
use raftery_client::{Selection, is_namespace_or_crd, is_terminating};
use raftery_proto::mvccpb::KeyValue;

use super::plan::{Plan, Skip};
use super::screen::say;
use crate::args::RewindArgs;
use crate::output::{count, escape_key};
use crate::past::Past;
use crate::progress::Progress;

const ENCRYPTED: &[u8] = b"k8s:enc:";
const COMPRESSED: &[u8] = b"\0k8s";

/// Prints the warnings, and returns the cause if the plan must not be applied.
pub(super) async fn refusal(
    past: &Past,
    plan: &Plan,
    args: &RewindArgs,
    progress: &Progress,
) -> Result<Option<String>> {
    let (mut refusal, mut opaque) = (None, 0);
    let mut encryption_keys = BTreeMap::<&[u8], BTreeSet<String>>::new();
    for at in plan.pending() {
        let (key, [_, value]) = (&plan.entries[at].key[..], plan.values(at)?);
        let value = value.unwrap_or_default();
        opaque += u64::from(value.starts_with(ENCRYPTED) || value.starts_with(COMPRESSED));
        if let Some(name) = encryption_key(&value) {
            encryption_keys
                .entry(resource(key))
                .or_default()
                .insert(name);
        }
        if is_terminating(&value) {
            say(&format!(
                "Warning: {} was already terminating.",
                escape_key(key)
            ));
            if is_namespace_or_crd(key) && !args.allow_terminating {
                refusal = Some(key);
            }
        }
    }
    if opaque > 0 {
        say(&format!(
            "Cannot check {} for a deletionTimestamp. Kubernetes deletes such objects again. Use the revision that \
             `raftery history` offers for a selection that includes the namespace or CRD.",
            count(opaque, "encrypted or compressed value")
        ));
    }
    warn_of_missing_namespace(plan);
    if let Some((key, _)) = &plan.summary.terminating_namespace
        && plan.position(key).is_none()
        && !args.allow_terminating
    {
        return Ok(Some(format!(
            "{} was terminating at the preview, and Kubernetes would delete its objects again, so no key was changed. \
             Let the deletion finish, and start a new rewind. To write the objects anyway, add --allow-terminating",
            escape_key(key)
        )));
    }
    if let Some(key) = refusal {
        return Ok(Some(format!(
            "Kubernetes would delete {} and its objects again, so no key was changed. To write it anyway, add \
             --allow-terminating. To find the revision before its deletion began, run:\n  {}",
            escape_key(key),
            past.command_for("history", &plan.selection()?)
        )));
    }
    Ok(match args.allow_rotated_keys {
        true => None,
        false => rotation(past, encryption_keys, progress).await,
    })
}

/// Objects are useless without their namespace or CRD.
fn warn_of_missing_namespace(plan: &Plan) {
    let mut skipped = plan.skipped.iter();
    if let Some((_, key)) =
        skipped.find(|it| it.0 == Skip::DeletedLater && is_namespace_or_crd(&it.1))
    {
        say(&format!(
            "Warning: {} was deleted after --deleted-until, and does not return. If it was terminating then, include it \
             in the selection of `raftery history`.",
            escape_key(key)
        ));
    }
}

/// A rotation rewrites all objects of a resource, so their prefixes show which encryption keys are still in use.
async fn rotation(
    past: &Past,
    by_resource: BTreeMap<&[u8], BTreeSet<String>>,
    progress: &Progress,
) -> Option<String> {
    let mut unconfirmed = BTreeSet::from_iter(by_resource.values().flatten().cloned());
    for (resource, mut unused) in by_resource {
        let (selection, mut has_objects) = (Selection::of_prefix(resource), false);
        let note = |pair: KeyValue| {
            has_objects = true;
            if let Some(name) = encryption_key(&pair.value) {
                unused.remove(&name);
                unconfirmed.remove(&name);
            }
            // The error only ends the read early.
            ensure!(!unused.is_empty(), "all encryption keys are in use");
            anyhow::Ok(())
        };
        let read = past
            .present_keys(&selection, progress, |_| true, note)
            .await;
        progress.finish();
        if let Some(name) = unused.first().filter(|_| read.is_ok() && has_objects) {
            return Some(format!(
                "no present object below {} uses the encryption key {name}, so it has probably been rotated. One value \
                 that the API server cannot decrypt fails all lists of its resource, so no key was changed. Make sure \
                 that the EncryptionConfiguration has this key, and then add --allow-rotated-keys",
                escape_key(resource)
            ));
        }
    }
    for name in unconfirmed {
        say(&format!(
            "Warning: cannot check whether the API server still has the encryption key {name}. Without it, the API \
             server cannot list these resources."
        ));
    }
    None
}

/// Returns the provider, version and key name of an encrypted value, such as `aescbc:v1:key1`.
fn encryption_key(value: &[u8]) -> Option<String> {
    let fields = value.strip_prefix(ENCRYPTED)?.split(|byte| *byte == b':');
    Some(Vec::from_iter(fields.take(3).map(escape_key)).join(":"))
}

/// Returns the prefix of all objects of a key's resource, such as `/registry/secrets/` or `/registry/example.com/widgets/`.
fn resource(key: &[u8]) -> &[u8] {
    let parts = || key.split_inclusive(|byte| *byte == b'/');
    let has_group = parts().nth(2).is_some_and(|it| it.contains(&b'.'));
    &key[..parts()
        .take(3 + usize::from(has_group))
        .map(<[u8]>::len)
        .sum::<usize>()]
}
