//! Archives meet ordinary changes: moved files, a second format, a compaction and a retention job.

use std::fs;

use jetsink_harness::servers::Bucket;
use jetsink_harness::shell::{Shell, assert_ended, durable};
use jetsink_harness::{CommandOutput, ServerKind, sequences};
use serde_json::{Value, json};

use super::changes::support::{accepting, entry, refused};

const RUN: &str = "jetsink run --stream ORDERS --until-end";
const UNINDEXED: &str = "but no index";

async fn shell_with_orders() -> Shell {
    let shell = Shell::new(ServerKind::New).await;
    shell.publish("orders.eu", 20).await;
    shell
}

#[track_caller]
fn assert_stored_quietly(ran: &CommandOutput, count: u32) {
    assert_ended(ran, 0, &format!("complete: {count} stored"));
    assert!(!ran.err.to_lowercase().contains("warn"), "{}", ran.err);
}

#[tokio::test]
async fn moved_segments_are_refused_with_the_flag_that_continues() {
    for (settings, keeps_durable) in [
        ("", true),
        ("--set sink.file.partition=subject", false),
        ("--set sink.file.compression=gzip", false),
    ] {
        let shell = shell_with_orders().await;
        shell.publish("orders.us", 2).await;
        let old = durable(&shell.run(&format!("{RUN} --to old {settings}")).await);
        shell
            .run("mkdir new && mv old/* new")
            .await
            .assert_success();
        shell.publish("orders.eu", 5).await;
        let flag = if keeps_durable {
            format!("--durable {old}")
        } else {
            let request = format!("CONSUMER.DELETE.ORDERS.{old}");
            shell.client.api(&request, &Value::Null).await;
            "--from-sequence 23".to_owned()
        };

        let check = format!("jetsink check --connect --stream ORDERS --to new {settings} >&2");
        for line in [check, format!("{RUN} --to new {settings}")] {
            refused(&shell, &line, "replay").await;
            assert_ended(&shell.run(&line).await, 78, &flag);
        }

        assert_stored_quietly(
            &shell
                .run(&format!("{RUN} --to new {settings} {flag}"))
                .await,
            5,
        );
        assert_eq!(sequences(&shell.path("new")), Vec::from_iter(1..=27));
    }
}

#[tokio::test]
async fn a_file_for_moved_text_segments_is_refused_with_the_durable_that_continues() {
    let shell = shell_with_orders().await;
    let old = durable(&shell.run(&format!("{RUN} --to old --format text")).await);
    let init = "mkdir new && mv old/* new && jetsink init --stream ORDERS --to new --format text";
    assert_ended(&shell.run(init).await, 0, UNINDEXED);
    let run = "jetsink run --until-end --dlq-init";
    refused(&shell, run, "replay").await;
    assert_ended(&shell.run(run).await, 78, &old);
}

#[tokio::test]
async fn the_segments_of_an_earlier_or_another_stream_are_no_obstacle() {
    let shell = shell_with_orders().await;
    assert_stored_quietly(&shell.run(&format!("{RUN} --to old")).await, 20);
    shell.client.api("STREAM.DELETE.ORDERS", &Value::Null).await;
    for name in ["ORDERS", "ORDER"] {
        let subject = name.to_lowercase();
        let stream = json!({ "name": name, "subjects": [subject] });
        shell.client.create_stream(&stream).await;
        shell.publish(&subject, 3).await;
        let line = format!(
            "mkdir {name} && cp old/* {name} && jetsink run --stream {name} --to {name} --until-end"
        );
        assert_stored_quietly(&shell.run(&line).await, 3);
    }
}

#[tokio::test]
async fn the_refusal_of_a_moved_directory_names_the_durable_that_continues() {
    for format in ["ndjson", "parquet"] {
        let shell = shell_with_orders().await;
        let run = format!("{RUN} --format {format}");
        let flag = format!(
            "--durable {}",
            durable(&shell.run(&format!("{run} --to old")).await)
        );
        shell.publish("orders.eu", 5).await;
        assert_ended(
            &shell.run(&format!("mv old new && {run} --to new")).await,
            78,
            &flag,
        );
        assert_stored_quietly(&shell.run(&format!("{run} --to new {flag}")).await, 5);
        let other_record = shell.run(&format!("{RUN} --to new --format text")).await;
        assert_ended(&other_record, 78, "a directory of its own");
        assert!(!other_record.err.contains(&flag), "{}", other_record.err);
    }
}

/// The `find` command of a guide, for this directory.
fn retention_job(guide: &str, directory: &str) -> String {
    let line = guide
        .lines()
        .find(|line| line.starts_with("find "))
        .unwrap();
    let (_, conditions) = line.split_once(" -name ").unwrap();
    format!("find {directory} -name {conditions}")
}

#[tokio::test]
async fn a_start_refreshes_the_state_files_and_the_jobs_of_the_guides_spare_them() {
    for (format, guide) in [
        (
            "ndjson",
            include_str!("../../../../docs/guides/file-sink.md"),
        ),
        (
            "parquet",
            include_str!("../../../../docs/guides/object-storage.md"),
        ),
    ] {
        let shell = shell_with_orders().await;
        let run = format!("{RUN} --to out --format {format}");
        assert_stored_quietly(&shell.run(&run).await, 20);
        let files = async |condition: &str| {
            let listed = shell
                .run(&format!("find out -type f {condition} | sort"))
                .await;
            String::from_utf8(listed.out).unwrap()
        };
        let state = files("-path 'out/.jetsink/*'").await;
        let age = "find out -type f -exec touch -t 202001010000 {} +";
        let job = format!("{age} && {}", retention_job(guide, "out"));
        shell.run(&job).await.assert_success();
        assert_eq!(files("").await, state);

        shell.publish("orders.eu", 1).await;
        assert_stored_quietly(&shell.run(&run).await, 1);
        assert_eq!(files("-mtime +1").await, "");
    }
}

fn to_bucket(bucket: &Bucket, prefix: &str, format: &str) -> String {
    format!(
        "--to s3://events/{prefix} --set sink.object_store.format={format} --set sink.object_store.endpoint={} \
         --set sink.object_store.access_key_id=jetsink --set sink.object_store.secret_access_key_file={}",
        bucket.endpoint(),
        bucket.key().display()
    )
}

#[tokio::test]
async fn a_second_format_at_one_url_is_refused_by_the_check_and_at_its_start() {
    let (shell, bucket) = tokio::join!(shell_with_orders(), Bucket::start());
    let condition = "--set transform.where=true";
    for (number, (first, prefix, second, is_mixed)) in [
        ("", "a", "--subject orders.eu", true),
        ("", "a/", condition, true),
        ("", "b", "", false),
        ("--subject orders.us", "a", "--subject orders.eu", false),
        (condition, "a", condition, false),
    ]
    .into_iter()
    .enumerate()
    {
        let init = |name: &str, prefix, format, flags| {
            let to = to_bucket(&bucket, prefix, format);
            format!(
                "jetsink init --stream ORDERS --durable {name} {to} {flags} -o {number}/{name}.toml"
            )
        };
        let (lines, columns) = (
            init("lines", "a", "ndjson", first),
            init("columns", prefix, "parquet", second),
        );
        shell
            .run(&format!("mkdir {number} && {lines} && {columns}"))
            .await
            .assert_success();
        let checked = shell.run(&format!("jetsink check -c {number}")).await;
        if is_mixed {
            assert_ended(&checked, 78, "with another format");
        } else {
            assert!(!checked.assert_success().combined().contains("warning"));
        }
    }

    let run = async |durable: &str, format| {
        let to = to_bucket(&bucket, "a", format);
        shell
            .run(&format!(
                "{RUN} --durable {durable} {to} --set delivery.batch_size=5"
            ))
            .await
    };
    assert_stored_quietly(&run("first", "ndjson").await, 20);
    assert_stored_quietly(&run("again", "ndjson").await, 20);
    assert_ended(&run("second", "parquet").await, 78, "accept=other_format");
    // Otherwise each format would have only some of the durable's messages.
    shell.publish("orders.eu", 5).await;
    let changed = run("first", "parquet").await;
    let accepted = accepting("first", &entry(&changed.err, "destination_changed"));
    assert_stored_quietly(&run(&accepted, "parquet").await, 5);
}

#[tokio::test]
async fn foreign_data_files_refuse_only_a_successor_of_another_durable() {
    let (shell, bucket) = tokio::join!(shell_with_orders(), Bucket::start());
    let to = to_bucket(&bucket, "lake", "parquet");
    let write = |objects: &std::path::Path| {
        fs::create_dir_all(objects.join("lake")).unwrap();
        fs::write(objects.join("lake/compacted.ndjson"), "other").unwrap();
    };
    bucket.edit(write).await;
    for stored in [20, 0] {
        let ran = shell.run(&format!("{RUN} {to} --durable first")).await;
        assert_stored_quietly(&ran, stored);
    }

    let second = format!("{RUN} {to} --durable second");
    let check = format!("jetsink check --connect --stream ORDERS {to} --durable second");
    let listed = refused(&shell, &check, "replay").await;
    assert_ended(&shell.run(&second).await, 78, "lake/compacted.ndjson");
    assert_stored_quietly(&shell.run(&accepting(&second, &listed)).await, 20);
}

#[tokio::test]
async fn another_layout_or_format_of_a_bucket_is_refused() {
    let (shell, bucket) = tokio::join!(shell_with_orders(), Bucket::start());
    let to = to_bucket(&bucket, "lake", "parquet");
    assert_stored_quietly(&shell.run(&format!("{RUN} {to}")).await, 20);
    let flat = format!("{RUN} {to} --durable flat --set sink.object_store.partition=none");
    assert_ended(&shell.run(&flat).await, 78, "a change of partition");
    let lines = format!("{RUN} {}", to_bucket(&bucket, "lake", "ndjson"));
    refused(&shell, &lines, "destination_changed").await;
}

#[tokio::test]
async fn the_check_names_subjects_outside_all_encryption_rules() {
    let shell = shell_with_orders().await;
    let keygen = "jetsink keygen --algorithm x25519 --key-id k --output k.key --public k.pub";
    shell.run(keygen).await.assert_success();
    for (subject, is_named) in [("orders.*", true), ("orders.>", false)] {
        let rules = format!(
            r#"[{{subject="{subject}", recipients=[{{key_id="k", public_key_file="k.pub"}}]}}]"#
        );
        let check = format!(
            "jetsink check --connect --stream ORDERS --to out --set 'encryption.rules={rules}'"
        );
        let checked = shell.run(&check).await.combined();
        assert!(checked.contains("stream_state"), "{checked}");
        assert_eq!(
            checked.contains("orders.> can match no encryption rule"),
            is_named,
            "{checked}"
        );
    }
}
