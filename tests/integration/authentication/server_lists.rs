//! More than one server in `nats.servers`.

use async_nats::ConnectOptions;
use jetsink_harness::{
    Client, Rig, RigPlan, Server, ServerPlan, ensure, eventually, eventually_promptly, free_port,
};

use super::Way;
use super::fixture::assert_messages_flow;
use super::tls::Site;

/// A host name that never exists (RFC 2606).
const NOWHERE: &str = "nats://nowhere.invalid:4222";

#[tokio::test]
async fn servers_that_are_down_or_have_no_address_are_passed_over() {
    let rig = RigPlan::redelivering().start().await;
    let down = format!("nats://127.0.0.1:{}", free_port());
    let list =
        |first: &str| Way::default().set("nats.servers", vec![first.to_owned(), rig.server.url()]);
    list(&down).carries(&rig).await;
    list(NOWHERE).carries(&rig).await;
    let all = Way::default().set(
        "nats.servers",
        vec![down.clone(), NOWHERE.to_owned(), rig.server.url()],
    );
    let mut daemon = all.start(&rig);
    daemon.ready().await;
    assert_messages_flow(&rig).await;

    // The only server of the list that runs is stopped, and started again.
    let mut rig = rig;
    rig.server.stop().await;
    all.says(
        &mut daemon,
        &[&down, "no server listens there", "nats.servers"],
    )
    .await;
    rig.server.restart().await;
    daemon.ready().await;
    assert_messages_flow(&rig).await;
    daemon.stop().await;
}

#[tokio::test]
async fn a_list_without_a_server_that_answers_is_named_whole() {
    let down = format!("nats://127.0.0.1:{}", free_port());
    Way::default()
        .is_refused(NOWHERE, &[NOWHERE, "cannot be resolved", "nats.servers"])
        .await;
    let both = Way::default().set("nats.servers", vec![down.clone(), NOWHERE.to_owned()]);
    both.is_refused("", &[NOWHERE, &down, "nats.servers"]).await;
}

/// A server without TLS and a server with TLS. Both have the same streams and the same durable.
struct Two {
    site: Site,
    rig: Rig,
    secured: Server,
}

impl Two {
    async fn start() -> Self {
        let site = Site::new();
        let rig = RigPlan::redelivering().start().await;
        let extra = format!("max_payload: 65536\n{}", site.server.block(""));
        let secured = Server::start(&ServerPlan {
            extra,
            ..ServerPlan::default()
        })
        .await;
        let client = Client::connect(&secured, site.options()).await;
        RigPlan::redelivering().make(&client).await;
        Self { site, rig, secured }
    }
}

#[tokio::test]
async fn a_list_may_mix_servers_with_and_without_tls_if_tls_is_not_required() {
    let Two {
        site,
        mut rig,
        mut secured,
    } = Two::start().await;
    let with_tls = secured.url().replace("nats://", "tls://");
    let way = site
        .way()
        .set("nats.servers", vec![with_tls, rig.server.url()])
        .set("nats.tls.required", false);
    secured.kill();
    let mut daemon = way.start(&rig);
    daemon.ready().await;
    assert_messages_flow(&rig).await;

    // The daemon must connect to the server with TLS, and later to the other one again.
    secured.restart().await;
    rig.server.stop().await;
    let client = Client::connect(&secured, site.options()).await;
    client.publish("src.a", "{}").await;
    eventually_promptly("the other server's durable is drained", async || {
        let info = client.consumer_info("SRC", "w").await;
        let done = info["ack_floor"]["stream_seq"] == 1 && info["num_ack_pending"] == 0;
        ensure(done, info.to_string())
    })
    .await;
    rig.server.restart().await;
    secured.stop().await;
    rig.client = Client::connect(&rig.server, ConnectOptions::new()).await;
    daemon.ready().await;
    assert_messages_flow(&rig).await;
    daemon.stop().await;
}

#[tokio::test]
async fn one_tls_address_counts_for_every_server_of_the_list() {
    let Two {
        site,
        rig,
        mut secured,
    } = Two::start().await;
    let with_tls = secured.url().replace("nats://", "tls://");
    let servers = vec![with_tls, rig.server.url()];
    secured.kill();
    let way = site.way().set("nats.servers", servers);
    let mut daemon = way.start(&rig);
    way.says(&mut daemon, &[&rig.server.url(), "nats.servers"])
        .await;
    assert_eq!(
        rig.client.consumer_info("SRC", "w").await["delivered"]["consumer_seq"],
        0
    );
    secured.restart().await;
    eventually(
        "the daemon is ready with the server that has TLS",
        async || {
            let seen = daemon.readiness().await?;
            ensure(seen.ready, seen.body)
        },
    )
    .await;
    daemon.stop().await;
}

/// Two servers of one cluster. The first one has TLS. It tells its clients the address of the second one.
async fn cluster(site: &Site, is_second_secured: bool) -> [Server; 2] {
    let ports = [free_port(), free_port()];
    let extra = |number: usize| {
        format!(
            "max_payload: 65536\nserver_name: n{number}\ncluster {{ name: c, listen: \"127.0.0.1:{}\", routes: [ \
             \"nats://127.0.0.1:{}\" ] }}",
            ports[number],
            ports[1 - number]
        )
    };
    let secured = |number: usize| format!("{}\n{}", extra(number), site.server.block(""));
    let second = if is_second_secured {
        secured(1)
    } else {
        extra(1)
    };
    let [first, second] = [secured(0), second].map(|extra| ServerPlan {
        extra,
        ..ServerPlan::default()
    });
    [Server::start(&first).await, Server::start(&second).await]
}

#[tokio::test]
async fn discovered_servers_do_not_undo_tls() {
    let site = Site::new();
    let [secured, plain] = cluster(&site, false).await;
    let client = Client::connect(&secured, site.options()).await;
    RigPlan::redelivering().make(&client).await;
    let mut rig = Rig::on(secured, client);
    let with_tls = format!("tls://localhost:{}", rig.server.port());
    let way = site.way().set("nats.servers", vec![with_tls]);
    let mut daemon = way.start(&rig);
    daemon.ready().await;
    assert_messages_flow(&rig).await;
    rig.server.kill();
    way.says(
        &mut daemon,
        &[
            &plain.url(),
            "the server does not offer TLS",
            "nats.tls.required",
        ],
    )
    .await;
    daemon.kill();
}

/// The client checks the certificate of a server that it knows only by IP address against the host name in `nats.servers`.
#[tokio::test]
async fn with_tls_the_other_servers_of_a_cluster_are_used_only_below_a_host_name() {
    let site = Site::new();
    for host in ["localhost", "127.0.0.1"] {
        let [first, second] = cluster(&site, true).await;
        let client = Client::connect(&first, site.options()).await;
        RigPlan::redelivering().make(&client).await;
        let mut rig = Rig::on(first, client);
        let servers = vec![format!("tls://{host}:{}", rig.server.port())];
        let mut daemon = site.way().set("nats.servers", servers).start(&rig);
        daemon.ready().await;
        rig.server.kill();
        eventually_promptly(
            "the daemon uses the second server, or says why not",
            async || {
                let connects = daemon.metrics().await?.sum("jetsink_connects_total", &[]);
                let log = daemon.log();
                let is_skipped = log.contains("no name to verify its certificate against");
                let expected = if host == "localhost" {
                    (2.0, false)
                } else {
                    (1.0, true)
                };
                ensure((connects, is_skipped) == expected, log)
            },
        )
        .await;
        daemon.kill();
        drop(second);
    }
}
