//! The faults for the responses of a plug-in.

use jetsink_base::reason::ReasonCode;

use super::*;

fn respond(line: &str) -> Result<Response, PluginError> {
    parse_response(line.as_bytes(), 7, 2, &Redaction::of(&[]))
}

fn fault_of_batch(fields: &str) -> Fault {
    match respond(&format!(r#"{{"batch":7,{fields}}}"#)).unwrap() {
        Response::Failed(failure) => failure.fault(),
        Response::Results(results) => panic!("{results:?}"),
    }
}

#[test]
fn each_verdict_has_its_fault_without_the_text_of_the_plug_in() {
    let refusal = Refusal {
        reason: ReasonCode::SinkRefused,
        detail: "the plug-in refused the record (ORA-00060)".into(),
    };
    let throttling = Fault::Throttled {
        detail: "the plug-in reports that its destination is busy".into(),
        retry_after: Some(Duration::from_millis(1500)),
    };
    let cases = [
        (
            r#""refused":"CANARY","code":"ORA-00060""#,
            Fault::Refused(refusal),
        ),
        (r#""throttled":"CANARY","retry_after_ms":1500"#, throttling),
        (
            r#""retry":"CANARY","code":1213"#,
            Fault::transient("the plug-in asks for a retry (1213)"),
        ),
        (
            r#""down":"CANARY","code":"a CANARY in the wrong field""#,
            Fault::sink_down("the plug-in reports that its destination is down"),
        ),
    ];
    for (fields, fault) in cases {
        assert_eq!(fault_of_batch(fields), fault);
    }
}

#[test]
fn each_record_can_have_its_own_verdict() {
    let response = respond(r#"{"batch":7,"results":["stored",{"refused":"why"}],"new":1}"#);
    let Ok(Response::Results(results)) = response else {
        panic!("{response:?}");
    };
    let kinds = results.iter().map(|result| Some(result.as_ref()?.kind));
    assert_eq!(Vec::from_iter(kinds), [None, Some(FailureKind::Refused)]);
}

#[test]
fn a_broken_response_is_unclear_and_confirms_nothing() {
    let cases = [
        (
            r#"{"batch":6,"results":["stored","stored"]}"#,
            "another batch number",
        ),
        (r#"{"batch":7,"results":["stored"]}"#, "1 for a batch of 2"),
        (r#"{"batch":7,"results":["stored","CANARY"]}"#, "item 2"),
        (
            r#"{"batch":7,"results":[{"retry":"","down":""},"stored"]}"#,
            "item 1",
        ),
        (
            r#"{"batch":7,"results":["stored","stored"],"down":""}"#,
            "exactly one",
        ),
        (r#"{"batch":7,"refused":"","retry":""}"#, "exactly one"),
        (r#"{"batch":7}"#, "exactly one"),
        (r#"{"batch":"CANARY"}"#, "a stray line"),
        (r#"[7,["stored","stored"]]"#, "not a JSON object"),
        ("CANARY", "a stray line of 6 bytes"),
    ];
    for (line, cause) in cases {
        let fault = Fault::from(respond(line).unwrap_err());
        assert!(matches!(fault, Fault::Transient { .. }), "{fault:?}");
        assert!(fault.detail().contains(cause), "{line}: {fault:?}");
        assert!(!fault.detail().contains("CANARY"), "{fault:?}");
    }
}

#[test]
fn a_greeting_needs_a_known_version_and_guarantee() {
    let greet = |line: &str| parse_greeting(line.as_bytes());
    let with_mark = greet("\u{feff}{\"protocol\":1,\"guarantee\":\"effectively_once\"}");
    assert_eq!(with_mark.unwrap(), Guarantee::EffectivelyOnce);
    let without_guarantee = greet(r#"{"protocol":1}"#);
    assert!(matches!(
        without_guarantee,
        Err(PluginError::UnknownGuarantee)
    ));
    let later = greet(r#"{"protocol":2,"guarantee":"at_least_once"}"#);
    assert!(matches!(later, Err(PluginError::UnknownProtocol)));
}
