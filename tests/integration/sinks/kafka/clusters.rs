//! A second pipeline for a topic of the same name in another cluster.

use jetsink_harness::servers::{Isolation, Kafka, KafkaClient};
use jetsink_harness::shell::assert_ended;
use jetsink_harness::{Jetsink, RigPlan};

pub(super) async fn each_cluster_gets_each_message_once(first: KafkaClient) {
    let kafka = Box::pin(Kafka::start()).await;
    let second = kafka.plain;
    for topic in ["twin.file", "twin.line"] {
        first.create_topic(topic, 1, &[]).await;
        second.create_topic(topic, 1, &[]).await;
    }
    let rig = RigPlan::unlimited_deliveries().start().await;
    let (url, folder) = (rig.server.url(), tempfile::tempdir().unwrap());
    rig.client.publish("src.a", "{}").await;

    let from_flags = async |brokers: &str| {
        let to = format!("kafka://{brokers}/twin.line");
        let line = Jetsink::line("run --stream SRC --until-end");
        line.args(["--server", &url, "--to", &to]).run().await
    };
    from_flags(&first.brokers()).await.assert_success();
    let alias = first.brokers().replace("127.0.0.1", "127.1");
    assert_ended(&from_flags(&alias).await, 78, "would send messages again");
    from_flags(&second.brokers()).await.assert_success();

    let from_file = async |name: &str, durable: &str, brokers: &str| {
        let path = folder.path().join(name);
        let text = format!(
            "nats.servers = ['{url}']
            consumer = {{ stream = 'SRC', durable = '{durable}', mode = 'create_if_missing' }}
            sink = {{ type = 'kafka', kafka = {{ brokers = '{brokers}', topic = 'twin.file' }} }}"
        );
        std::fs::write(&path, text).unwrap();
        let line = Jetsink::line("run --until-end -c");
        line.args([path.to_str().unwrap()]).run().await
    };
    from_file("a.toml", "one", &first.brokers())
        .await
        .assert_success();
    let copied = from_file("b.toml", "one", &second.brokers()).await;
    assert_ended(&copied, 78, "would get only some messages");
    from_file("b.toml", "two", &second.brokers())
        .await
        .assert_success();
    // The same file may give its cluster another address.
    from_file("a.toml", "one", &alias).await.assert_success();

    for cluster in [first, second] {
        for topic in ["twin.file", "twin.line"] {
            assert_eq!(cluster.sequences(topic, Isolation::Uncommitted), [1]);
        }
    }
}
