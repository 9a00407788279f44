//! The intended differences between Raftery's answers and etcd's.
//!
//! Each is used by the test that shows it, which fails once the answers no longer differ in this way. The
//! compiler reports entries that no test uses. `docs` compares the table with docs/reference/compatibility.md.

use raftery_e2e::side_by_side::KnownDifference;

macro_rules! known_differences {
    ($($name:ident: $what:literal, $etcd:literal, $raftery:literal, $why:literal;)+) => {
        $(pub(super) const $name: KnownDifference = KnownDifference {
            what: $what,
            etcd: $etcd,
            raftery: $raftery,
            why: $why,
        };)+

        /// All differences, in the order of the documentation.
        pub(super) const ALL: &[KnownDifference] = &[
            $(KnownDifference { what: $what, etcd: $etcd, raftery: $raftery, why: $why }),+
        ];
    };
}

known_differences! {
    UNKNOWN_CONDITION:
        "A condition of a transaction with an unknown target or comparison",
        "counts as true",
        "`invalid compare target` or `invalid compare result`",
        "a mistake in a client must not let a transaction pass";
    NESTED_OPERATIONS:
        "Limit of operations in a transaction",
        "for each list",
        "also for everything nested in it: 128 compares and 256 operations",
        "bounds the work for one request";
    NESTED_LEVELS:
        "Levels of nested transactions",
        "as many as `--max-txn-ops`",
        "49",
        "bounds the stack of the decoder";
    KEYS_ONLY_LEASE:
        "The lease in a range with `keys_only`",
        "0 since etcd 3.7, unless the range is sorted by value",
        "the key's lease, as in earlier versions of etcd",
        "0 would mean that the key never expires";
    REPEATED_LOCK:
        "Lock or Campaign with a lease that has its key already",
        "writes the key only to change its value, after the revision in the header",
        "always writes the key, which keeps its place",
        "an earlier call that failed must not delete the key of a lock that is held";
    NEW_VOTER:
        "Adding a voter",
        "votes at once",
        "listed as a learner until it has caught up, then promoted by itself",
        "an empty voter counts for the quorum and can't contribute to it";
    ADDING_WHILE_DOWN:
        "Adding voters while members are down",
        "`unhealthy cluster`",
        "works",
        "a learner costs no quorum";
    REMOVING_LAST:
        "Removing a member whose loss would stop the cluster",
        "`not enough started members` with code `Unknown`",
        "`not enough started members` with code `FailedPrecondition`",
        "the code that etcd documents";
    NO_URLS:
        "Updating a member to no peer URLs",
        "works",
        "`given member URLs are invalid`",
        "nobody could reach the member any more";
    HASH_OF_COMPACTION:
        "HashKV at the revision of the last compaction",
        "the hash from before that compaction",
        "the hash of what is left, like that of all later revisions",
        "members can be compared whenever they have compacted";
    READS_WITHOUT_QUORUM:
        "Reads without a quorum",
        "`request timed out`",
        "`no leader`, after the same time",
        "says why";
    WRITES_WITHOUT_QUORUM:
        "Writes without a quorum",
        "`context deadline exceeded`",
        "`no leader` or `request timed out`, after the same time",
        "says why, with a code after which clients try another member";
    SIGTERM:
        "Exit after SIGTERM",
        "by the signal",
        "code 0",
        "supervisors see a clean end";
    REMOVED_MEMBER:
        "Exit of a removed member",
        "code 0",
        "code 10, also when it is started again",
        "supervisors can tell it from a clean end";
}
