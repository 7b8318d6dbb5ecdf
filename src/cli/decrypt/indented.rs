//! Joins the lines of an indented JSON object, as jq prints it.

/// One text of JSON, with the number of its first line.
pub(super) type Numbered = (u64, String);

/// An indented object begins with a line that is only `{`, and ends with the next line that is not
/// indented.
pub(super) struct Joiner {
    open: Option<Numbered>,
    max_bytes: u64,
}

impl Joiner {
    pub(super) const fn new(max_bytes: u64) -> Self {
        Self {
            open: None,
            max_bytes,
        }
    }

    /// Gives the texts that this line completes. An object that does not end is given as it is.
    pub(super) fn push(&mut self, number: u64, line: String) -> [Option<Numbered>; 2] {
        let is_inside = line.starts_with([' ', '\t', '"', '}']) || line.trim().is_empty();
        if let Some((_, text)) = self.open.as_mut().filter(|_| is_inside) {
            // JSON has no line break within a string, so this removes only white space.
            text.push_str(line.trim());
            let is_too_long = u64::try_from(text.len()).is_ok_and(|bytes| bytes > self.max_bytes);
            let has_ended = line.starts_with('}') || is_too_long;
            return [self.open.take_if(|_| has_ended), None];
        }
        if line.trim_end() == "{" {
            return [self.open.replace((number, line)), None];
        }
        [self.open.take(), Some((number, line))]
    }

    /// The object that the input has not ended.
    pub(super) fn finish(self) -> Option<Numbered> {
        self.open
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn indented_objects_are_joined_and_other_lines_stay() {
        let input =
            "{\n  \"a\": {\n    \"b\": \" x \"\n  }\n}\n{\"c\":1}\n{\n  \"cut\":\n{\"d\":2}\n{";
        let mut joiner = Joiner::new(100);
        let mut texts = Vec::new();
        for (number, line) in (1..).zip(input.lines()) {
            texts.extend(joiner.push(number, line.to_owned()).into_iter().flatten());
        }
        texts.extend(joiner.finish());
        let expected = [
            (1, r#"{"a": {"b": " x "}}"#),
            (6, r#"{"c":1}"#),
            (7, r#"{"cut":"#),
            (9, r#"{"d":2}"#),
            (10, "{"),
        ];
        assert_eq!(
            texts,
            expected.map(|(number, text)| (number, text.to_owned()))
        );
    }
}
