//! Turns the syntax tree into the tree that jetsink evaluates, and refuses what it does not run.
//! Field paths become variables, and patterns are compiled.

mod strings;

use std::cmp::Ordering;

use cel::IdedExpr;
use cel::common::ast::{
    CallExpr, ComprehensionExpr, EntryExpr, Expr, LiteralValue, MapExpr, SelectExpr, SourceInfo,
    operators,
};

use super::error::{ExpressionError, Mistake, Position};
use super::flow::OBSCURING_FUNCTIONS;
use super::hyphens::hyphenated_paths;
use super::item::ItemPath;
use super::meter::steps_of_bytes;
use super::operators::{Arithmetic, Operator};
use super::outline::{Comparison, Doubt, Literal, Operand, Outline};
use super::program::{Aspect, Program, Variable};
use super::syntax::{self, MAX_DEPTH, NameScope, TYPES, WrittenPath, operands, string_literal};
use super::tree::{Connective, Element, Loop, LoopBody, Node};
use super::{braces, functions};
use crate::record::FieldPath;

type Compiled<T = Node> = Result<T, ExpressionError>;

/// What an expression can have besides CEL and the field paths.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Dialect {
    Plain,
    /// `item` and `item_index`.
    WithItem,
    WithPlaceholders,
}

pub(super) fn compile(text: &str, dialect: Dialect) -> Compiled<Program> {
    compile_as_written(text, dialect).map_err(|mut error| {
        // A word that compiles, such as `payload.total-1`, is a subtraction.
        if matches!(error.mistake, Mistake::Path(_) | Mistake::Syntax { .. })
            && let Some((_, path)) =
                hyphenated_paths(text).find(|(word, _)| compile_as_written(word, dialect).is_err())
        {
            error.mistake = Mistake::Hyphen(path);
        }
        error
    })
}

fn compile_as_written(text: &str, dialect: Dialect) -> Compiled<Program> {
    let (syntax, source) = match dialect {
        Dialect::Plain | Dialect::WithItem => syntax::parse(text)?,
        Dialect::WithPlaceholders => syntax::parse(&braces::to_cel(text))?,
    };
    let mut compiler = Compiler {
        source: &source,
        dialect,
        variables: Vec::new(),
        scope: NameScope::default(),
        steps: 0,
        depth: 0,
        is_heavy: false,
        obscures: false,
        outline: Outline::default(),
        is_in_branch: false,
    };
    Ok(Program {
        tree: compiler.node(&syntax)?,
        variables: compiler.variables,
        is_heavy: compiler.is_heavy,
        obscures: compiler.obscures,
        outline: compiler.outline,
    })
}

struct Compiler<'tree> {
    source: &'tree SourceInfo,
    dialect: Dialect,
    variables: Vec<Variable>,
    scope: NameScope<'tree>,
    /// The evaluation cost of the nodes so far, without the part that depends on the message.
    steps: usize,
    /// The nodes around the present one. The parser does not count those of `&&` and of macros.
    depth: u16,
    is_heavy: bool,
    obscures: bool,
    outline: Outline,
    /// Within a branch of `?:`, or within a default.
    is_in_branch: bool,
}

impl<'tree> Compiler<'tree> {
    fn node(&mut self, node: &'tree IdedExpr) -> Compiled {
        if self.depth >= MAX_DEPTH {
            return Err(self.error(node.id, Mistake::TooDeep));
        }
        self.steps += 1;
        self.depth += 1;
        let compiled = match self.variable(node)? {
            Some(variable) => variable,
            None => self.operation(node)?,
        };
        self.depth -= 1;
        Ok(compiled)
    }

    fn boxed(&mut self, node: &'tree IdedExpr) -> Compiled<Box<Node>> {
        self.node(node).map(Box::new)
    }

    fn pair(&mut self, left: &'tree IdedExpr, right: &'tree IdedExpr) -> Compiled<Box<[Node; 2]>> {
        Ok(Box::new([self.node(left)?, self.node(right)?]))
    }

    /// For a node that only some messages reach.
    fn branch(&mut self, node: &'tree IdedExpr) -> Compiled {
        let was_in_branch = std::mem::replace(&mut self.is_in_branch, true);
        let compiled = self.node(node);
        self.is_in_branch = was_in_branch;
        compiled
    }

    fn operation(&mut self, node: &'tree IdedExpr) -> Compiled {
        match &node.expr {
            Expr::Ident(name) if self.scope.loop_variable == Some(name.as_str()) => {
                Ok(Node::LoopVariable)
            }
            Expr::Ident(name) => {
                let known = TYPES.into_iter().find(|known| known == name);
                known
                    .map(Node::Type)
                    .ok_or_else(|| self.unsupported_syntax(node.id))
            }
            Expr::Literal(value) => {
                if let LiteralValue::String(text) = value {
                    self.steps += steps_of_bytes(text.inner().len());
                    if let Some(filled) = self.string_with_placeholders(node.id, text.inner())? {
                        return Ok(filled);
                    }
                } else if let LiteralValue::Bytes(bytes) = value {
                    self.steps += steps_of_bytes(bytes.inner().len());
                }
                Ok(Node::Literal(value.clone()))
            }
            Expr::Select(select) => self.select(select),
            Expr::Call(call) => match self.operator(call)? {
                Some(operator) => Ok(operator),
                None => self.call(node.id, call),
            },
            Expr::Comprehension(comprehension) => self.comprehension(node.id, comprehension),
            Expr::List(list) => {
                let mut elements = Vec::new();
                for (index, element) in list.elements.iter().enumerate() {
                    elements.push(Element {
                        value: self.node(element)?,
                        is_optional: list.optional_indices.contains(&index),
                    });
                }
                Ok(Node::List(elements))
            }
            Expr::Map(map) => self.map(node.id, map),
            Expr::Struct(_) | Expr::Unspecified => Err(self.unsupported_syntax(node.id)),
        }
    }

    /// The variable that replaces the node, if the node is a field path or asks for one.
    fn variable(&mut self, node: &IdedExpr) -> Compiled<Option<Node>> {
        let (path, aspect) = if let Some(path) = self.scope.presence_path(node) {
            (path, Aspect::Presence)
        } else if let Some(body) = self.scope.payload_argument(node, "bytes") {
            (body, Aspect::BodyAsBytes)
        } else {
            match self.scope.path(node) {
                Some(body) if body.is_body_as_json => (body, Aspect::BodyAsJson),
                Some(path) => (path, Aspect::Value),
                None => return Ok(None),
            }
        };
        let is_presence = aspect == Aspect::Presence;
        let operand = self.operand(&path)?;
        // `has()` and `.?` hide a misspelt path also in a branch.
        let is_in_branch = self.is_in_branch && !is_presence && !path.is_optional;
        self.outline.add(operand.clone(), is_in_branch);
        let variable = match operand {
            Operand::Message(path) => Variable::Message(path, aspect),
            Operand::Item(path) if is_presence => Variable::ItemPresence(path),
            Operand::Item(path) => Variable::ItemValue(path),
        };
        let known = self.variables.iter().position(|other| *other == variable);
        let index = known.unwrap_or_else(|| {
            self.variables.push(variable);
            self.variables.len() - 1
        });
        Ok(Some(Node::Variable {
            index,
            is_optional: path.is_optional && !is_presence,
        }))
    }

    fn operand(&self, path: &WrittenPath) -> Compiled<Operand> {
        match ItemPath::parse(&path.text).filter(|_| self.dialect == Dialect::WithItem) {
            Some(path) => Ok(Operand::Item(path)),
            None => FieldPath::parse(&path.text)
                .map(Operand::Message)
                .map_err(|error| self.error(path.start, Mistake::Path(error))),
        }
    }

    fn select(&mut self, select: &'tree SelectExpr) -> Compiled {
        let container = self.boxed(&select.operand)?;
        let field = select.field.clone();
        Ok(if select.test {
            Node::Has { container, field }
        } else {
            Node::Member {
                container,
                key: Box::new(Node::Literal(LiteralValue::String(field.into()))),
                is_optional: false,
            }
        })
    }

    fn map(&mut self, id: u64, map: &'tree MapExpr) -> Compiled {
        let mut entries = Vec::new();
        for entry in &map.entries {
            let EntryExpr::MapEntry(entry) = &entry.expr else {
                return Err(self.unsupported_syntax(id));
            };
            let key = self.node(&entry.key)?;
            let element = Element {
                value: self.node(&entry.value)?,
                is_optional: entry.optional,
            };
            entries.push((key, element));
        }
        Ok(Node::Map(entries))
    }

    /// `None` if the call is no operator.
    fn operator(&mut self, call: &'tree CallExpr) -> Compiled<Option<Node>> {
        let name = call.func_name.as_str();
        Ok(Some(match (name, call.args.as_slice()) {
            (operators::LOGICAL_NOT, [operand]) => Node::Not(self.boxed(operand)?),
            (operators::NEGATE, [operand]) => Node::Negate(self.boxed(operand)?),
            (operators::LOGICAL_AND, [left, right]) => {
                Node::Logical(Connective::And, self.pair(left, right)?)
            }
            (operators::LOGICAL_OR, [left, right]) => {
                Node::Logical(Connective::Or, self.pair(left, right)?)
            }
            (operators::CONDITIONAL, [condition, then, otherwise]) => {
                Node::Conditional(Box::new([
                    self.node(condition)?,
                    self.branch(then)?,
                    self.branch(otherwise)?,
                ]))
            }
            (operators::INDEX | operators::OPT_INDEX | operators::OPT_SELECT, [container, key]) => {
                self.refuse_bare_payload(container)?;
                Node::Member {
                    container: self.boxed(container)?,
                    key: self.boxed(key)?,
                    is_optional: name != operators::INDEX,
                }
            }
            (_, [left, right]) => {
                let Some(operator) = binary_operator(name, left, right) else {
                    return Ok(None);
                };
                if matches!(operator, Operator::In) {
                    self.refuse_bare_payload(right)?;
                }
                self.note_comparisons(operator, left, right);
                if matches!(operator, Operator::Arithmetic(Arithmetic::Divide))
                    && (self.has_dynamic_type(left) || self.has_dynamic_type(right))
                {
                    self.outline.doubts.push(Doubt::Division);
                }
                Node::Binary(operator, self.pair(left, right)?)
            }
            (_, _) => return Ok(None),
        }))
    }

    fn call(&mut self, id: u64, call: &'tree CallExpr) -> Compiled {
        let (name, receiver) = self.scope.callee(call);
        match (name.as_str(), receiver, call.args.as_slice()) {
            ("coalesce", None, [candidates @ .., default]) if !candidates.is_empty() => {
                return self.coalesce(candidates, default);
            }
            // A field path without `?` is never an optional.
            ("or" | "orValue", Some(optional), [other])
                if self
                    .scope
                    .path(optional)
                    .is_none_or(|path| path.is_optional) =>
            {
                let operands = Box::new([self.node(optional)?, self.branch(other)?]);
                let node = if name == "or" {
                    Node::Or
                } else {
                    Node::OrValue
                };
                return Ok(node(operands));
            }
            _ => {}
        }
        let function = functions::find(&name, receiver.is_some(), call.args.len())
            .map_err(|mistake| self.error(id, mistake))?;
        let written: Vec<_> = receiver.into_iter().chain(&call.args).collect();
        let arguments = written.iter().map(|argument| self.node(argument));
        let arguments: Vec<_> = arguments.collect::<Result<_, _>>()?;
        let pattern = match function.constant.zip(written.get(1)) {
            Some((constant, argument)) => {
                let is_literal = matches!(arguments.get(1), Some(Node::Literal(_)));
                let checked = constant.check(string_literal(argument).filter(|_| is_literal));
                checked.map_err(|mistake| self.error(argument.id, mistake))?
            }
            None => None,
        };
        self.outline.doubts.extend(doubt_of_call(&name, &written));
        self.is_heavy |= function.is_heavy;
        self.obscures |= OBSCURING_FUNCTIONS.contains(&function.name);
        Ok(Node::Call {
            function,
            arguments,
            pattern,
        })
    }

    fn coalesce(&mut self, written: &'tree [IdedExpr], default: &'tree IdedExpr) -> Compiled {
        let mut candidates = Vec::new();
        for candidate in written {
            // A default hides a misspelt path, as `has()` does.
            if let Some(path) = self.scope.path(candidate) {
                let operand = self.operand(&path)?;
                self.outline.add(operand, false);
            }
            let mut candidate = self.node(candidate)?;
            candidate.allow_missing();
            candidates.push(candidate);
        }
        Ok(Node::Coalesce {
            candidates,
            default: Box::new(self.branch(default)?),
        })
    }

    /// Whether the message decides if this operand is an integer or a double.
    fn has_dynamic_type(&self, node: &IdedExpr) -> bool {
        let mut arithmetic =
            [operators::ADD, operators::SUBSTRACT, operators::MULTIPLY].into_iter();
        if let Some([left, right]) = arithmetic.find_map(|name| operands(node, name)) {
            let has_double = syntax::is_double(left) || syntax::is_double(right);
            return !has_double && (self.has_dynamic_type(left) || self.has_dynamic_type(right));
        }
        self.compared_path(node)
            .is_some_and(|path| path.is_within_payload())
    }

    /// Notes each literal with which the operator compares a field path.
    fn note_comparisons(&mut self, operator: Operator, left: &IdedExpr, right: &IdedExpr) {
        let pairs: Vec<_> = match (operator, &right.expr) {
            (Operator::In, Expr::List(list)) => {
                let elements = list.elements.iter();
                elements.map(|element| (left, element)).collect()
            }
            (Operator::Equals | Operator::NotEquals | Operator::Order(..), _) => {
                vec![(left, right), (right, left)]
            }
            (Operator::In | Operator::Arithmetic(_), _) => return,
        };
        for (value, other) in pairs {
            let literal = literal(other).filter(|_| !self.has_placeholders(other));
            if let Some((path, literal)) = self.compared_path(value).zip(literal) {
                self.outline.comparisons.push(Comparison {
                    path,
                    literal,
                    is_equality: !matches!(operator, Operator::Order(..)),
                });
            }
        }
    }

    /// The field path, if the node has the type of its value.
    fn compared_path(&self, node: &IdedExpr) -> Option<FieldPath> {
        let path = self.scope.path(node)?;
        let is_plain = !path.is_optional && !path.is_body_as_json;
        FieldPath::parse(&path.text).ok().filter(|_| is_plain)
    }

    fn comprehension(&mut self, id: u64, comprehension: &'tree ComprehensionExpr) -> Compiled {
        if self.scope.loop_variable.is_some() {
            return Err(self.error(id, Mistake::NestedLoop));
        }
        self.refuse_bare_payload(&comprehension.iter_range)?;
        let range = self.node(&comprehension.iter_range)?;
        let before = self.steps;
        self.scope.loop_variable = Some(&comprehension.iter_var);
        let body = self.loop_body(comprehension)?;
        self.scope.loop_variable = None;
        self.is_heavy = true;
        Ok(Node::Loop(Box::new(Loop {
            range,
            body,
            steps: self.steps - before,
        })))
    }

    /// Takes the user's expressions out of the step that the parser's macro has written.
    fn loop_body(&mut self, comprehension: &'tree ComprehensionExpr) -> Compiled<LoopBody> {
        let step = &comprehension.loop_step;
        if let Some([_, condition]) = operands(step, operators::LOGICAL_AND) {
            return Ok(LoopBody::Fold(Connective::And, self.node(condition)?));
        }
        if let Some([_, condition]) = operands(step, operators::LOGICAL_OR) {
            return Ok(LoopBody::Fold(Connective::Or, self.node(condition)?));
        }
        let (condition, addition) = match operands(step, operators::CONDITIONAL) {
            Some([condition, addition, _]) => (Some(self.node(condition)?), addition),
            None => (None, step),
        };
        let added = operands(addition, operators::ADD).map(|[_, added]| &added.expr);
        let item = if let Some(Expr::List(list)) = added {
            list.elements.first()
        } else {
            None
        };
        match (condition, item) {
            (Some(condition), None) => Ok(LoopBody::ExistsOne(condition)),
            (Some(condition), Some(item)) => Ok(LoopBody::Collect {
                condition: Some(condition),
                item: self.branch(item)?,
            }),
            (None, Some(item)) => Ok(LoopBody::Collect {
                condition: None,
                item: self.node(item)?,
            }),
            (None, None) => Err(self.unsupported_syntax(step.id)),
        }
    }

    fn refuse_bare_payload(&self, container: &IdedExpr) -> Compiled<()> {
        let path = self.scope.path(container);
        match path.filter(WrittenPath::is_body_as_text) {
            Some(body) => Err(self.error(body.start, Mistake::BodyAsContainer)),
            None => Ok(()),
        }
    }

    /// For syntax that the parser knows, and that has no meaning here.
    fn unsupported_syntax(&self, id: u64) -> ExpressionError {
        let mistake = Mistake::Syntax {
            seeks_default: false,
        };
        self.error(id, mistake)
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

fn binary_operator(name: &str, left: &IdedExpr, right: &IdedExpr) -> Option<Operator> {
    Some(match name {
        operators::EQUALS => Operator::Equals,
        operators::NOT_EQUALS => Operator::NotEquals,
        operators::IN => Operator::In,
        operators::LESS => Operator::Order("<", Ordering::is_lt),
        operators::LESS_EQUALS => Operator::Order("<=", Ordering::is_le),
        operators::GREATER => Operator::Order(">", Ordering::is_gt),
        operators::GREATER_EQUALS => Operator::Order(">=", Ordering::is_ge),
        operators::ADD => Operator::Arithmetic(Arithmetic::Add),
        operators::SUBSTRACT => Operator::Arithmetic(Arithmetic::Subtract),
        operators::MULTIPLY => Operator::Arithmetic(Arithmetic::Multiply),
        operators::DIVIDE if syntax::is_double(left) || syntax::is_double(right) => {
            Operator::Arithmetic(Arithmetic::DivideDoubles)
        }
        operators::DIVIDE => Operator::Arithmetic(Arithmetic::Divide),
        operators::MODULO => Operator::Arithmetic(Arithmetic::Remainder),
        _ => return None,
    })
}

/// `arguments` begin with the receiver.
fn doubt_of_call(function: &str, arguments: &[&IdedExpr]) -> Option<Doubt> {
    let text = |index: usize| string_literal(arguments.get(index)?);
    let has_dollar_group = |text: &str| {
        text.split('$')
            .skip(1)
            .any(|rest| rest.starts_with(|sign: char| sign.is_ascii_digit()))
    };
    match function {
        "strftime" => (!text(1)?.contains('%')).then_some(Doubt::PlainFormat),
        "regex.replace" => {
            (text(1)?.contains('(') && has_dollar_group(text(2)?)).then_some(Doubt::DollarGroup)
        }
        _ => None,
    }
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
