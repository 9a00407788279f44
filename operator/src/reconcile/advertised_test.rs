//! Tests `spec.clientService.advertisedURLs`.

use raftery_plan::certificates::Port;
use serde_json::{Value, json};

use super::world_test::{SET, World};
use crate::api::DesiredCluster;
use crate::resources::node_profile;

fn spec() -> Value {
    let urls = [
        "https://{pod}.KV.example.com:443/",
        "https://[2001:DB8:0::1]:2379",
        "https://lb:1",
    ];
    json!({"clientService": {"advertisedURLs": urls}, "tls": {"extraNames": ["lb"]}})
}

#[tokio::test]
async fn members_advertise_the_urls_instead_of_their_pods() {
    let set = World::with_demo(&spec()).await.object(SET);
    assert_eq!(
        set["spec"]["template"]["spec"]["containers"][0]["args"][2],
        "--advertise-client-urls=https://$(POD_NAME).kv.example.com:443,\
         https://[2001:db8:0::1]:2379,https://lb:1"
    );
}

#[tokio::test]
async fn an_empty_list_restarts_no_pod() {
    let empty = World::with_demo(&json!({"clientService": {"advertisedURLs": []}})).await;
    assert_eq!(empty.hash(), World::with_demo(&json!({})).await.hash());
}

#[test]
fn only_the_certificate_for_clients_names_the_hosts() {
    let hosts = |spec, port| node_profile(&DesiredCluster::example(spec).unwrap(), 1, port).hosts;
    let mut expected = hosts(json!({}), Port::Client);
    expected.extend(["lb", "demo-1.kv.example.com", "2001:db8::1"].map(String::from));
    assert_eq!(hosts(spec(), Port::Client), expected);
    assert_eq!(hosts(spec(), Port::Peer), hosts(json!({}), Port::Peer));
}
