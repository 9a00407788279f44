//! Writes a snapshot as a stream.
//!
//! The first page names the root and the size of the file. So the caller writes the same records twice:
//! first to learn the [`Layout`], then with it.

use prost::Message;
use raftery_proto::imports::Users;
use sha2::{Digest, Sha256};

use crate::bolt::{BUCKET_ELEMENT, PageWriter, TreeWriter, meta_pages};
use crate::record::{Lease, encode_revision};

/// What a snapshot contains besides its records.
#[derive(Clone, Debug)]
pub struct Contents {
    /// The compact revision; −1 if there is none.
    pub compact_revision: i64,
    /// The index of the last Raft entry that the snapshot contains.
    pub index: u64,
    /// The term of that entry.
    pub term: u64,
    /// All leases, in any order.
    pub leases: Vec<Lease>,
    /// All users and roles, sorted by their names.
    pub users: Users,
}

/// The shape of a snapshot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Layout {
    root: u64,
    /// The size of the snapshot without its checksum.
    pub bytes: u64,
}

/// Writes one snapshot. Its memory grows by a few bytes for each 32 KiB of records.
#[derive(Debug)]
pub struct SnapshotWriter {
    pages: PageWriter,
    records: TreeWriter,
    /// `None` while the layout is measured.
    checksum: Option<Sha256>,
}

type Pairs<'a> = Box<dyn Iterator<Item = (Vec<u8>, Vec<u8>)> + 'a>;

impl SnapshotWriter {
    /// Returns a writer that only finds the layout. It keeps no output.
    #[must_use]
    pub fn measuring() -> Self {
        Self {
            pages: PageWriter::new(),
            records: TreeWriter::default(),
            checksum: None,
        }
    }

    /// Returns a writer for the records and contents that have resulted in this layout.
    #[must_use]
    pub fn new(layout: Layout) -> Self {
        let mut writer = Self::measuring();
        writer.pages.out = meta_pages(layout.root, layout.bytes);
        writer.checksum = Some(Sha256::new());
        writer
    }

    /// Appends a pair of the bucket `key`; see [`crate::Record::encode`]. The keys must increase.
    pub fn push(&mut self, key: &[u8], value: &[u8]) {
        self.records.push(&mut self.pages, 0, key, value);
        if self.checksum.is_none() {
            self.pages.out.clear();
        }
    }

    /// Returns the output since the last call.
    pub fn take(&mut self) -> Vec<u8> {
        let out = std::mem::take(&mut self.pages.out);
        if let Some(checksum) = &mut self.checksum {
            checksum.update(&out);
        }
        out
    }

    /// Returns the layout, the rest of the output, and the checksum that follows it.
    #[must_use]
    pub fn finish(mut self, contents: &Contents) -> (Layout, Vec<u8>, [u8; 32]) {
        let records = std::mem::take(&mut self.records).finish(&mut self.pages);
        let mut leases: Vec<&Lease> = contents.leases.iter().collect();
        leases.sort_unstable_by_key(|lease| lease.id.cast_unsigned());
        let leases = leases
            .iter()
            .map(|lease| (lease.id.to_be_bytes().to_vec(), lease.encode_to_vec()));
        let leases = self.bucket(Box::new(leases));
        let meta = self.bucket(meta_pairs(contents));
        let all = &contents.users;
        let auth = [
            (b"authEnabled".to_vec(), vec![all.is_enabled.into()]),
            (
                b"authRevision".to_vec(),
                all.revision.to_be_bytes().to_vec(),
            ),
        ];
        let auth = self.bucket(Box::new(auth.into_iter()));
        let roles = (all.roles.iter()).map(|role| (role.name.to_vec(), role.encode_to_vec()));
        let roles = self.bucket(Box::new(roles));
        let users = (all.users.iter()).map(|user| (user.name.to_vec(), user.encode_to_vec()));
        let users = self.bucket(Box::new(users));
        let mut root = TreeWriter::default();
        // Neither version of etcd is written, since etcd refuses files of a newer one.
        for (name, page) in [
            ("alarm", None),
            ("auth", Some(auth)),
            ("authRoles", Some(roles)),
            ("authUsers", Some(users)),
            ("cluster", None),
            ("key", Some(records)),
            ("lease", Some(leases)),
            ("members", None),
            ("members_removed", None),
            ("meta", Some(meta)),
        ] {
            let page = page.unwrap_or_else(|| TreeWriter::default().finish(&mut self.pages));
            let value = [page.to_le_bytes(), [0; 8]].concat();
            root.push(&mut self.pages, BUCKET_ELEMENT, name.as_bytes(), &value);
        }
        let layout = Layout {
            root: root.finish(&mut self.pages),
            bytes: self.pages.file_bytes(),
        };
        let rest = self.take();
        (
            layout,
            rest,
            self.checksum.unwrap_or_default().finalize().into(),
        )
    }

    fn bucket(&mut self, pairs: Pairs<'_>) -> u64 {
        let mut tree = TreeWriter::default();
        for (key, value) in pairs {
            tree.push(&mut self.pages, 0, &key, &value);
        }
        tree.finish(&mut self.pages)
    }
}

fn meta_pairs(contents: &Contents) -> Pairs<'static> {
    let number = |number: u64| Some(number.to_be_bytes().to_vec());
    let revision = contents.compact_revision;
    let compacted = (revision >= 0).then(|| encode_revision(revision, 0));
    let pairs = [
        ("consistent_index", number(contents.index)),
        ("finishedCompactRev", compacted.clone()),
        ("scheduledCompactRev", compacted),
        ("term", number(contents.term)),
    ];
    Box::new(
        pairs
            .into_iter()
            .filter_map(|(name, value)| Some((name.into(), value?))),
    )
}
