//! Two users share full links. The busy one has 50 writers, first on one connection and then on 50.

use std::time::Duration;

use raftery_raft::MemberId;

use crate::cloud::Weather;
use crate::key::Key;
use crate::users::User;
use crate::world::{BrokenProperty, World};

const BUSY_WRITERS: u8 = 50;
/// The time for the queues to fill.
const WARM_UP_TIME: Duration = Duration::from_secs(2);
const MEASURED_TIME: Duration = Duration::from_secs(6);
const DRAIN_TIME: Duration = Duration::from_secs(8);
/// The sizes of the quiet user's values and of the busy user's. Small and large writes have separate queues.
const VALUE_BYTES: [(usize, usize); 2] = [(20_000, 40_000), (3_000, 12_000)];

/// Has one write under way at all times.
#[derive(Clone, Copy)]
struct Writer {
    user: User,
    member: MemberId,
    connection: u8,
    bytes: usize,
    call: Option<u64>,
}

impl World<'_> {
    pub(in crate::world) fn run_tenants(&mut self) -> Result<(), BrokenProperty> {
        let weather = Weather::steady();
        (self.size, self.next_member) = (weather.size(), MemberId(weather.size() as u64 + 1));
        self.cloud().weather = weather;
        self.create_cluster()?;
        self.start_in_cloud()?;

        let mut members = Vec::from_iter(self.members.keys().copied());
        members.sort_by_key(|id| !self.leads(*id));
        let case = (self.options.seed % 12) as usize;
        let (quiet_bytes, busy_bytes) = VALUE_BYTES[case / 6];
        let home = members[case % 2];
        let (first, later) = match case % 3 {
            0 => (members[0], &members[..1]),
            1 => (members[1], &members[1..2]),
            _ => (home, &members[..]),
        };
        let writer = |user, member, connection, bytes| Writer {
            user,
            member,
            connection,
            bytes,
            call: None,
        };
        let quiet = writer(User::ALICE, home, BUSY_WRITERS, quiet_bytes);
        let shared = (0..BUSY_WRITERS).map(|_| writer(User::BOB, first, 0, busy_bytes));
        let spread = (0..BUSY_WRITERS).zip(later.iter().cycle());
        let spread =
            spread.map(|(connection, member)| writer(User::BOB, *member, connection, busy_bytes));

        let with_one = self.count_writes(quiet, shared.collect())?;
        let with_many = self.count_writes(quiet, spread.collect())?;
        let what = format!(
            "the quiet user at {home} makes {with_one} writes beside one connection to {first}, and {with_many} \
             beside {BUSY_WRITERS} connections to {later:?}; {} leads",
            members[0]
        );
        println!("{what}");
        // Each write may take a third longer.
        if with_one == 0 || with_many * 4 < with_one * 3 {
            return Err(("connections gain no turns", what));
        }
        self.converge()
    }

    /// Returns the number of writes that `quiet` completes in [`MEASURED_TIME`].
    fn count_writes(
        &mut self,
        mut quiet: Writer,
        mut busy: Vec<Writer>,
    ) -> Result<u64, BrokenProperty> {
        let (start, mut count) = (self.now + WARM_UP_TIME, 0);
        while self.now < start + MEASURED_TIME {
            if self.cloud().calls.len() <= busy.len() {
                for writer in &mut busy {
                    self.write_if_idle(writer)?;
                }
                count += u64::from(self.write_if_idle(&mut quiet)? && self.now >= start);
            }
            self.next_event()?;
        }
        self.run_for(DRAIN_TIME)?;
        match self.cloud().calls.len() {
            0 => Ok(count),
            left => Err(("calls end", format!("{left} writes still wait"))),
        }
    }

    /// Returns true if the writer has begun another write.
    fn write_if_idle(&mut self, writer: &mut Writer) -> Result<bool, BrokenProperty> {
        let calls = &self.cloud().calls;
        if writer.call.is_some_and(|call| calls.contains_key(&call)) {
            return Ok(false);
        }
        let key = Key::random(&mut self.rng);
        let mut write = self.clients.greedy(self.now, key, writer.bytes);
        (write.user, write.connection) = (Some(writer.user), writer.connection);
        writer.call = Some(write.id.0);
        self.start_write(writer.member, write, true)?;
        Ok(true)
    }
}
