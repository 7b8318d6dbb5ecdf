//! "Deletes and filters" in docs/guides/transform.md.

use serde_json::json;

use super::blocks;
use super::examples::guide;
use crate::support::ServerKind;
use crate::support::shell::Shell;

#[tokio::test]
async fn a_delete_with_excluded_values_gets_one_warning_unless_a_rule_empties_it() {
    let shell = Shell::new(ServerKind::New).await;
    for (id, tenant) in [(1, "a"), (2, "b"), (3, "b")] {
        let row = json!({ "id": id, "tenant": tenant, "email": format!("{id}@{tenant}.example") });
        for event in [
            json!({ "op": "c", "after": row }),
            json!({ "op": "d", "before": row }),
        ] {
            shell
                .client
                .publish("orders.users", event.to_string())
                .await;
        }
    }
    let page = guide("transform");
    let emptying = blocks(
        page.split_once("### Deletes and filters").unwrap().1,
        "toml",
    )[0];
    let (with_keep, _) = emptying.split_once("payload = ").unwrap();
    let with_where = |condition| {
        format!("transform = {{ where = '{condition}', rules = [{{ decode = 'debezium' }}] }}")
    };
    let cases = [
        (with_keep.to_owned(), 1, 2),
        (with_where("payload.id == 1"), 1, 2),
        (with_where("payload.id > 0"), 0, 4),
        (emptying.to_owned(), 0, 0),
    ];
    for (number, (transform, warnings, values_of_b)) in cases.into_iter().enumerate() {
        let configuration = format!(
            "nats.servers = ['{}']\nsink.type = 'stdout'\n\
             consumer = {{ stream = 'ORDERS', durable = 'd{number}', mode = 'create_if_missing' }}\n{transform}",
            shell.server.url()
        );
        std::fs::write(shell.path("jetsink.toml"), configuration).unwrap();
        for command in ["jetsink export", "jetsink run --until-end"] {
            let ran = shell.run(command).await.assert_success();
            let counts = ["#deletes-and-filters", "@a.example", "@b.example"]
                .map(|text| ran.combined().matches(text).count());
            assert_eq!(
                counts,
                [warnings, 2, values_of_b],
                "{transform}\n{}",
                ran.combined()
            );
        }
    }

    let keyed = "jetsink run --stream ORDERS --subject orders.users --to sqlite:db --key subject --until-end \
        --where 'payload.id == 1' --set 'transform.rules=[{decode=\"debezium\"}]'";
    let refused = shell.run(keyed).await;
    assert_eq!(refused.code, Some(78), "{}", refused.err);
    assert!(!shell.path("db").exists());
    let mut words = refused.err.split([' ', '\n', '=', '"', '\'']);
    let token = words.find(|word| word.starts_with("old_rows_kept:"));
    let accepted = format!(
        "{keyed} --set consumer.accept={}",
        token.expect(&refused.err)
    );
    let ran = shell.run(&accepted).await.assert_success();
    assert!(!ran.err.contains("#deletes-and-filters"), "{}", ran.err);
}
