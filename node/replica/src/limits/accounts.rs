//! Counts the requests, bytes and time of each client, and finds the busiest ones. A client is a user at an address.

use std::collections::HashMap;
use std::ops::Sub;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// Beyond so many accounts, the quietest ones without a connection are dropped.
const ACCOUNTS_KEPT: usize = 2_048;
/// The shortest time over which rates are measured.
const RATE_PERIOD_MIN: Duration = Duration::from_secs(2);
/// In the order of the busiest clients, so many bytes count like one request.
const BYTES_PER_REQUEST: f64 = 4_096.0;
/// Rates over a longer time no longer show who is busy now.
const RATE_PERIOD_MAX: Duration = Duration::from_secs(10);
/// The client of a lease is known until at least so many other leases were renewed. Both maps take up to 2 MB together.
const LEASES_KEPT: usize = 14_000;

/// The name of a client.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct ClientName {
    /// Empty without a login.
    pub user: Arc<str>,
    /// Without a port, so that all connections of a machine count together.
    pub address: Arc<str>,
}

/// The counters of one client.
#[derive(Debug, Default)]
pub struct Account {
    /// The client.
    pub name: ClientName,
    requests: AtomicU64,
    received_bytes: AtomicU64,
    sent_bytes: AtomicU64,
    request_micros: AtomicU64,
}

/// The values of an account's counters.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, derive_more::AddAssign)]
pub struct Traffic {
    /// Calls. A stream counts once.
    pub requests: u64,
    /// Bytes of requests.
    pub received_bytes: u64,
    /// Bytes of answers.
    pub sent_bytes: u64,
    /// The time until calls were answered, without those that wait on purpose.
    pub request_micros: u64,
}

/// The traffic of one client.
#[derive(Clone, Debug)]
pub struct Statement {
    /// The client.
    pub name: ClientName,
    /// Since its account was opened.
    pub total: Traffic,
    /// Within the last `period`.
    pub recent: Traffic,
    /// It is never zero.
    pub period: Duration,
}

/// The accounts of a member.
#[derive(Debug)]
pub struct Accounts {
    table: Mutex<Table>,
    /// The last grant or renewal of each lease. When the first map is full, it replaces the second.
    renewals: Mutex<[HashMap<i64, (ClientName, Instant)>; 2]>,
}

#[derive(Debug)]
struct Table {
    rows: HashMap<ClientName, Row>,
    /// The number of rows at which quiet ones are dropped. Accounts with connections stay, so it may grow.
    rows_max: usize,
    dropped: Traffic,
    /// The times of [`Row::marks`].
    marked_at: [Instant; 2],
}

#[derive(Debug)]
struct Row {
    account: Arc<Account>,
    /// The traffic at two earlier times. Recent traffic counts from the first.
    marks: [Traffic; 2],
}

impl Accounts {
    /// Creates a table without accounts.
    #[must_use]
    pub fn new(now: Instant) -> Self {
        let table = Mutex::new(Table {
            rows: HashMap::new(),
            rows_max: 2 * ACCOUNTS_KEPT,
            dropped: Traffic::default(),
            marked_at: [now; 2],
        });
        let renewals = Mutex::default();
        Self { table, renewals }
    }

    /// Returns the account of a client. It stays in the table while anybody holds it.
    pub fn open(&self, name: ClientName) -> Arc<Account> {
        let mut table = self.table.lock();
        if table.rows.len() >= table.rows_max {
            table.drop_quiet_rows();
        }
        let row = table.rows.entry(name).or_insert_with_key(|name| Row {
            account: Arc::new(Account::new(name.clone())),
            marks: Default::default(),
        });
        Arc::clone(&row.account)
    }

    /// Returns the traffic of all clients that the member has ever had.
    pub fn total(&self) -> Traffic {
        let table = self.table.lock();
        let mut total = table.dropped;
        (table.rows.values()).for_each(|row| total += row.account.traffic());
        total
    }

    /// Returns up to `limit` clients, the busiest first. Recent traffic is that since an earlier call.
    pub fn busiest(&self, now: Instant, limit: usize) -> Vec<Statement> {
        let table = &mut *self.table.lock();
        if now - table.marked_at[1] >= RATE_PERIOD_MIN {
            table.marked_at = [table.marked_at[1], now];
            for row in table.rows.values_mut() {
                row.marks = [row.marks[1], row.account.traffic()];
            }
        }
        let period = (now - table.marked_at[0]).max(Duration::from_millis(1));
        let ranked = table.ranked().into_iter().take(limit);
        let statements = ranked.map(|(_, row)| {
            let total = row.account.traffic();
            Statement {
                name: row.account.name.clone(),
                total,
                recent: total - row.marks[0],
                period,
            }
        });
        statements.collect()
    }

    /// Lets recent traffic count from `now` if it would otherwise cover a long time. Returns true if it did.
    pub fn restart_old_rates(&self, now: Instant) -> bool {
        let table = &mut *self.table.lock();
        let is_old = now - table.marked_at[0] > RATE_PERIOD_MAX;
        if is_old {
            table.marked_at = [now; 2];
            (table.rows.values_mut()).for_each(|row| row.marks = [row.account.traffic(); 2]);
        }
        is_old
    }

    /// Returns the client that last requested or renewed a lease at this member, and when it did.
    pub fn renewer(&self, lease: i64) -> Option<(ClientName, Instant)> {
        let renewals = self.renewals.lock();
        renewals.iter().find_map(|it| it.get(&lease)).cloned()
    }

    pub(crate) fn note_renewals(
        &self,
        now: Instant,
        client: &ClientName,
        leases: impl IntoIterator<Item = i64>,
    ) {
        let [newer, older] = &mut *self.renewals.lock();
        for lease in leases {
            if newer.len() == LEASES_KEPT {
                *older = std::mem::take(newer);
            }
            newer.insert(lease, (client.clone(), now));
        }
    }
}

impl Table {
    /// Returns the rows with their recent and their total load, the busiest first.
    fn ranked(&self) -> Vec<((f64, f64), &Row)> {
        let mut rows = Vec::from_iter(self.rows.values().map(|row| {
            let total = row.account.traffic();
            (((total - row.marks[0]).load(), total.load()), row)
        }));
        rows.sort_unstable_by(|(a, _), (b, _)| b.0.total_cmp(&a.0).then(b.1.total_cmp(&a.1)));
        rows
    }

    fn drop_quiet_rows(&mut self) {
        let quiet = self.ranked().into_iter().skip(ACCOUNTS_KEPT);
        let unused = quiet.filter(|(_, row)| !row.is_held());
        for name in Vec::from_iter(unused.map(|(_, row)| row.account.name.clone())) {
            if let Some(row) = self.rows.remove(&name) {
                self.dropped += row.account.traffic();
            }
        }
        self.rows_max = self.rows.len() + ACCOUNTS_KEPT;
    }
}

impl Row {
    /// Returns true if a connection or a call uses the account.
    fn is_held(&self) -> bool {
        Arc::strong_count(&self.account) > 1
    }
}

impl Account {
    /// Creates an account that is in no table.
    #[must_use]
    pub fn new(name: ClientName) -> Self {
        Self {
            name,
            ..Self::default()
        }
    }

    /// Counts a call that begins.
    pub fn count_request(&self) {
        self.requests.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts bytes of a request.
    pub fn count_received(&self, bytes: usize) {
        (self.received_bytes).fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Counts bytes of an answer.
    pub fn count_sent(&self, bytes: usize) {
        self.sent_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Counts the time that a call has taken.
    pub fn count_time(&self, took: Duration) {
        (self.request_micros).fetch_add(took.as_micros() as u64, Ordering::Relaxed);
    }

    fn traffic(&self) -> Traffic {
        Traffic {
            requests: self.requests.load(Ordering::Relaxed),
            received_bytes: self.received_bytes.load(Ordering::Relaxed),
            sent_bytes: self.sent_bytes.load(Ordering::Relaxed),
            request_micros: self.request_micros.load(Ordering::Relaxed),
        }
    }
}

impl Traffic {
    pub(crate) fn load(self) -> f64 {
        self.requests as f64 + (self.received_bytes + self.sent_bytes) as f64 / BYTES_PER_REQUEST
    }
}

impl Sub for Traffic {
    type Output = Self;

    fn sub(self, earlier: Self) -> Self {
        Self {
            requests: self.requests - earlier.requests,
            received_bytes: self.received_bytes - earlier.received_bytes,
            sent_bytes: self.sent_bytes - earlier.sent_bytes,
            request_micros: self.request_micros - earlier.request_micros,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(address: &str) -> ClientName {
        ClientName {
            user: "".into(),
            address: address.into(),
        }
    }

    fn addresses(statements: &[Statement]) -> Vec<&str> {
        statements.iter().map(|it| &*it.name.address).collect()
    }

    #[test]
    fn recent_load_ranks_above_a_busy_past() {
        let start = Instant::now();
        let accounts = Accounts::new(start);
        let [past, reader, caller] = ["past", "reader", "caller"].map(|it| accounts.open(name(it)));
        (0..1_000).for_each(|_| past.count_request());
        accounts.busiest(start + Duration::from_secs(10), 3);
        reader.count_sent(1 << 20);
        (0..100).for_each(|_| caller.count_request());
        let busiest = accounts.busiest(start + Duration::from_secs(15), 3);
        assert_eq!(addresses(&busiest), ["reader", "caller", "past"]);
        assert_eq!(
            (busiest[1].recent.requests, busiest[1].period.as_secs()),
            (100, 5)
        );
        assert_eq!(
            (busiest[2].recent.requests, busiest[2].total.requests),
            (0, 1_000)
        );
    }

    #[test]
    fn a_rare_caller_can_measure_present_rates() {
        let at = |start, seconds| start + Duration::from_secs(seconds);
        let start = Instant::now();
        let accounts = Accounts::new(start);
        let [past, greedy] = ["past", "greedy"].map(|it| accounts.open(name(it)));
        (0..1_000).for_each(|_| past.count_request());
        assert!(accounts.restart_old_rates(at(start, 60)));
        greedy.count_request();
        assert!(!accounts.restart_old_rates(at(start, 61)));
        let busiest = accounts.busiest(at(start, 61), 2);
        assert_eq!(addresses(&busiest), ["greedy", "past"]);
    }

    #[test]
    fn the_clients_of_the_latest_leases_are_remembered() {
        let (now, kept) = (Instant::now(), LEASES_KEPT as i64);
        let accounts = Accounts::new(now);
        accounts.note_renewals(now, &name("first"), 0..2 * kept);
        accounts.note_renewals(now, &name("second"), [kept]);
        let renewers = [0, kept, kept + 1].map(|it| Some(accounts.renewer(it)?.0));
        assert_eq!(renewers, [None, Some(name("second")), Some(name("first"))]);
    }

    #[test]
    fn passing_clients_neither_fill_memory_nor_lower_the_total() {
        let accounts = Accounts::new(Instant::now());
        let connected = accounts.open(name("connected"));
        for address in 0..10 * ACCOUNTS_KEPT {
            accounts.open(name(&address.to_string())).count_request();
        }
        assert!(accounts.table.lock().rows.len() <= 2 * ACCOUNTS_KEPT + 1);
        assert_eq!(accounts.total().requests, 10 * ACCOUNTS_KEPT as u64);
        assert!(Arc::ptr_eq(&connected, &accounts.open(name("connected"))));
    }
}
