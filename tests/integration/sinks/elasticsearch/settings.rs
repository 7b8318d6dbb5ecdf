//! Mistakes in the settings, which need no server.

use jetsink_harness::{Settings, jetsink};

#[tokio::test]
async fn mistakes_are_refused_with_their_key() {
    let user = "url = 'http://me@127.0.0.1:1'";
    for (keys, cause) in [
        (user.to_owned(), "sink.elasticsearch.index"),
        (format!("{user}\nindex = 'Orders'"), "capital letters"),
        (format!("{user}\nindex = 'a,b'"), "one of"),
        (format!("{user}\nindex = '_all'"), "begins with"),
        (format!("{user}\nindex = 'a-{{timestamp:%T}}'"), "one of"),
        (format!("{user}\nindex = '{{subject}}'"), "any index"),
        (
            format!("{user}\nindex = 'a'\napi_key_env = 'KEY'"),
            "an API key cannot be combined",
        ),
        (
            format!("{user}\nindex = 'a'\ndelete_when = 'true'"),
            "needs id",
        ),
        (
            format!("{user}\nindex = 'a'\nfields.subject = {{ from = 'subject' }}"),
            "writes the field subject itself",
        ),
        (
            format!("{user}\nindex = 'a'\nfields.'payload.a' = {{ from = 'subject' }}"),
            "writes the field payload itself",
        ),
        (
            format!(
                "{user}\nindex = 'a'\nfields = {{ a.from = 'subject', 'a.b'.from = 'subject' }}"
            ),
            "both a value and the object",
        ),
        (
            format!(
                "{user}\nindex = 'a'\nfields.a = {{ from = 'subject', type = 'long', unit = 's' }}"
            ),
            "is not a date type",
        ),
        (
            format!("{user}\nindex = 'a'\nnodes = ['127.0.0.1:2']"),
            "the same scheme as url",
        ),
        (
            format!("{user}\nindex = 'a'\naws_region = 'eu-west-1'"),
            "keep one way to authenticate",
        ),
        (
            "url = 'http://127.0.0.1:1'\nindex = 'a'\npassword_env = 'PASSWORD'".into(),
            "names no user",
        ),
    ] {
        let settings = Settings::parse(&format!(
            "nats.servers = ['127.0.0.1:1']\nconsumer = {{ stream = 'S', durable = 'd' }}\n\
             sink.type = 'elasticsearch'\n[sink.elasticsearch]\n{keys}"
        ));
        let ran = jetsink(&settings, &["check"]).await;
        let output = ran.text() + &ran.err;
        assert!(
            ran.code != Some(0) && output.contains(cause),
            "{keys}: {output}"
        );
    }
}
