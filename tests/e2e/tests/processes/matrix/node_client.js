// The Node.js application of the client matrix, with etcd3. record.rs describes its output.

const { existsSync, readFileSync } = require("node:fs");
const tls = require("node:tls");
const { setTimeout: sleep } = require("node:timers/promises");
const { Etcd3 } = require("etcd3");

const LEASE_SECONDS = 30;
const PAUSE_MS = 500;

// grpc-js sends the endpoint's IP address as the server name, which Node.js 26 refuses. The address is still verified.
const { connect } = tls;
tls.connect = ({ servername, ...options }, ...more) => connect({ ...options, host: servername }, ...more);

const { ETCDCTL_ENDPOINTS, ETCDCTL_CACERT, ETCDCTL_CERT, ETCDCTL_KEY, MATRIX_WRITES } = process.env;
const client = new Etcd3({
  hosts: ETCDCTL_ENDPOINTS.split(","),
  credentials: ETCDCTL_CACERT && {
    rootCertificate: readFileSync(ETCDCTL_CACERT),
    certChain: readFileSync(ETCDCTL_CERT),
    privateKey: readFileSync(ETCDCTL_KEY),
  },
});

const report = (what) => (error) => console.log(`error ${what}: ${error.message.replaceAll("\n", " ")}`);

function watch(key) {
  const watcher = client.watch().key(key).startRevision("1").watcher();
  watcher.on("disconnected", report(`watch ${key}`));
  watcher.on("data", ({ events }) => {
    if (events.length === 0) console.log("empty", key);
    for (const { kv } of events) console.log("event", key, kv.mod_revision);
  });
  // An "error" event has no listener, so a cancelled watch ends the process.
}

async function main() {
  watch("quiet");
  watch("busy");
  const lease = client.lease(LEASE_SECONDS);
  lease.on("keepaliveSucceeded", () => console.log("renewed"));
  lease.on("keepaliveFailed", report("keep-alive"));
  lease.on("lost", () => console.log("lost"));
  await lease.grant();
  await lease.keepaliveOnce();
  for (;;) {
    if (existsSync(MATRIX_WRITES)) await putAndGet().catch(report("put or get"));
    await sleep(PAUSE_MS);
  }
}

async function putAndGet() {
  console.log("put", (await client.put("busy").value("node")).header.revision);
  console.log("got", (await client.get("busy").exec()).kvs[0].mod_revision);
}

main();
