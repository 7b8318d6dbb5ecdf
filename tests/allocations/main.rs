//! A guard against slow growth: how many allocations jetsink makes for each message, from the socket to the acknowledgement. They do not
//! depend on the machine, and cost more than anything else on this path.

#[cfg(test)]
mod tests {
    use std::alloc::System;
    use std::time::Duration;

    use async_nats::ConnectOptions;
    use jetsink_harness::wait::eventually_every;
    use jetsink_harness::{Client, Server, ServerPlan, Settings};
    use rustix::process::{Signal, getpid, kill_process};
    use serde_json::json;
    use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};

    #[global_allocator]
    static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

    const MESSAGES: u32 = 30_000;
    /// Measured: 6.9. A change of one for each message must be seen, and how the batches are cut must not matter.
    const MAX_ALLOCATIONS: f64 = 7.5;

    /// jetsink runs in this process. What the test itself allocates meanwhile is below one hundredth.
    #[test]
    fn a_message_needs_few_allocations() {
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let server = runtime.block_on(Server::start(&ServerPlan::default()));
        let client = runtime.block_on(Client::connect(&server, ConnectOptions::new()));
        let folder = tempfile::tempdir().unwrap();
        runtime.block_on(async {
            client
                .create_stream(&json!({ "name": "SRC", "subjects": ["src.>"] }))
                .await;
            client
                .create_consumer(
                    "SRC",
                    &json!({ "durable_name": "w", "ack_policy": "explicit" }),
                )
                .await;
            for _ in 0..MESSAGES - 1 {
                client
                    .core()
                    .publish("src.a", r#"{"order":1}"#.into())
                    .await
                    .unwrap();
            }
            client.publish("src.a", r#"{"order":1}"#).await;
        });
        let mut settings = Settings::default();
        settings
            .set("nats.servers", vec![server.url()])
            .set("consumer.stream", "SRC")
            .set("consumer.durable", "w")
            .set("sink.type", "file")
            .set(
                "sink.file.directory",
                folder.path().join("sink").to_str().unwrap(),
            );
        let file = folder.path().join("jetsink.toml");
        std::fs::write(&file, settings.text()).unwrap();
        let loaded = jetsink_config::load(&file, &jetsink_config::Environment::default()).unwrap();

        let region = Region::new(ALLOCATOR);
        let daemon = std::thread::spawn(move || jetsink::app::run(file, loaded));
        // Each request allocates in this process, and a slow machine would need many.
        runtime.block_on(eventually_every(
            Duration::from_secs(1),
            "everything is acknowledged",
            async || {
                let floor =
                    client.consumer_info("SRC", "w").await["ack_floor"]["stream_seq"].as_u64();
                if floor == Some(u64::from(MESSAGES)) {
                    Ok(())
                } else {
                    Err(format!("{floor:?}"))
                }
            },
        ));
        let change = region.change();
        kill_process(getpid(), Signal::TERM).unwrap();
        daemon.join().unwrap();
        let each = |count: usize| f64::from(u32::try_from(count).unwrap()) / f64::from(MESSAGES);
        let allocations = each(change.allocations + change.reallocations);
        println!("{allocations:.2} allocations for each message");
        assert!(
            allocations < MAX_ALLOCATIONS,
            "{allocations:.2} allocations for each message, and {MAX_ALLOCATIONS} are allowed"
        );
    }
}
