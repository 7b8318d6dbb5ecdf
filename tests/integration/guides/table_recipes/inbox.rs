//! Set-ups from before the setting `ledger`: a trigger on jetsink's table fills the application's.

use jetsink_harness::servers::Postgres;

use super::database::{Database, messages, write};

const INBOX: &str = r#"[sink.postgres]
table = "inbox"

[sink.postgres.columns]
id = { from = "payload.id", type = "integer" }
status = { from = "payload.status", type = "text" }"#;
const INSERT: &str = "CREATE FUNCTION insert_order() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
  INSERT INTO orders (id, status) VALUES (NEW.id, NEW.status);
  RETURN NULL;
END $$;
CREATE TRIGGER forward AFTER INSERT ON inbox FOR EACH ROW EXECUTE FUNCTION insert_order();";
const MIRROR: &str = "CREATE FUNCTION mirror_order() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
  IF NEW.deleted THEN
    DELETE FROM orders WHERE id = NEW.id;
  ELSE
    INSERT INTO orders (id, status) VALUES (NEW.id, NEW.status)
      ON CONFLICT (id) DO UPDATE SET status = NEW.status;
  END IF;
  RETURN NULL;
END $$;
CREATE TRIGGER forward AFTER INSERT OR UPDATE ON inbox FOR EACH ROW EXECUTE FUNCTION mirror_order();";
const PATCH: &str = "CREATE FUNCTION patch_orders() RETURNS trigger LANGUAGE plpgsql AS $$ DECLARE change record; BEGIN
  FOR change IN SELECT * FROM batch ORDER BY stream_sequence LOOP
    UPDATE orders SET (status) = (SELECT status FROM jsonb_populate_record(orders, change.patch)) WHERE id = change.id;
    IF NOT FOUND THEN
      INSERT INTO orders (id, status) VALUES (change.id, change.status);
    END IF;
  END LOOP;
  RETURN NULL;
END $$;
CREATE TRIGGER forward AFTER INSERT ON inbox REFERENCING NEW TABLE AS batch EXECUTE FUNCTION patch_orders();";
const TABLES: &str = "DROP TABLE IF EXISTS inbox, orders; \
    CREATE TABLE orders (id bigint PRIMARY KEY, status text CHECK (status <> 'bad'))";

#[tokio::test]
async fn the_triggers_apply_each_message_once() {
    let database = Database::Postgres(Postgres::start().await);
    let keyed = INBOX.replace(
        "table =",
        "key = ['id']\ndelete_when = '!has(payload.status)'\ntable =",
    );
    let with_patch = format!("{INBOX}\npatch = {{ from = 'payload', type = 'json' }}");
    let changes = messages(
        1,
        &[
            r#"{"id":1,"status":"new"}"#,
            r#"{"id":2,"status":"new"}"#,
            r#"{"id":3,"status":"bad"}"#,
            r#"{"id":1}"#,
            r#"{"id":2,"status":null}"#,
        ],
    );
    for (settings, trigger, count, expected) in [
        (INBOX, INSERT, 3, &["1|new", "2|new"][..]),
        (keyed.as_str(), MIRROR, 4, &["2|new"][..]),
        (with_patch.as_str(), PATCH, 5, &["1|new", "2|"][..]),
    ] {
        database.sql(TABLES).await;
        let sink = database.open(settings, "ORDERS").await;
        database.sql(trigger).await;
        for batch in [&changes[..3], &changes[..count], &changes[..3]] {
            write(&*sink, batch.to_vec(), &[(3, "orders_status_check")]).await;
        }
        let rows = database.sql("SELECT * FROM orders ORDER BY id").await;
        assert_eq!(rows, expected, "{trigger}");
    }
}

#[tokio::test]
async fn a_batch_with_a_redelivery_and_mixed_sizes_is_inserted_in_order() {
    let database = Database::Postgres(Postgres::start().await);
    let sink = database.open(INBOX, "ORDERS").await;
    database.sql("ALTER TABLE inbox ADD position serial").await;
    let payload = |id: usize| {
        format!(
            r#"{{"id":{id},"status":"{}"}}"#,
            "x".repeat(id * 761 % 1900)
        )
    };
    let payloads: Vec<_> = (1..=500).map(payload).collect();
    let batch = messages(1, &payloads.iter().map(String::as_str).collect::<Vec<_>>());
    write(&*sink, batch[..1].to_vec(), &[]).await;
    write(&*sink, batch, &[]).await;
    let ids = database.sql("SELECT id FROM inbox ORDER BY position").await;
    assert_eq!(ids, (1..=500).map(|id| id.to_string()).collect::<Vec<_>>());
}
