//! The declared types of parameters in PostgreSQL, for the statements of `statement_types.txt`.

use jetsink_diagnostics::{Code, Level};
use jetsink_disposition::Fault;
use jetsink_harness::servers::Postgres;
use jetsink_harness::{Rig, jetsink};

use super::{Database, messages, write_all};

const TABLE: &str = "t (id integer UNIQUE, i integer, s smallint, l bigint, n numeric(12,2), x text, j jsonb, u uuid)";
const ROW: &str = "INSERT INTO t VALUES (1, 10, 10, 10, 10, '4711')";

/// Returns the setting and the JSON value for a parameter such as `decimal 2.5`.
fn parameter(name: &str, position: usize, text: &str) -> (String, String) {
    let (declared, value) = text.split_once(' ').unwrap_or(("none", "null"));
    let declared = match declared {
        "none" => String::new(),
        declared => format!(", type = '{declared}'"),
    };
    let setting = format!("columns.{name} = {{ from = 'payload[{position}]'{declared} }}");
    (
        if text.is_empty() {
            String::new()
        } else {
            setting
        },
        value.to_owned(),
    )
}

/// Runs one line of the table, and asserts its result and its warning.
async fn assert_case(database: &Database, sequence: u64, line: &str) {
    let fields: Vec<_> = line.split(';').map(str::trim).collect();
    let [statement, a, b, column, expected, cast, ..] = fields[..] else {
        panic!("too few fields: {line}");
    };
    let (a_setting, a) = parameter("a", 0, a);
    let (b_setting, b) = parameter("b", 1, b);
    let recipe = format!(
        "[sink.postgres]\nledger = 'applied'\nsql = [\"{statement}\"]\n{a_setting}\n{b_setting}"
    );
    database.sql("DELETE FROM t").await;
    if !statement.starts_with("INSERT") {
        database.sql(ROW).await;
    }

    let sink = database.open(&recipe, "ORDERS").await;
    let failed = write_all(&*sink, messages(sequence, &[&format!("[{a}, {b}]")])).await;
    let result = match &failed[..] {
        [] => database
            .sql(&format!("SELECT {column} FROM t"))
            .await
            .concat(),
        [(_, Fault::Refused(_))] => "refused".to_owned(),
        failed => panic!("{line}: {failed:?}"),
    };
    assert_eq!(result, expected, "{line}");

    let mut findings = database.findings(&recipe, "ORDERS").await;
    findings.retain(|finding| finding.code == Code::ParameterType);
    assert_eq!(
        findings.len(),
        usize::from(!cast.is_empty()),
        "{line}: {findings:?}"
    );
    for finding in findings {
        assert!(
            finding.level == Level::Info && finding.text().contains(cast),
            "{line}: {finding:?}"
        );
    }
}

#[tokio::test]
async fn postgres_gives_each_ordinary_statement_its_result_or_names_the_cast() {
    let database = Database::Postgres(Postgres::start().await);
    database.create(TABLE).await;
    database.sql("CREATE VIEW t_json AS TABLE t").await;
    let lines = include_str!("statement_types.txt").lines();
    let cases: Vec<_> = lines
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        .collect();
    assert!(cases.len() >= 40);
    for (sequence, line) in (1..).zip(cases) {
        Box::pin(assert_case(&database, sequence, line)).await;
    }
}

#[tokio::test]
async fn postgres_is_probed_once_for_each_connection_and_the_log_warns_once() {
    let server = Postgres::start().await;
    server.sql(&format!("CREATE TABLE {TABLE}; {ROW}")).await;
    let database = Database::Postgres(server);
    let rig = Rig::start().await;
    let recipe = "[sink.postgres]\nledger = 'applied'\nsql = ['UPDATE t SET i = i - :a']\n\
        columns.a = { from = 'payload', type = 'decimal' }";
    let mut settings = database.pipeline(&rig, recipe);
    settings.set("delivery.batch_size", 1);
    rig.client
        .publish_many("src.a", vec![b"1".to_vec(); 10])
        .await;

    let ran = jetsink(&settings, &["run", "--until-end"])
        .await
        .assert_success();
    let warnings: Vec<_> = ran
        .err
        .lines()
        .filter(|line| line.contains(":a::integer"))
        .collect();
    assert!(
        matches!(warnings[..], [line] if line.contains("WARN")),
        "{ran:?}"
    );
    assert_eq!(database.sql("SELECT i FROM t").await, ["0"]);
    let Database::Postgres(server) = &database else {
        unreachable!();
    };
    // The review and the check at the start have a connection each.
    assert!(
        server.log().matches("integer - xml").count() <= 3,
        "{}",
        server.log()
    );
}
