//! Writes a key and reads it back.

use std::{env, fs};

use etcd_client::{Certificate, Client, ConnectOptions, Identity, TlsOptions};

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let read = |variable| anyhow::Ok(fs::read(env::var(variable)?)?);
    let identity = Identity::from_pem(read("ETCDCTL_CERT")?, read("ETCDCTL_KEY")?);
    let tls = TlsOptions::new()
        .ca_certificate(Certificate::from_pem(read("ETCDCTL_CACERT")?))
        .identity(identity);
    let options = ConnectOptions::new().with_tls(tls);
    let mut client = Client::connect([env::var("ETCDCTL_ENDPOINTS")?], Some(options)).await?;

    client.put("greeting", "hello from Rust", None).await?;
    for pair in client.get("greeting", None).await?.kvs() {
        println!("{}", pair.value_str()?);
    }
    Ok(())
}
