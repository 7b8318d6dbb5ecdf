//! The place in a message that an error is about.

use std::fmt;

/// Where in a message the cause of a rejection is. A dead letter has it as text, such as `byte:17`
/// (docs/reference/formats.md#dead-letters).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Position {
    /// The offset in the body at which parsing stopped.
    Byte(usize),
    /// The offset of the first byte of the body that is beyond a limit.
    Excess(usize),
    /// A JSON pointer into the body, such as `/items/0`. `*` stands for a name that could be data.
    Pointer(String),
    /// A path as the configuration has it, such as `payload.items[0]`.
    Path(String),
    /// The name of a header.
    Header(String),
}

impl Position {
    /// Reads the text form. `None` also for a kind that a later version has added.
    pub fn parse(text: &str) -> Option<Self> {
        let (kind, value) = text.split_once(':')?;
        Some(match kind {
            "byte" => Self::Byte(value.parse().ok()?),
            "excess" => Self::Excess(value.parse().ok()?),
            "pointer" => Self::Pointer(value.to_owned()),
            "path" => Self::Path(value.to_owned()),
            "header" => Self::Header(value.to_owned()),
            _ => return None,
        })
    }
}

impl fmt::Display for Position {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Byte(offset) => write!(formatter, "byte:{offset}"),
            Self::Excess(offset) => write!(formatter, "excess:{offset}"),
            Self::Pointer(pointer) => write!(formatter, "pointer:{pointer}"),
            Self::Path(path) => write!(formatter, "path:{path}"),
            Self::Header(name) => write!(formatter, "header:{name}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_form_is_read_back_and_an_unknown_kind_is_ignored() {
        for (position, text) in [
            (Position::Byte(17), "byte:17"),
            (Position::Excess(8), "excess:8"),
            (Position::Pointer("/a:b/0".into()), "pointer:/a:b/0"),
            (Position::Path("payload.a".into()), "path:payload.a"),
            (Position::Header("Tenant".into()), "header:Tenant"),
        ] {
            assert_eq!(position.to_string(), text);
            assert_eq!(Position::parse(text), Some(position));
        }
        for text in ["line:3", "byte:x", ""] {
            assert_eq!(Position::parse(text), None, "{text}");
        }
    }
}
