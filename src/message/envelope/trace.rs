//! The trace that a message belongs to, as the producer named it (<https://www.w3.org/TR/trace-context/>).

use super::Headers;

/// The header that names the trace and the step of the producer.
pub const TRACEPARENT: &str = "traceparent";

/// A valid `traceparent`, such as `00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01`. It has only digits, so a log can show it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TraceParent<'a>(&'a str);

/// A step of a trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SpanIds {
    /// The trace.
    pub trace: u128,
    /// The step in it, such as the one in which the producer published the message.
    pub step: u64,
}

impl<'a> TraceParent<'a> {
    /// Reads the header of a message. `None` without one, or if it is not valid.
    #[must_use]
    pub fn of(headers: &'a Headers) -> Option<Self> {
        let text = std::str::from_utf8(headers.all_ignoring_case(TRACEPARENT).next()?).ok()?;
        let parts: Vec<_> = text.split('-').collect();
        let [version, trace, step, flags] = parts[..] else {
            return None;
        };
        let is_hex = |part: &str, length| {
            part.len() == length
                && part
                    .bytes()
                    .all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'))
        };
        let is_nonzero = |part: &str| part.bytes().any(|digit| digit != b'0');
        let is_valid = version == "00"
            && (is_hex(trace, 32) && is_nonzero(trace))
            && (is_hex(step, 16) && is_nonzero(step))
            && is_hex(flags, 2);
        is_valid.then_some(Self(text))
    }

    /// The whole value.
    #[must_use]
    pub const fn as_str(self) -> &'a str {
        self.0
    }

    /// The ids, if the producer sends this trace to a collector.
    #[must_use]
    pub fn sampled(self) -> Option<SpanIds> {
        let mut parts = self.0.split('-');
        let _version = parts.next();
        let trace = u128::from_str_radix(parts.next()?, 16).ok()?;
        let step = u64::from_str_radix(parts.next()?, 16).ok()?;
        let is_sampled = u8::from_str_radix(parts.next()?, 16).ok()? & 1 == 1;
        is_sampled.then_some(SpanIds { trace, step })
    }

    /// The id of the trace, 32 hexadecimal digits.
    #[must_use]
    pub fn trace_id(self) -> &'a str {
        self.0.split('-').nth(1).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_sampled_trace_gets_a_span() {
        for (flags, is_sampled) in [("01", true), ("03", true), ("00", false), ("02", false)] {
            let mut headers = Headers::new();
            headers.append("traceparent", format!("00-{:032x}-{:016x}-{flags}", 10, 11));
            let ids = TraceParent::of(&headers).and_then(TraceParent::sampled);
            assert_eq!(
                ids,
                is_sampled.then_some(SpanIds {
                    trace: 10,
                    step: 11
                }),
                "{flags}"
            );
        }
    }

    #[test]
    fn only_a_valid_value_names_a_trace() {
        let valid = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
        for (value, trace) in [
            (valid.to_owned(), Some("0af7651916cd43dd8448eb211c80319c")),
            (valid.to_uppercase(), None),
            (format!("{valid}-00"), None),
            (
                valid.replace("0af7651916cd43dd8448eb211c80319c", &"0".repeat(32)),
                None,
            ),
            (valid.replace("b7ad", "CANA"), None),
            (String::new(), None),
        ] {
            let mut headers = Headers::new();
            headers.append("Traceparent", value.clone());
            assert_eq!(
                TraceParent::of(&headers).map(TraceParent::trace_id),
                trace,
                "{value}"
            );
        }
        assert_eq!(TraceParent::of(&Headers::new()), None);
    }
}
