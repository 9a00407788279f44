//! A name server for one test, in a network of its own.

use std::net::{Ipv4Addr, UdpSocket};
use std::sync::{Arc, Mutex};

use anyhow::{Context, Result, ensure};
use raftery_e2e::process;
use tokio::process::Command;

/// Set in the process that has the namespaces.
const INSIDE: &str = "RAFTERY_TEST_HAS_OWN_DNS";
const RESOLV_CONF: &str = "nameserver 127.0.0.1\n";
const ENTER: &str = r#"ip link set lo up && mount --bind "$0" /etc/resolv.conf && exec "$@""#;

const TYPE_A: u8 = 1;
const TYPE_SRV: u8 = 33;
const HEADER_BYTES: usize = 12;

/// The name, the type and the data of each record.
type Records = Vec<(String, u8, Vec<u8>)>;

pub(super) struct Dns(Arc<Mutex<Records>>);

impl Dns {
    /// Runs the calling test again, with its own network and /etc/resolv.conf, and returns `None` when that
    /// has passed. The second run gets the server.
    pub(super) async fn for_this_test() -> Result<Option<Self>> {
        if std::env::var_os(INSIDE).is_some() {
            ensure!(std::fs::read_to_string("/etc/resolv.conf")? == RESOLV_CONF);
            return Self::start().map(Some);
        }
        let thread = std::thread::current();
        let test = thread.name().context("a test's thread has its name")?;
        let file = tempfile::NamedTempFile::new()?;
        std::fs::write(&file, RESOLV_CONF)?;
        let mut again = Command::new("setpriv");
        again.args(["--pdeathsig", "KILL", "unshare", "--net", "--mount"]);
        if !rustix::process::geteuid().is_root() {
            again.arg("--map-root-user");
        }
        again
            .args(["sh", "-c", ENTER])
            .args([file.path(), &std::env::current_exe()?])
            .args(["--exact", test])
            // With its own resolver, etcd asks no daemon of the machine.
            .envs([(INSIDE, "1"), ("GODEBUG", "netdns=go")]);
        let output = process::run(&mut again).await?;
        ensure!(output.contains(" 1 passed"), "{output}");
        Ok(None)
    }

    fn start() -> Result<Self> {
        let socket = UdpSocket::bind("127.0.0.1:53")?;
        let records = Arc::<Mutex<Records>>::default();
        let dns = Self(Arc::clone(&records));
        // The thread ends with the process, which runs only this test.
        std::thread::spawn(move || {
            let mut query = [0; 512];
            while let Ok((_, client)) = socket.recv_from(&mut query) {
                let _ = socket.send_to(
                    &answer(
                        &query,
                        &records.lock().expect("no holder of the lock panics"),
                    ),
                    client,
                );
            }
        });
        Ok(dns)
    }

    /// Lists `host` with this port under `service`, and gives it an address.
    pub(super) fn add(&self, service: &str, host: &str, address: Ipv4Addr, port: u16) {
        // Priority and weight are 0.
        let mut target = [&[0; 4][..], &port.to_be_bytes()].concat();
        for label in host.split('.').chain([""]) {
            target.push(label.len() as u8);
            target.extend(label.bytes());
        }
        self.0
            .lock()
            .expect("no holder of the lock panics")
            .extend([
                (service.to_owned(), TYPE_SRV, target),
                (host.to_owned(), TYPE_A, address.octets().into()),
            ]);
    }

    pub(super) fn clear(&self) {
        self.0.lock().expect("no holder of the lock panics").clear();
    }
}

/// Answers a query of RFC 1035.
fn answer(query: &[u8], records: &Records) -> Vec<u8> {
    let (mut labels, mut at) = (Vec::new(), HEADER_BYTES);
    while let length @ 1.. = usize::from(query[at]) {
        labels.push(String::from_utf8_lossy(&query[at + 1..][..length]).to_lowercase());
        at += 1 + length;
    }
    let (name, kind) = (labels.join("."), query[at + 2]);
    let of_name = Vec::from_iter(records.iter().filter(|record| record.0 == name));
    let mut found = Vec::from_iter(of_name.iter().filter(|record| record.1 == kind));
    // Like real servers, this one changes the order.
    fastrand::shuffle(&mut found);
    let code = if of_name.is_empty() { 3 } else { 0 };
    let mut answer = query[..at + 5].to_vec();
    answer[2..HEADER_BYTES].copy_from_slice(&[
        0x85,
        0x80 | code,
        0,
        1,
        0,
        found.len() as u8,
        0,
        0,
        0,
        0,
    ]);
    for (_, _, data) in found {
        // A pointer to the name in the question, the type, the class IN, no time to live, and the length.
        answer.extend([0xc0, 12, 0, kind, 0, 1, 0, 0, 0, 0, 0, data.len() as u8]);
        answer.extend(data);
    }
    answer
}
