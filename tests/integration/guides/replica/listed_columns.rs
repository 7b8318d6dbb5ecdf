//! When a replica follows its source, and when it stores only the columns that its file lists.

use jetsink_harness::shell::assert_ended;
use serde_json::json;

use super::Replica;
use crate::guides::table_recipes::database::Database;

#[tokio::test]
async fn a_replica_follows_its_source_and_must_choose_if_it_lists_more_than_its_key() {
    let replica = Replica::of_users(Database::sqlite(), "name text, phone text").await;
    let insert = async |id: u32| {
        let row = json!({ "id": id, "name": "Bo", "phone": "22" });
        replica.change("public.users", "c", row).await;
        replica
            .command("jetsink run -c pipelines --until-end")
            .await
    };
    replica.edit("users", |text| {
        text.replace("follow_source = true", "#choice")
    });
    insert(2).await.assert_success();

    replica.edit("users", |text| {
        text.replace("\"payload.id\"", "\"payload.id\"\nname = \"payload.name\"")
    });
    assert_ended(&insert(3).await, 78, "follow_source");
    assert_eq!(replica.users().await, ["1|Ada|", "2|Bo|22"]);

    replica.edit("users", |text| {
        text.replace("#choice", "follow_source = false")
    });
    insert(4).await.assert_success();
    assert_eq!(
        replica.users().await,
        ["1|Ada|", "2|Bo|22", "3|Bo|", "4|Bo|"]
    );
}
