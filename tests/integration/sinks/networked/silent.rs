//! Each sink at a port that accepts connections and never responds.

mod timing {
    use std::time::Duration;

    use futures_util::future::join_all;
    use jetsink_harness::{Daemon, Jetsink, RigPlan, Settings, ensure, eventually, within};
    use tokio::net::TcpListener;

    const SECRET: [(&str, &str); 1] = [("BUCKET_KEY", "made-up")];
    const SINKS: [(&str, &str); 10] = [
        ("clickhouse", "url = 'http://ADDRESS', table = 't'"),
        ("elasticsearch", "url = 'http://ADDRESS', index = 't'"),
        ("http", "url = 'http://ADDRESS'"),
        ("iceberg", "catalog = 'http://ADDRESS', table = 'shop.t'"),
        ("kafka", "brokers = 'ADDRESS', topic = 't'"),
        ("mqtt", "url = 'mqtt://ADDRESS'"),
        ("mysql", "url = 'mysql://sink@ADDRESS/shop', table = 't'"),
        (
            "nats",
            "servers = ['nats://ADDRESS'], subject = 'copy', stream = 'COPY'",
        ),
        (
            "object_store",
            "url = 's3://events/archive', endpoint = 'http://ADDRESS', \
             access_key_id = 'made-up', secret_access_key_env = 'BUCKET_KEY'",
        ),
        (
            "postgres",
            "url = 'postgres://sink@ADDRESS/shop', table = 't'",
        ),
    ];

    async fn check_and_stop((name, keys): (&str, &str)) {
        // The kernel accepts the connections.
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let keys = keys.replace("ADDRESS", &listener.local_addr().unwrap().to_string());
        let rig = RigPlan::unlimited_deliveries().start().await;
        let sink = format!("sink = {{ type = '{name}', {name} = {{ {keys} }} }}");
        let mut settings = rig.settings_with_usual_limits();
        settings
            .merge(&Settings::parse(&sink))
            .set("delivery.write_timeout", "2s");
        let daemon = Daemon::start(&settings, &SECRET);
        let check = Jetsink::line("check --connect").envs(&SECRET);
        let checked = within(Duration::from_secs(40), name, check.run_with(&settings)).await;
        let report = checked.text();
        assert!(
            report.contains("sink_down") || report.contains("sink cannot connect"),
            "{name}: {checked:?}"
        );

        let naming = eventually("the log names the sink", async || {
            let log = daemon.log();
            let texts = [
                "cannot open the sink",
                "still opening the",
                "the sink is down",
            ];
            let is_named = texts.iter().any(|text| log.contains(text));
            ensure(is_named, log)
        });
        within(Duration::from_secs(30), name, naming).await;
        within(Duration::from_secs(10), name, daemon.stop()).await;
    }

    #[tokio::test]
    async fn a_silent_destination_is_named_and_holds_up_neither_a_check_nor_a_stop() {
        join_all(SINKS.map(check_and_stop)).await;
    }
}
