//! The faults for the errors of single documents, and for those of whole requests.

use serde_json::{Value, json};

use super::*;
use std::time::Duration;

/// A value of a document, which the cluster quotes in its errors.
const VALUE: &str = "CANARY";

fn outcome(fault: Option<&Fault>) -> &'static str {
    match fault {
        None => "stored",
        Some(Fault::Refused(_)) => "refused",
        Some(Fault::SinkDown { .. }) => "down",
        Some(Fault::PlaceDown { .. }) => "index down",
        Some(Fault::Throttled { .. }) => "throttled",
        Some(Fault::Transient { .. }) => "unclear",
        Some(Fault::RefusedSomewhere(_) | Fault::MissingReference { .. } | Fault::Deferred) => {
            "unexpected"
        }
    }
}

fn fault_of(template: &str, item: &Value, document: &Value) -> Option<Fault> {
    let body = json!({ "items": [{ "create": item }] }).to_string();
    let item = items(body.as_bytes(), 1).unwrap().pop().unwrap();
    let template = Template::parse(template).unwrap();
    item.fault(&template, "orders-1", document.to_string().as_bytes())
}

fn failed(status: u16, kind: &str, reason: &str) -> Value {
    let reason = format!("{reason} '{VALUE}'");
    json!({ "status": status, "error": { "type": kind, "reason": reason } })
}

#[test]
fn each_error_of_an_item_has_its_fault_and_passes_on_no_value() {
    let illegal = "illegal_argument_exception";
    let cases = [
        (409, "version_conflict_engine_exception", "", "stored"),
        (400, "mapper_parsing_exception", "", "refused"),
        (400, "document_parsing_exception", "", "refused"),
        (400, illegal, "[1:9] mapper [total] cannot", "refused"),
        (400, illegal, "pipeline with id [geo]", "down"),
        (400, illegal, "no write index is defined", "down"),
        (400, "index_closed_exception", "", "down"),
        (404, "index_not_found_exception", "", "down"),
        (403, "security_exception", "", "down"),
        // A full disk has the status of throttling.
        (429, "cluster_block_exception", "", "down"),
        (429, "rejected_execution_exception", "", "throttled"),
        (503, "unavailable_shards_exception", "", "throttled"),
        (400, illegal, "something new", "unclear"),
        // The text of a publisher cannot choose the verdict.
        (400, illegal, "value: pipeline with id [geo]", "unclear"),
        (500, "type with CANARY", "", "unclear"),
    ];
    for (status, kind, reason, expected) in cases {
        let fault = fault_of("orders-1", &failed(status, kind, reason), &json!({}));
        assert_eq!(outcome(fault.as_ref()), expected, "{kind} {reason}");
        assert!(!format!("{fault:?}").contains(VALUE), "{fault:?}");
    }
    assert_eq!(
        fault_of("orders-1", &json!({ "status": 201 }), &json!({})),
        None
    );
}

#[test]
fn a_forbidden_item_names_the_missing_privilege() {
    for (action, advice) in [
        ("data/write/index:op_type/index", "privilege index"),
        ("data/write/delete", "privilege delete"),
        ("admin/auto_create", "privilege create_index"),
        ("admin/mapping/auto_put", "privilege auto_configure"),
        ("data/write/bulk[s]", "privilege create_doc"),
    ] {
        let reason = format!("action [indices:{action}] is unauthorized for user");
        let item = failed(403, "security_exception", &reason);
        let fault = fault_of("orders-1", &item, &json!({})).unwrap();
        assert!(fault.detail().contains(advice), "{fault:?}");
    }
}

#[test]
fn a_refusal_names_the_field() {
    let reason = "failed to parse field [payload.total] of type [long]";
    let item = failed(400, "mapper_parsing_exception", reason);
    let fault = fault_of("orders-1", &item, &json!({})).unwrap();
    assert!(
        fault.detail().ends_with("in field payload.total"),
        "{fault:?}"
    );
}

#[test]
fn with_a_template_only_one_index_is_down_and_its_name_shows_no_value() {
    let item = failed(400, "index_closed_exception", "");
    let fault = fault_of("orders-{payload.shop}", &item, &json!({}));
    assert_eq!(outcome(fault.as_ref()), "index down");
    assert!(!format!("{fault:?}").contains("orders-1"), "{fault:?}");
}

#[test]
fn the_field_limit_refuses_only_a_document_that_is_too_wide_by_itself() {
    let item = failed(
        400,
        "illegal_argument_exception",
        "Limit of total fields [6]",
    );
    let narrow = json!({ "a": 1 });
    let wide = json!({ "a": 1, "b": 1, "c": 1, "d": 1, "e": 1 });
    assert_eq!(
        outcome(fault_of("orders-1", &item, &narrow).as_ref()),
        "down"
    );
    assert_eq!(
        outcome(fault_of("orders-1", &item, &wide).as_ref()),
        "refused"
    );
}

#[test]
fn a_response_without_all_items_confirms_nothing() {
    let cases = [
        (r#"{"items":[]}"#, "unclear"),
        (r#"{"items":[{"create":{"status":201}}"#, "unclear"),
        ("<html>", "down"),
    ];
    for (body, expected) in cases {
        let fault = items(body.as_bytes(), 1).err();
        assert_eq!(outcome(fault.as_ref()), expected, "{body}");
    }
}

#[test]
fn each_status_of_a_whole_request_has_its_fault() {
    let cases = [
        (413, "refused"),
        (429, "throttled"),
        (503, "throttled"),
        (403, "down"),
        (302, "down"),
        (404, "down"),
        (502, "unclear"),
    ];
    let retry_after = Some(Duration::from_secs(3));
    for (status, expected) in cases {
        let error = RequestError::Status {
            status,
            error: ServerError::of_response(b"<html>CANARY</html>"),
            retry_after,
        };
        let fault = error.into_cluster_fault();
        assert_eq!(outcome(Some(&fault)), expected, "{status}");
        assert!(!fault.detail().contains(VALUE), "{fault:?}");
        let is_retried = matches!(expected, "throttled" | "unclear");
        assert_eq!(fault.retry_after(), retry_after.filter(|_| is_retried));
    }
}

#[test]
fn documents_that_an_ingest_pipeline_drops_are_counted_once() {
    let item = |result| json!({ "create": { "status": 200, "result": result } });
    let body = json!({ "items": [item("noop"), item("created"), item("noop")] }).to_string();
    let diverted = DivertedDocuments::default();
    diverted.count(&items(body.as_bytes(), 3).unwrap());
    let notice = jetsink_delivery::SinkNotice::Discarded { messages: 2 };
    assert_eq!(diverted.dropped.take_notice(), Some(notice));
    assert_eq!(diverted.dropped.take_notice(), None);
}
