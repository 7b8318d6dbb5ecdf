//! Parses an expression with `cel`, and recognizes shapes in its syntax tree.

use std::panic::resume_unwind;
use std::thread;

use cel::IdedExpr;
use cel::common::ast::{CallExpr, Expr, LiteralValue, SourceInfo, operators};
use cel::parser::{ParseErrors, Parser};

use super::error::{ExpressionError, Mistake, Position};
use crate::record::child_path;

pub(super) const MAX_BYTES: usize = 4096;
/// Parser and evaluator are recursive. Without optimisation, this many levels fit their stacks.
pub(super) const MAX_DEPTH: u16 = 24;
/// Without optimisation, the parser takes about 200 KiB for each level.
const PARSER_STACK_BYTES: usize = 16 << 20;

/// The names that `type(x)` can be compared with.
pub(super) const TYPES: [&str; 9] = [
    "bool",
    "bytes",
    "double",
    "int",
    "list",
    "map",
    "null_type",
    "string",
    "uint",
];

/// The names before the dot of functions such as `math.round`.
const NAMESPACES: [&str; 7] = [
    "base64", "csv", "json", "math", "optional", "regex", "strings",
];

/// Parses on a thread with enough stack, or on this one if no other can be started.
pub(super) fn parse(text: &str) -> Result<(IdedExpr, SourceInfo), ExpressionError> {
    if text.len() > MAX_BYTES {
        return Err(ExpressionError {
            position: Position::START,
            mistake: Mistake::TooLong,
        });
    }
    let parse = || {
        Parser::new()
            .max_recursion_depth(MAX_DEPTH)
            .enable_optional_syntax(true)
            .parse_with_source_info(text)
            .map_err(|errors| syntax_error(text, &errors))
    };
    thread::scope(|scope| {
        let builder = thread::Builder::new().stack_size(PARSER_STACK_BYTES);
        match builder.spawn_scoped(scope, parse) {
            Ok(parser) => parser.join().unwrap_or_else(|panic| resume_unwind(panic)),
            Err(_) => parse(),
        }
    })
}

fn syntax_error(text: &str, errors: &ParseErrors) -> ExpressionError {
    let first = errors.errors.first();
    let (line, column) = first.map_or((1, 1), |error| error.pos);
    // The parser has no type for this error. Only the wording of the remedy depends on it.
    let is_too_deep = format!("{errors:?}").to_lowercase().contains("recursion");
    ExpressionError {
        position: Position {
            line: line.unsigned_abs().max(1),
            column: column.unsigned_abs().max(1),
        },
        mistake: if is_too_deep {
            Mistake::TooDeep
        } else {
            Mistake::Syntax {
                seeks_default: text.contains("?.") || text.contains("??"),
            }
        },
    }
}

/// A chain of names and literal keys, which is meant as a field path.
pub(super) struct WrittenPath {
    /// The id of its first name.
    pub(super) start: u64,
    /// Without `?` and `json.decode`.
    pub(super) text: String,
    /// A step is written `.?name` or `[?key]`.
    pub(super) is_optional: bool,
    /// It is `json.decode(payload)` and nothing more.
    pub(super) is_body_as_json: bool,
}

impl WrittenPath {
    pub(super) fn is_body_as_text(&self) -> bool {
        self.text == "payload" && !self.is_body_as_json
    }

    fn child(self, name: &str) -> Self {
        Self {
            text: child_path(&self.text, name),
            is_body_as_json: false,
            ..self
        }
    }
}

/// What the names mean at one place of an expression.
#[derive(Clone, Copy, Default)]
pub(super) struct NameScope<'tree> {
    /// Set within the body of a loop.
    pub(super) loop_variable: Option<&'tree str>,
}

impl NameScope<'_> {
    pub(super) fn path(self, node: &IdedExpr) -> Option<WrittenPath> {
        if let Expr::Ident(name) = &node.expr {
            let is_declared =
                self.loop_variable == Some(name.as_str()) || TYPES.contains(&name.as_str());
            return (!is_declared).then(|| WrittenPath {
                start: node.id,
                text: name.clone(),
                is_optional: false,
                is_body_as_json: false,
            });
        }
        if let Expr::Select(select) = &node.expr
            && !select.test
        {
            return Some(self.path(&select.operand)?.child(&select.field));
        }
        if let Some(body) = self.payload_argument(node, "json.decode") {
            return Some(WrittenPath {
                is_body_as_json: true,
                ..body
            });
        }
        let optional =
            operands(node, operators::OPT_SELECT).or_else(|| operands(node, operators::OPT_INDEX));
        let [container, key] = optional.or_else(|| operands(node, operators::INDEX))?;
        let mut parent = self.path(container)?;
        parent.is_optional |= optional.is_some();
        if let Expr::Literal(LiteralValue::Int(index)) = &key.expr {
            return Some(WrittenPath {
                text: format!("{}[{}]", parent.text, index.inner()),
                is_body_as_json: false,
                ..parent
            });
        }
        Some(parent.child(string_literal(key)?))
    }

    /// The path that `has(payload.a)`, `"a" in payload` or `"A" in headers` asks for.
    pub(super) fn presence_path(self, node: &IdedExpr) -> Option<WrittenPath> {
        if let Expr::Select(select) = &node.expr
            && select.test
        {
            return Some(self.path(&select.operand)?.child(&select.field));
        }
        let [key, container] = operands(node, operators::IN)?;
        let parent = self.path(container)?;
        let key = string_literal(key)?;
        // Any other path can lead to a list, in which `in` searches the items.
        (parent.is_body_as_text() || parent.text == "headers").then(|| parent.child(key))
    }

    /// The argument, if the node is `function(payload)`.
    pub(super) fn payload_argument(self, node: &IdedExpr, function: &str) -> Option<WrittenPath> {
        let Expr::Call(call) = &node.expr else {
            return None;
        };
        let ([argument], (name, None)) = (call.args.as_slice(), self.callee(call)) else {
            return None;
        };
        if name != function {
            return None;
        }
        self.path(argument).filter(WrittenPath::is_body_as_text)
    }

    /// The full name of the function, and its receiver.
    pub(super) fn callee(self, call: &CallExpr) -> (String, Option<&IdedExpr>) {
        let target = call.target.as_deref();
        if let Some(Expr::Ident(namespace)) = target.map(|target| &target.expr)
            && NAMESPACES.contains(&namespace.as_str())
            && self.loop_variable != Some(namespace.as_str())
        {
            return (format!("{namespace}.{}", call.func_name), None);
        }
        (call.func_name.clone(), target)
    }
}

/// Whether the node is a double for every message: a literal, or a call of `double`.
pub(super) fn is_double(node: &IdedExpr) -> bool {
    matches!(node.expr, Expr::Literal(LiteralValue::Double(_)))
        || operands::<1>(node, "double").is_some()
        || operands(node, operators::NEGATE).is_some_and(|[operand]| is_double(operand))
}

/// The operands, if the node is this operator.
pub(super) fn operands<'a, const COUNT: usize>(
    node: &'a IdedExpr,
    operator: &str,
) -> Option<&'a [IdedExpr; COUNT]> {
    let Expr::Call(call) = &node.expr else {
        return None;
    };
    let operands = call.args.as_slice().try_into().ok();
    operands.filter(|_| call.func_name == operator)
}

pub(super) fn string_literal(node: &IdedExpr) -> Option<&str> {
    let Expr::Literal(LiteralValue::String(text)) = &node.expr else {
        return None;
    };
    Some(text.inner())
}
