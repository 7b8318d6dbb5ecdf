//! Parses an expression, refuses what jetsink does not run, and rewrites the syntax tree: field
//! paths become variables, patterns are compiled, and work that the message decides is metered.

use std::panic::resume_unwind;
use std::thread;

use cel::IdedExpr;
use cel::common::ast::{
    CallExpr, ComprehensionExpr, EntryExpr, Expr, LiteralValue, SourceInfo, operators,
};
use cel::parser::{ParseErrors, Parser};

use super::error::{ExpressionError, Mistake, Position};
use super::functions::{self, CHARGE, ITERATE, MATCHES, Pattern};
use super::item::ItemPath;
use super::outline::{Comparison, Literal, Operand, Outline};
use super::program::{METER, Program, Variable, variable_name};
use crate::message::record::{FieldPath, child_path};

pub(super) const MAX_BYTES: usize = 4096;
/// The interpreter is recursive. Without optimisation, this many levels fit the stack of a worker.
pub(super) const MAX_DEPTH: u16 = 24;
/// Without optimisation, the parser takes about 200 KiB for each level.
const PARSER_STACK_BYTES: usize = 16 << 20;

/// The names that `type(x)` can be compared with.
const TYPES: [&str; 9] = [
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

/// The variables that an expression can name.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Names {
    OfMessage,
    /// Also `item` and `item_index`.
    WithItem,
}

pub(super) fn compile(text: &str, names: Names) -> Result<Program, ExpressionError> {
    if text.len() > MAX_BYTES {
        return Err(ExpressionError {
            position: Position::START,
            mistake: Mistake::TooLong,
        });
    }
    let (mut tree, source) = parse(text)?;
    let mut compiler = Compiler {
        source: &source,
        names,
        variables: Vec::new(),
        loop_variable: None,
        steps: 0,
        depth: 0,
        is_heavy: false,
        outline: Outline::default(),
        is_in_branch: false,
    };
    compiler.rewrite(&mut tree)?;
    Ok(Program {
        tree,
        variables: compiler.variables,
        is_heavy: compiler.is_heavy,
        outline: compiler.outline,
    })
}

/// Parses on a thread with enough stack, or on this one if no other can be started.
fn parse(text: &str) -> Result<(IdedExpr, SourceInfo), ExpressionError> {
    let parse = || {
        Parser::new()
            .max_recursion_depth(MAX_DEPTH)
            .parse_with_source_info(text)
            .map_err(|errors| syntax_error(&errors))
    };
    thread::scope(|scope| {
        let builder = thread::Builder::new().stack_size(PARSER_STACK_BYTES);
        match builder.spawn_scoped(scope, parse) {
            Ok(parser) => parser.join().unwrap_or_else(|panic| resume_unwind(panic)),
            Err(_) => parse(),
        }
    })
}

fn syntax_error(errors: &ParseErrors) -> ExpressionError {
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
            Mistake::Syntax
        },
    }
}

struct Compiler<'a> {
    source: &'a SourceInfo,
    names: Names,
    variables: Vec<Variable>,
    /// Set within the body of a loop.
    loop_variable: Option<String>,
    /// The steps of the nodes so far, without those that depend on the message.
    steps: usize,
    /// The nodes around the present one. The parser does not count those of `&&` and of macros.
    depth: u16,
    is_heavy: bool,
    outline: Outline,
    /// Within the second or third operand of `?:`.
    is_in_branch: bool,
}

impl Compiler<'_> {
    fn rewrite(&mut self, node: &mut IdedExpr) -> Result<(), ExpressionError> {
        if self.depth >= MAX_DEPTH {
            return Err(self.error(node.id, Mistake::TooDeep));
        }
        self.depth += 1;
        self.rewrite_node(node)?;
        self.depth -= 1;
        Ok(())
    }

    /// For a node that [`meter`] will put one level deeper.
    fn rewrite_metered(&mut self, node: &mut IdedExpr) -> Result<(), ExpressionError> {
        self.depth += 1;
        self.rewrite(node)?;
        self.depth -= 1;
        Ok(())
    }

    fn rewrite_node(&mut self, node: &mut IdedExpr) -> Result<(), ExpressionError> {
        self.steps += 1;
        if let Some(variable) = self.as_variable(node)? {
            self.note_read(&variable);
            node.expr = self.declare(variable);
            return Ok(());
        }
        let id = node.id;
        match &mut node.expr {
            Expr::Ident(name) if self.loop_variable.as_ref() == Some(name) => {
                meter(node, CHARGE, 0);
            }
            Expr::Ident(_) => {}
            Expr::Literal(LiteralValue::String(text)) => {
                self.steps += super::meter::steps_of_bytes(text.inner().len());
            }
            Expr::Literal(LiteralValue::Bytes(bytes)) => {
                self.steps += super::meter::steps_of_bytes(bytes.inner().len());
            }
            Expr::Literal(_) => {}
            Expr::Select(select) => self.rewrite(&mut select.operand)?,
            Expr::Call(call) => self.rewrite_call(id, call)?,
            Expr::Comprehension(comprehension) => self.rewrite_loop(id, comprehension)?,
            Expr::List(list) => {
                for element in &mut list.elements {
                    self.rewrite(element)?;
                }
            }
            Expr::Map(map) => {
                for entry in &mut map.entries {
                    let EntryExpr::MapEntry(entry) = &mut entry.expr else {
                        return Err(self.error(id, Mistake::Syntax));
                    };
                    self.rewrite(&mut entry.key)?;
                    self.rewrite(&mut entry.value)?;
                }
            }
            Expr::Struct(_) | Expr::Unspecified => return Err(self.error(id, Mistake::Syntax)),
        }
        Ok(())
    }

    /// The variable that replaces the node, if the node is a field path or asks for one.
    fn as_variable(&self, node: &IdedExpr) -> Result<Option<Variable>, ExpressionError> {
        let parse = |(start, text): (u64, String)| {
            FieldPath::parse(&text).map_err(|error| self.error(start, Mistake::Path(error)))
        };
        let of_item = |text: &str| ItemPath::parse(text).filter(|_| self.names == Names::WithItem);
        if let Some(path) = self.asked_for(node) {
            return Ok(Some(match of_item(&path.1) {
                Some(path) => Variable::ItemPresence(path),
                None => Variable::Presence(parse(path)?),
            }));
        }
        let Some(path) = self.path_text(node) else {
            return Ok(None);
        };
        Ok(Some(match of_item(&path.1) {
            Some(path) => Variable::ItemValue(path),
            None => Variable::Value(parse(path)?),
        }))
    }

    /// The path that `has(payload.a)`, `"a" in payload` or `"A" in headers` asks for.
    fn asked_for(&self, node: &IdedExpr) -> Option<(u64, String)> {
        if let Expr::Select(select) = &node.expr
            && select.test
        {
            let (start, parent) = self.path_text(&select.operand)?;
            return Some((start, child_path(&parent, &select.field)));
        }
        let [key, container] = operands(node, operators::IN)?;
        let (start, parent) = self.path_text(container)?;
        let key = string_literal(key)?;
        // Any other path can lead to a list, in which `in` searches the items.
        matches!(parent.as_str(), "payload" | "headers").then(|| (start, child_path(&parent, key)))
    }

    /// The node as the text of a field path, with the id of its first name.
    fn path_text(&self, node: &IdedExpr) -> Option<(u64, String)> {
        if let Expr::Ident(name) = &node.expr {
            // Names with `@` are the accumulators of loops.
            let is_declared = name.starts_with('@')
                || self.loop_variable.as_ref() == Some(name)
                || TYPES.contains(&name.as_str());
            return (!is_declared).then(|| (node.id, name.clone()));
        }
        if let Expr::Select(select) = &node.expr
            && !select.test
        {
            let (start, parent) = self.path_text(&select.operand)?;
            return Some((start, child_path(&parent, &select.field)));
        }
        let [container, index] = operands(node, operators::INDEX)?;
        let (start, parent) = self.path_text(container)?;
        if let Expr::Literal(LiteralValue::Int(index)) = &index.expr {
            return Some((start, format!("{parent}[{}]", index.inner())));
        }
        Some((start, child_path(&parent, string_literal(index)?)))
    }

    fn rewrite_call(&mut self, id: u64, call: &mut CallExpr) -> Result<(), ExpressionError> {
        match (call.func_name.as_str(), call.args.as_slice()) {
            (operators::IN, [_, container]) | (operators::INDEX, [container, _]) => {
                self.refuse_body(container)?;
            }
            _ => functions::check(call).map_err(|mistake| self.error(id, mistake))?,
        }
        if call.func_name == "matches" {
            return self.rewrite_matches(id, call);
        }
        match call.target.as_deref_mut() {
            Some(text) if call.func_name == "split" => {
                self.rewrite_metered(text)?;
                // Each byte can become an item.
                meter(text, CHARGE, 1);
            }
            Some(target) => self.rewrite(target)?,
            None => {}
        }
        self.note_comparisons(call);
        let was_in_branch = self.is_in_branch;
        for argument in &mut call.args {
            self.rewrite(argument)?;
            self.is_in_branch |= call.func_name == operators::CONDITIONAL;
        }
        self.is_in_branch = was_in_branch;
        Ok(())
    }

    fn note_read(&mut self, variable: &Variable) {
        // `has()` hides a misspelt path also in a branch.
        let (operand, is_in_branch) = match variable {
            Variable::Value(path) => (Operand::Message(path.clone()), self.is_in_branch),
            Variable::Presence(path) => (Operand::Message(path.clone()), false),
            Variable::ItemValue(path) => (Operand::Item(path.clone()), self.is_in_branch),
            Variable::ItemPresence(path) => (Operand::Item(path.clone()), false),
            Variable::Pattern(_) => return,
        };
        self.outline.add(operand, is_in_branch);
    }

    /// Notes each literal with which the call compares a field path.
    fn note_comparisons(&mut self, call: &CallExpr) {
        let [left, right] = call.args.as_slice() else {
            return;
        };
        let operator = call.func_name.as_str();
        let pairs: Vec<_> = match (operator, &right.expr) {
            (operators::IN, Expr::List(list)) => list
                .elements
                .iter()
                .map(|element| (left, element))
                .collect(),
            (
                operators::EQUALS
                | operators::NOT_EQUALS
                | operators::LESS
                | operators::LESS_EQUALS
                | operators::GREATER
                | operators::GREATER_EQUALS,
                _,
            ) => vec![(left, right), (right, left)],
            _ => return,
        };
        let is_equality =
            [operators::IN, operators::EQUALS, operators::NOT_EQUALS].contains(&operator);
        for (value, other) in pairs {
            let path = self
                .path_text(value)
                .and_then(|(_, text)| FieldPath::parse(&text).ok());
            if let Some((path, literal)) = path.zip(literal(other)) {
                self.outline.comparisons.push(Comparison {
                    path,
                    literal,
                    is_equality,
                });
            }
        }
    }

    /// `cel` would compile the pattern at each call.
    fn rewrite_matches(&mut self, id: u64, call: &mut CallExpr) -> Result<(), ExpressionError> {
        if let Some(text) = call.target.take() {
            call.args.insert(0, *text);
        }
        let [text, pattern] = call.args.as_mut_slice() else {
            return Err(self.error(id, Mistake::Syntax));
        };
        self.rewrite(text)?;
        let compiled = string_literal(pattern)
            .ok_or(Mistake::ComputedPattern)
            .and_then(Pattern::compile)
            .map_err(|mistake| self.error(pattern.id, mistake))?;
        pattern.expr = self.declare(Variable::Pattern(compiled));
        call.func_name = MATCHES.to_owned();
        self.is_heavy = true;
        Ok(())
    }

    fn rewrite_loop(
        &mut self,
        id: u64,
        comprehension: &mut ComprehensionExpr,
    ) -> Result<(), ExpressionError> {
        if self.loop_variable.is_some() {
            return Err(self.error(id, Mistake::NestedLoop));
        }
        self.refuse_body(&comprehension.iter_range)?;
        self.rewrite_metered(&mut comprehension.iter_range)?;
        let before = self.steps;
        self.loop_variable = Some(comprehension.iter_var.clone());
        // Only the step has text of the user. The macro wrote the other parts.
        self.rewrite(&mut comprehension.loop_step)?;
        self.loop_variable = None;
        meter(&mut comprehension.iter_range, ITERATE, self.steps - before);
        self.is_heavy = true;
        Ok(())
    }

    fn refuse_body(&self, container: &IdedExpr) -> Result<(), ExpressionError> {
        match self.path_text(container) {
            Some((start, path)) if path == "payload" => {
                Err(self.error(start, Mistake::BodyAsContainer))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// The name by which the tree refers to the variable.
    fn declare(&mut self, variable: Variable) -> Expr {
        let known = self.variables.iter().position(|other| *other == variable);
        let index = known.unwrap_or_else(|| {
            self.variables.push(variable);
            self.variables.len() - 1
        });
        Expr::Ident(variable_name(index))
    }

    fn error(&self, id: u64, mistake: Mistake) -> ExpressionError {
        let (start, _) = self.source.offset_for(id).unwrap_or_default();
        let offset = usize::try_from(start).unwrap_or_default();
        ExpressionError {
            position: Position::of(&self.source.source, offset),
            mistake,
        }
    }
}

/// Replaces the node by `function(node, meter, steps_per_item)`.
fn meter(node: &mut IdedExpr, function: &str, steps_per_item: usize) {
    let id = node.id;
    let steps = i64::try_from(steps_per_item).unwrap_or(i64::MAX);
    let arguments = [
        std::mem::take(&mut node.expr),
        Expr::Ident(METER.to_owned()),
        Expr::Literal(LiteralValue::Int(steps.into())),
    ];
    node.expr = Expr::Call(CallExpr {
        func_name: function.to_owned(),
        target: None,
        args: arguments.map(|expr| IdedExpr { id, expr }).into(),
    });
}

/// The two operands, if the node is this operator.
fn operands<'a>(node: &'a IdedExpr, operator: &str) -> Option<&'a [IdedExpr; 2]> {
    let Expr::Call(call) = &node.expr else {
        return None;
    };
    let operands = call.args.as_slice().try_into().ok();
    operands.filter(|_| call.func_name == operator)
}

fn string_literal(node: &IdedExpr) -> Option<&str> {
    let Expr::Literal(LiteralValue::String(text)) = &node.expr else {
        return None;
    };
    Some(text.inner())
}

fn literal(node: &IdedExpr) -> Option<Literal> {
    let Expr::Literal(value) = &node.expr else {
        return None;
    };
    match value {
        LiteralValue::String(text) => Some(Literal::Text(text.inner().to_owned())),
        LiteralValue::Int(number) => Some(Literal::Number(Some(*number.inner()))),
        LiteralValue::UInt(_) | LiteralValue::Double(_) => Some(Literal::Number(None)),
        LiteralValue::Boolean(_) => Some(Literal::Boolean),
        LiteralValue::Bytes(_) | LiteralValue::Null => None,
    }
}
