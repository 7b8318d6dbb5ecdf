//! Named crash points, for the crash tests. Without the feature `testing`, they do nothing.
//!
//! `JETSINK_FAILPOINT=name` ends the process at once at the first pass through that point, `name:3` at the third. With
//! `name:hang` the thread stops there and never continues. With `name:panic` the first
//! pass panics.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

struct Armed {
    name: String,
    /// Passes until the end; 0 = the point blocks.
    left: AtomicU64,
    panics: bool,
}

static ARMED: OnceLock<Option<Armed>> = OnceLock::new();

/// Passes the crash point `name`. Ends the process if `JETSINK_FAILPOINT` asks for it at this pass.
#[inline]
pub fn hit(name: &str) {
    if cfg!(feature = "testing") {
        pass(name);
    }
}

fn pass(name: &str) {
    let armed = ARMED.get_or_init(|| parse(&std::env::var("JETSINK_FAILPOINT").ok()?));
    let Some(armed) = armed.as_ref().filter(|armed| armed.name == name) else {
        return;
    };
    match armed.left.fetch_sub(1, Ordering::SeqCst) {
        0 if !armed.panics => loop {
            std::thread::park();
        },
        1 if armed.panics => std::panic::resume_unwind(Box::new("a crash point")),
        1 => std::process::abort(),
        _ => {}
    }
}

fn parse(text: &str) -> Option<Armed> {
    let (name, count) = match text.split_once(':') {
        Some((name, "hang")) => (name, 0),
        Some((name, "panic")) => (name, 1),
        Some((name, count)) => (name, count.parse().ok().filter(|count| *count > 0)?),
        None => (text, 1),
    };
    Some(Armed {
        name: name.into(),
        left: AtomicU64::new(count),
        panics: text.ends_with(":panic"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_point_is_named_with_or_without_a_count() {
        let armed = parse("file.before_write:3").unwrap();
        assert_eq!(
            (armed.name.as_str(), armed.left.into_inner()),
            ("file.before_write", 3)
        );
        assert_eq!(parse("file.before_write").unwrap().left.into_inner(), 1);
        assert!(parse("file.before_write:0").is_none());
    }
}
