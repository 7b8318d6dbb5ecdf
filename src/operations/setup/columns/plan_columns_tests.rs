use jetsink_base::clock::Timestamp;
use jetsink_message::expression::RowExpression;
use jetsink_message::record::follow;
use jetsink_sinks_contract::TableOutline;

use super::existing_tests::table;
use super::plan_columns::{AdditionError, AdditionPlan, AdditionPlanner};
use super::proposal::{MessageSample, SampledField};
use crate::arguments::ColumnFlag;

const NOW: Timestamp = Timestamp(1_798_240_615_000_000_000);
const PAYLOAD: &str = r#"{"id":1,"net":2,"buyer":{"name":"a","isVip":true},"couponCode":"x",
    "total":2.5,"timestamp":"2026-12-26T10:00:00Z","gone":null}"#;

/// The file has lines for `id`, `name` and `total`. `columns` are those of the table.
fn plan(columns: &str, fields: &str) -> Result<AdditionPlan, AdditionError> {
    let parse = |text| ColumnFlag::parse(text).unwrap();
    let fields: Vec<_> = fields.split_whitespace().map(parse).collect();
    let mut sample = MessageSample::default();
    sample.add(PAYLOAD.as_bytes(), NOW);
    for field in &fields {
        let mut result = SampledField::default();
        let steps = field.value.as_path().unwrap().payload_steps().unwrap();
        result.add(follow(PAYLOAD, steps).unwrap_or("null"), NOW, 0);
        sample.results.push((field.value.clone(), result));
    }
    let lines = [
        ("id", "payload.id"),
        ("name", "payload.buyer.name"),
        ("total", "payload.net * 2"),
    ];
    let values = lines.map(|(name, from)| (name.to_owned(), RowExpression::parse(from).unwrap()));
    let planner = AdditionPlanner {
        outline: &TableOutline {
            values: values.into(),
            ..TableOutline::default()
        },
        table: Some(&table(columns)),
        sample: &sample,
        is_bucket: false,
    };
    planner.plan(&fields)
}

fn lines(plan: &AdditionPlan) -> Vec<String> {
    plan.new_lines.iter().map(ToString::to_string).collect()
}

#[test]
fn each_field_with_a_value_and_without_a_column_gets_a_free_name() {
    let plan = plan("id, name, total", "").unwrap();
    let expected = [
        "buyer_is_vip",
        "coupon_code",
        "payload_total",
        "payload_timestamp",
    ];
    assert_eq!(plan.names(), expected);
    assert_eq!(plan.new_lines, plan.columns);
}

#[test]
fn only_the_named_fields_get_lines() {
    let fields =
        "payload.couponCode vip=payload.buyer.isVip later:date=payload.later payload.couponCode";
    assert_eq!(
        lines(&plan("id, name, total", fields).unwrap()),
        [
            r#"coupon_code = { from = "payload.couponCode", type = "text" }"#,
            r#"vip = { from = "payload.buyer.isVip", type = "boolean" }"#,
            r#"later = { from = "payload.later", type = "date" }"#,
        ]
    );
}

#[test]
fn a_plan_completes_what_the_file_or_the_table_has_already() {
    let has_line = plan("id, total", "payload.id").unwrap();
    assert_eq!(has_line.names(), ["id", "name"]);
    assert!(has_line.new_lines.is_empty());

    let has_column = plan("id, name, total, couponCode", "payload.couponCode").unwrap();
    assert_eq!(has_column.names(), ["couponCode"]);
    assert!(has_column.is_in_table("couponCode"));
}

#[test]
fn a_field_needs_a_type_and_a_name_of_its_own() {
    let refusal = |fields| plan("id, name, total", fields).unwrap_err();
    assert!(matches!(
        refusal("payload.gone"),
        AdditionError::UnknownType { .. }
    ));
    assert!(matches!(
        refusal("total=payload.total"),
        AdditionError::NameTaken(_)
    ));
}
