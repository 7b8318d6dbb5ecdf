//! Compiles the placeholders of a string into the tree of its expression.

use std::mem::take;

use cel::IdedExpr;

use super::{Compiled, Compiler, Dialect};
use crate::expression::error::Mistake;
use crate::expression::placeholder::{self, Piece, Placeholder};
use crate::expression::tree::{Insertion, Node, StringPart};
use crate::expression::{braces, syntax};

impl Compiler<'_> {
    /// `None` if the string with this id stays as it is.
    pub(super) fn string_with_placeholders(
        &mut self,
        id: u64,
        text: &str,
    ) -> Compiled<Option<Node>> {
        if self.is_raw(id) {
            return Ok(None);
        }
        let pieces = self
            .pieces(text)
            .map_err(|mistake| self.error(id, mistake))?;
        let mut parts = Vec::new();
        for piece in pieces {
            parts.push(match piece {
                Piece::Text(text) if placeholder::names_field(text) => {
                    return Err(self.error(id, Mistake::LiteralField));
                }
                Piece::Text(text) => StringPart::Text(text.to_owned()),
                // A position within the placeholder would mislead, so the error has that of the string.
                Piece::Placeholder(placeholder) => self
                    .insertion(&placeholder)
                    .map(StringPart::Value)
                    .map_err(|error| self.error(id, error.mistake))?,
            });
        }
        Ok((parts.len() > 1).then_some(Node::String(parts)))
    }

    pub(super) fn has_placeholders(&self, node: &IdedExpr) -> bool {
        let text = syntax::string_literal(node).filter(|_| !self.is_raw(node.id));
        text.is_some_and(|text| self.pieces(text).is_ok_and(|pieces| pieces.len() > 1))
    }

    fn pieces<'text>(&self, text: &'text str) -> Result<Vec<Piece<'text>>, Mistake> {
        match self.dialect {
            Dialect::WithPlaceholders => placeholder::pieces(text, self.scope.loop_variable),
            Dialect::Plain | Dialect::WithItem => Ok(vec![Piece::Text(text)]),
        }
    }

    /// The syntax tree does not tell how a string was written.
    fn is_raw(&self, id: u64) -> bool {
        let (start, _) = self.source.offset_for(id).unwrap_or_default();
        let written = usize::try_from(start).ok();
        let written = written.and_then(|start| self.source.source.get(start..));
        written.is_some_and(|written| written.starts_with(['r', 'R']))
    }

    /// A placeholder has a syntax tree of its own, and shares all else with its expression.
    fn insertion(&mut self, placeholder: &Placeholder<'_>) -> Compiled<Insertion> {
        let (syntax, source) = syntax::parse(&braces::to_cel(placeholder.expression))?;
        let mut inner = Compiler {
            source: &source,
            variables: take(&mut self.variables),
            outline: take(&mut self.outline),
            dialect: self.dialect,
            scope: self.scope,
            steps: self.steps,
            depth: self.depth,
            is_heavy: self.is_heavy,
            obscures: self.obscures,
            is_in_branch: self.is_in_branch,
        };
        let value = inner.node(&syntax)?;
        let path = inner.scope.path(&syntax).map(|path| path.text);
        (self.variables, self.outline) = (inner.variables, inner.outline);
        (self.steps, self.is_heavy, self.obscures) = (inner.steps, inner.is_heavy, inner.obscures);
        Ok(Insertion {
            value,
            path,
            time_format: placeholder.time_format.map(str::to_owned),
        })
    }
}
