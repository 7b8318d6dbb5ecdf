//! Rewrites the two spellings of a [`BodyExpression`](super::BodyExpression) that CEL's parser
//! would refuse:
//!
//! - A placeholder outside a string gets parentheses: `{"t": {payload.temp}}`.
//! - A placeholder with the quotes of its own string gets escapes: `"{coalesce(payload.a, "-")}"`.

use super::placeholder::{self, Placeholder};
use super::syntax::{self, MAX_BYTES};

const QUOTES: [&str; 4] = ["\"\"\"", "'''", "\"", "'"];

/// Returns the expression in the syntax of CEL.
pub(super) fn to_cel(text: &str) -> String {
    // The parser refuses such a text, and each of its braces would cost a parse.
    if text.len() > MAX_BYTES {
        return text.to_owned();
    }
    let mut rewriter = Rewriter {
        rest: text,
        cel: String::new(),
    };
    rewriter.copy_code();
    rewriter.cel
}

struct Rewriter<'text> {
    rest: &'text str,
    cel: String,
}

impl Rewriter<'_> {
    fn copy_code(&mut self) {
        let mut open_braces = Vec::new();
        while !self.rest.is_empty() {
            if let Some(quote) = QUOTES
                .into_iter()
                .find(|quote| self.rest.starts_with(quote))
            {
                self.copy_string(quote);
            } else if self.rest.starts_with("//") {
                while self.copy_character().is_some_and(|sign| sign != '\n') {}
            } else {
                match self.copy_character() {
                    Some('{') => open_braces.push(self.cel.len() - 1),
                    Some('}') => self.close_brace(open_braces.pop()),
                    Some(_) | None => {}
                }
            }
        }
    }

    /// The entries of a map never form an expression, so braces around one are a placeholder.
    fn close_brace(&mut self, opening: Option<usize>) {
        let Some(start) = opening else {
            return;
        };
        let inner = self.cel.get(start + 1..self.cel.len() - 1);
        let inner = inner.unwrap_or_default();
        let begins_with_name = |sign: char| sign.is_ascii_alphabetic() || sign == '(';
        let is_double = self
            .cel
            .get(..start)
            .is_some_and(|before| before.ends_with('{'))
            && self.rest.starts_with('}');
        if !is_double && inner.trim_start().starts_with(begins_with_name) && is_expression(inner) {
            // `payload` alone is a string, but its own type is that of its JSON.
            let parenthesized = match inner.trim() {
                "payload" => "(json.decode(payload))".to_owned(),
                _ => format!("({inner})"),
            };
            self.cel.replace_range(start.., &parenthesized);
        }
    }

    fn copy_string(&mut self, quote: &str) {
        let prefix = self.cel.chars().rev().take_while(char::is_ascii_alphabetic);
        let is_raw = prefix.take(2).any(|letter| matches!(letter, 'r' | 'R'));
        self.copy_prefix(quote);
        while !self.copy_prefix(quote) {
            match self.copy_character() {
                Some('\\') if !is_raw => _ = self.copy_character(),
                Some('{') if !is_raw && !self.cel.ends_with("{{") => self.escape_placeholder(quote),
                Some(_) => {}
                None => return,
            }
        }
    }

    /// Copies a placeholder that would end its string, with the escapes that prevent that.
    fn escape_placeholder(&mut self, quote: &str) {
        let Some((inner, after)) = placeholder::split_at_closing(self.rest) else {
            return;
        };
        if inner.contains(quote)
            && placeholder::opens(self.rest, None)
            && is_expression(Placeholder::of(inner).expression)
        {
            let escaped = inner
                .replace('\\', r"\\")
                .replace(quote, &format!("\\{quote}"));
            self.cel.push_str(&escaped);
            self.cel.push('}');
            self.rest = after;
        }
    }

    fn copy_character(&mut self) -> Option<char> {
        let mut signs = self.rest.chars();
        let sign = signs.next()?;
        self.cel.push(sign);
        self.rest = signs.as_str();
        Some(sign)
    }

    /// Returns false if the rest does not begin with this text.
    fn copy_prefix(&mut self, prefix: &str) -> bool {
        let Some(rest) = self.rest.strip_prefix(prefix) else {
            return false;
        };
        self.cel.push_str(prefix);
        self.rest = rest;
        true
    }
}

fn is_expression(text: &str) -> bool {
    syntax::parse(text).is_ok()
}
