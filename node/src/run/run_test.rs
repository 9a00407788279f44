use std::path::Path;
use std::time::Duration;

use raftery_config::{ListenUrl, Options};
use raftery_raft::{
    Entry, HardState, LogId, MemberId, Payload, PersistBatch, PersistSeq, RoleKind,
};
use raftery_state::MemberRecord;
use raftery_state::command::{self, ClientRequestId, Command};
use raftery_store::{PutOp, WriteOp};
use raftery_wal::WalIdentity;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep};

use super::*;

const PATIENCE: Duration = Duration::from_secs(20);

fn free_url() -> ListenUrl {
    ListenUrl::localhost(raftery_rig::ports::free_port())
}

fn write_log(config: &NodeConfig, member: u64, members: &[(MemberId, MemberRecord)]) {
    let log = bootstrap::FirstLog {
        identity: WalIdentity {
            cluster_id: 7,
            lineage: 8,
            member_id: MemberId(member),
        },
        initial_members: members.to_vec(),
        beginning: bootstrap::Beginning::Open,
    };
    log.write(&RealFs, config, 1).unwrap();
}

/// Returns the settings of a node with free ports.
fn config(data_dir: &Path) -> NodeConfig {
    let any_port = || vec![ListenUrl::localhost(0)];
    NodeConfig {
        data_dir: data_dir.to_owned(),
        segment_bytes: 1 << 20,
        listen_client_urls: any_port(),
        listen_peer_urls: any_port(),
        listen_metrics_urls: vec![free_url()],
        ..NodeConfig::default()
    }
}

async fn is_healthy(address: std::net::SocketAddr) -> std::io::Result<bool> {
    let mut stream = TcpStream::connect(address).await?;
    let request = b"GET /health HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n";
    stream.write_all(request).await?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await?;
    Ok(answer.contains(r#""health":"true""#))
}

/// Runs a node until it is healthy, or until `time_max` has passed. Returns true if it was healthy.
async fn becomes_healthy(config: NodeConfig, time_max: Duration) -> bool {
    let address = config.listen_metrics_urls[0].tcp_address().unwrap();
    let shutdown = CancellationToken::new();
    let stop = shutdown.clone().drop_guard();
    let probe = async {
        let until = Instant::now() + time_max;
        let mut healthy = false;
        while !healthy && Instant::now() < until {
            sleep(Duration::from_millis(50)).await;
            healthy = is_healthy(address).await.unwrap_or(false);
        }
        drop(stop);
        healthy
    };
    let (ended, healthy) = tokio::join!(run(config, shutdown), probe);
    ended.unwrap();
    healthy
}

#[tokio::test]
async fn a_member_without_its_majority_continues_alone_when_forced() {
    let directory = tempfile::tempdir().unwrap();
    let record = |id: u64| MemberRecord {
        name: format!("node-{id}"),
        peer_urls: vec![format!("http://127.0.0.1:{id}")],
        ..MemberRecord::default()
    };
    let members = [1, 2, 3].map(|id| (MemberId(id), record(id)));
    write_log(&config(directory.path()), 1, &members);

    let waited = Duration::from_millis(1_500);
    assert!(!becomes_healthy(config(directory.path()), waited).await);
    let forced = NodeConfig {
        force_new_cluster: true,
        ..config(directory.path())
    };
    assert!(becomes_healthy(forced, PATIENCE).await);
    assert!(becomes_healthy(config(directory.path()), PATIENCE).await);
}

#[tokio::test]
async fn a_missing_certificate_file_is_a_configuration_error() {
    let directory = tempfile::tempdir().unwrap();
    let options = Options::from_yaml("{peer-cert-file: /no/such.crt, peer-key-file: /no/such.key}");
    let config = NodeConfig {
        tls: NodeConfig::from_options(options.unwrap()).unwrap().tls,
        ..config(directory.path())
    };
    let error = run(config, CancellationToken::new()).await.unwrap_err();
    assert_eq!(error.exit_code(), 2);
    let message = format!("{:#}", anyhow::Error::new(error));
    assert!(message.contains("/no/such.crt"), "{message}");
}

/// Adds a committed write to the log of a node that doesn't run.
fn append_put(config: &NodeConfig, value: &'static str) {
    let (mut wal, recovered) = start::open_wal(config).unwrap().unwrap();
    let last = recovered.entries.last().unwrap().id;
    let id = LogId {
        index: last.index.next(),
        ..last
    };
    let nobody = ClientRequestId {
        origin: MemberId(0),
        request: 0,
    };
    let op = WriteOp::Put(PutOp {
        key: "key".into(),
        value: value.into(),
        ..PutOp::default()
    });
    let command = Command::Write {
        op,
        answer_bytes_max: None,
    };
    let payload = Payload::Data(command::encode(nobody, &command).unwrap());
    let batch = PersistBatch {
        seq: PersistSeq(1),
        hard_state: HardState {
            commit: id.index,
            ..recovered.hard_state
        },
        base: None,
        entries: vec![Entry { id, payload }],
    };
    wal.append(&batch).unwrap();
    wal.seal().unwrap();
}

fn start_node(config: &NodeConfig) -> (Handle, MemberTasks, [ServedPorts; 2]) {
    let metrics = Arc::new(Metrics::new());
    let handle = Handle::new(config.clone(), 1, metrics, mpsc::channel(1).0);
    let log = start::open_wal(config).unwrap().unwrap();
    let data = OpenedData::open(config, log).unwrap();
    let (_, tasks) =
        start_member(config, data, &PeerConnector::new(config, None), &handle).unwrap();
    let mut ports = [ServedPorts::default(), ServedPorts::default()];
    let [clients, others] = &mut ports;
    let info = BootstrapInfo::new(config, 1);
    serve(
        config,
        &info,
        &handle,
        &NodeTls::default(),
        None,
        (clients, others),
    )
    .unwrap();
    (handle, tasks, ports)
}

#[tokio::test]
async fn the_leader_finds_the_member_with_other_data() {
    let directory = tempfile::tempdir().unwrap();
    let configs = [1, 2, 3].map(|id| NodeConfig {
        listen_peer_urls: vec![free_url()],
        ..config(&directory.path().join(id.to_string()))
    });
    let members = [0, 1, 2].map(|node| {
        let record = MemberRecord {
            peer_urls: vec![configs[node].listen_peer_urls[0].to_string()],
            ..MemberRecord::default()
        };
        (MemberId(node as u64 + 1), record)
    });
    let mut nodes = Vec::new();
    for (config, (id, value)) in configs.iter().zip([(1, "same"), (2, "same"), (3, "other")]) {
        write_log(config, id, &members);
        append_put(config, value);
        nodes.push(start_node(config));
    }
    let find = async {
        loop {
            sleep(Duration::from_millis(50)).await;
            for (handle, ..) in &nodes {
                let leads = |status: raftery_raft::Status| status.role == RoleKind::Leader;
                if !handle.status().is_some_and(leads) {
                    continue;
                }
                let found = handle.find_corrupt_members(ComparedData::Newest).await;
                if found.is_ok_and(|found| found == [MemberId(3)].into()) {
                    return;
                }
            }
        }
    };
    tokio::time::timeout(PATIENCE, find).await.unwrap();
}
