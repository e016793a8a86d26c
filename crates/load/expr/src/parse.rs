//! Parses tokens into a syntax tree by precedence climbing (Pratt), with the precedences of the
//! Common Expression Language (CEL).

use std::ops::Range;

use hyperscale_plan::expr::functions::{SIGNATURES, Ty};
use hyperscale_plan::expr::{BinaryOp, EXPR_DEPTH_MAX, UnaryOp, Value};

use crate::expr_error::ExprError;
use crate::lex::{Extent, SpannedToken, Token, lex};

/// A syntax tree node with its byte range.
#[derive(Debug, Clone)]
pub(crate) struct Ast {
    pub(crate) at: Range<usize>,
    pub(crate) kind: AstKind,
    /// The number of levels in this subtree; 1 for a leaf.
    depth: usize,
}

impl Ast {
    /// Creates a node. Its depth is limited, because checking and evaluation are recursive.
    fn new(at: Range<usize>, kind: AstKind) -> Result<Self, ExprError> {
        let depth = 1 + kind.deepest_child().unwrap_or(0);
        if depth > EXPR_DEPTH_MAX {
            return Err(too_deep(at));
        }
        Ok(Self { at, kind, depth })
    }
}

#[derive(Debug, Clone)]
pub(crate) enum AstKind {
    Literal(Value, Ty),
    Name(String),
    /// `object.name`, with the byte range of the name.
    Member(Box<Ast>, String, Range<usize>),
    Index(Box<Ast>, Box<Ast>),
    Unary(UnaryOp, Box<Ast>),
    Binary(BinaryOp, Box<Ast>, Box<Ast>),
    Conditional(Box<Ast>, Box<Ast>, Box<Ast>),
    Call {
        receiver: Option<Box<Ast>>,
        name: String,
        name_at: Range<usize>,
        args: Vec<Ast>,
    },
    List(Vec<Ast>),
    Map(Vec<(String, Ast)>),
    /// `value in low..high`.
    InRange(Box<Ast>, Box<Ast>, Box<Ast>),
}

impl AstKind {
    /// Returns the depth of the deepest child, or `None` for a leaf.
    fn deepest_child(&self) -> Option<usize> {
        match self {
            Self::Literal(..) | Self::Name(_) => None,
            Self::Member(child, ..) | Self::Unary(_, child) => Some(child.depth),
            Self::Index(left, right) | Self::Binary(_, left, right) => {
                Some(left.depth.max(right.depth))
            }
            Self::Conditional(first, second, third) | Self::InRange(first, second, third) => {
                Some(first.depth.max(second.depth).max(third.depth))
            }
            Self::Call { receiver, args, .. } => {
                args.iter().chain(receiver.as_deref()).map(|child| child.depth).max()
            }
            Self::List(items) => items.iter().map(|item| item.depth).max(),
            Self::Map(entries) => entries.iter().map(|(_, value)| value.depth).max(),
        }
    }
}

/// A parsed `${…}`.
pub(crate) struct Placeholder {
    pub(crate) ast: Ast,
    /// The offset after the closing brace.
    pub(crate) end: usize,
}

/// Parses a whole text as one expression.
pub(crate) fn parse_expression(text: &str) -> Result<Ast, ExprError> {
    Parser::new(lex(text, Extent::WholeText)?).parse_all(0)
}

/// Parses the placeholder whose `${` is at the offset `start`.
pub(crate) fn parse_placeholder(text: &str, start: usize) -> Result<Placeholder, ExprError> {
    let mut parser = Parser::new(lex(text, Extent::Placeholder(start))?);
    let ast = parser.parse_all(start)?;
    let closing_brace = parser.span().start;
    Ok(Placeholder { ast, end: closing_brace + 1 })
}

/// How tightly a binary operator binds, in ascending order.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
enum Precedence {
    Lowest,
    Or,
    And,
    Relation,
    Sum,
    Product,
}

fn binary_op(token: &Token) -> Option<(Precedence, BinaryOp)> {
    let text = match token {
        Token::Symbol(symbol) => *symbol,
        Token::Name(word) => word.as_str(),
        Token::Literal(..) | Token::End => return None,
    };

    Some(match text {
        "||" => (Precedence::Or, BinaryOp::Or),
        "&&" => (Precedence::And, BinaryOp::And),
        "==" => (Precedence::Relation, BinaryOp::Equal),
        "!=" => (Precedence::Relation, BinaryOp::NotEqual),
        "<" => (Precedence::Relation, BinaryOp::Less),
        "<=" => (Precedence::Relation, BinaryOp::LessEqual),
        ">" => (Precedence::Relation, BinaryOp::Greater),
        ">=" => (Precedence::Relation, BinaryOp::GreaterEqual),
        "in" => (Precedence::Relation, BinaryOp::In),
        "+" => (Precedence::Sum, BinaryOp::Add),
        "-" => (Precedence::Sum, BinaryOp::Subtract),
        "*" => (Precedence::Product, BinaryOp::Multiply),
        "/" => (Precedence::Product, BinaryOp::Divide),
        "%" => (Precedence::Product, BinaryOp::Remainder),
        _ => return None,
    })
}

struct Parser {
    tokens: Vec<SpannedToken>,
    /// The index of the next token.
    next: usize,
    /// The depth of the parser's own recursion, which happens before the nodes are created and
    /// therefore needs its own limit.
    depth: usize,
}

impl Parser {
    const fn new(tokens: Vec<SpannedToken>) -> Self {
        Self { tokens, next: 0, depth: 0 }
    }

    /// Parses all tokens as one expression. If there are none, the error begins at `start`.
    fn parse_all(&mut self, start: usize) -> Result<Ast, ExprError> {
        if *self.peek() == Token::End {
            return Err(ExprError::new(start..self.span().end, "an expression is missing"));
        }

        let ast = self.conditional()?;
        if *self.peek() != Token::End {
            return Err(self.trailing_token_error());
        }
        Ok(ast)
    }

    /// Parses any expression: `condition ? then : otherwise`, or one that binds more tightly.
    fn conditional(&mut self) -> Result<Ast, ExprError> {
        self.descend()?;

        let mut ast = self.binary(Precedence::Lowest)?;
        if self.eat("?") {
            let then = self.conditional()?;
            self.expect(":")?;
            let otherwise = self.conditional()?;
            let at = ast.at.start..otherwise.at.end;
            ast = Ast::new(at, AstKind::Conditional(ast.into(), then.into(), otherwise.into()))?;
        }

        self.depth -= 1;
        Ok(ast)
    }

    /// Parses a left-associative chain of the operators that bind more tightly than `outer`.
    fn binary(&mut self, outer: Precedence) -> Result<Ast, ExprError> {
        let mut left = self.unary()?;
        let start = left.at.start;

        while let Some((precedence, op)) = binary_op(self.peek())
            && precedence > outer
        {
            self.next += 1;
            let right = self.binary(precedence)?;

            left = if op == BinaryOp::In && self.eat("..") {
                let high = self.binary(precedence)?;
                let at = start..high.at.end;
                Ast::new(at, AstKind::InRange(left.into(), right.into(), high.into()))?
            } else {
                Ast::new(start..right.at.end, AstKind::Binary(op, left.into(), right.into()))?
            };
        }
        Ok(left)
    }

    fn unary(&mut self) -> Result<Ast, ExprError> {
        let start = self.span().start;
        let op = if self.eat("!") {
            UnaryOp::Not
        } else if self.eat("-") {
            UnaryOp::Negate
        } else {
            return self.postfix();
        };

        self.descend()?;
        let operand = self.unary()?;
        self.depth -= 1;
        Ast::new(start..operand.at.end, AstKind::Unary(op, operand.into()))
    }

    /// Parses a value with any number of `.field`, `.method(…)` and `[index]` after it.
    fn postfix(&mut self) -> Result<Ast, ExprError> {
        let mut ast = self.primary()?;
        loop {
            if self.eat(".") {
                ast = self.member_or_method(ast)?;
            } else if self.eat("[") {
                let index = self.conditional()?;
                let end = self.expect("]")?.end;
                ast = Ast::new(ast.at.start..end, AstKind::Index(ast.into(), index.into()))?;
            } else {
                return Ok(ast);
            }
        }
    }

    /// Parses what follows `object.`.
    fn member_or_method(&mut self, object: Ast) -> Result<Ast, ExprError> {
        let SpannedToken { token, at } = self.advance();
        match token {
            Token::Name(name) if self.is_next("(") => self.call(Some(object.into()), name, at),
            Token::Name(name) => {
                Ast::new(object.at.start..at.end, AstKind::Member(object.into(), name, at))
            }
            other => Err(expected("a name after `.`", &other, at)),
        }
    }

    fn primary(&mut self) -> Result<Ast, ExprError> {
        let SpannedToken { token, at } = self.advance();
        match token {
            Token::Literal(value, ty) => Ast::new(at, AstKind::Literal(value, ty)),
            Token::Name(name) if self.is_next("(") => self.call(None, name, at),
            Token::Name(name) => Ast::new(at, AstKind::Name(name)),
            Token::Symbol("(") => {
                let inner = self.conditional()?;
                self.expect(")")?;
                Ok(inner)
            }
            Token::Symbol("[") => {
                let items = self.items_before("]")?;
                Ast::new(at.start..self.expect("]")?.end, AstKind::List(items))
            }
            Token::Symbol("{") => {
                let entries = self.map_entries()?;
                Ast::new(at.start..self.expect("}")?.end, AstKind::Map(entries))
            }
            other => Err(expected("a value", &other, at)),
        }
    }

    /// Parses the arguments after the name of a function or a method.
    fn call(
        &mut self,
        receiver: Option<Box<Ast>>,
        name: String,
        name_at: Range<usize>,
    ) -> Result<Ast, ExprError> {
        let start = receiver.as_ref().map_or(name_at.start, |receiver| receiver.at.start);
        self.expect("(")?;
        let args = self.items_before(")")?;
        let end = self.expect(")")?.end;
        Ast::new(start..end, AstKind::Call { receiver, name, name_at, args })
    }

    /// Parses comma-separated expressions, with an optional trailing comma.
    fn items_before(&mut self, closing_bracket: &str) -> Result<Vec<Ast>, ExprError> {
        let mut items = Vec::new();
        while !self.is_next(closing_bracket) {
            items.push(self.conditional()?);
            if !self.eat(",") {
                break;
            }
        }
        Ok(items)
    }

    fn map_entries(&mut self) -> Result<Vec<(String, Ast)>, ExprError> {
        let mut entries = Vec::new();
        while !self.is_next("}") {
            let SpannedToken { token, at } = self.advance();
            let key = match token {
                Token::Name(name) => name,
                Token::Literal(Value::Text(text), _) => text.to_string(),
                other => return Err(expected("a key", &other, at)),
            };

            self.expect(":")?;
            entries.push((key, self.conditional()?));
            if !self.eat(",") {
                break;
            }
        }
        Ok(entries)
    }

    /// Reports a token after a complete expression. A word there is often meant as an operator, as
    /// in `a and b` or `body contains "x"`.
    fn trailing_token_error(&self) -> ExprError {
        let error = ExprError::new(self.span(), format!("unexpected {}", self.peek().describe()));
        let Token::Name(word) = self.peek() else {
            return error.note("expected an operator or the end");
        };

        let method = SIGNATURES.iter().find(|signature| signature.name == *word);
        match (word.as_str(), method) {
            ("and", _) => error.note("write `&&`"),
            ("or", _) => error.note("write `||`"),
            (_, Some(method)) => error.note(format!("write it as `{}`", method.example)),
            _ => error.note("expected an operator or the end"),
        }
    }

    fn descend(&mut self) -> Result<(), ExprError> {
        self.depth += 1;
        if self.depth > EXPR_DEPTH_MAX {
            return Err(too_deep(self.span()));
        }
        Ok(())
    }

    fn peek(&self) -> &Token {
        self.tokens.get(self.next).map_or(&Token::End, |next| &next.token)
    }

    /// Returns the byte range of the next token.
    fn span(&self) -> Range<usize> {
        self.tokens.get(self.next).or(self.tokens.last()).map_or(0..0, |next| next.at.clone())
    }

    fn advance(&mut self) -> SpannedToken {
        let token = SpannedToken { token: self.peek().clone(), at: self.span() };
        self.next += 1;
        token
    }

    fn is_next(&self, symbol: &str) -> bool {
        matches!(self.peek(), Token::Symbol(next) if *next == symbol)
    }

    /// Consumes the next token if it is `symbol`, and returns whether it was.
    fn eat(&mut self, symbol: &str) -> bool {
        let is_next = self.is_next(symbol);
        if is_next {
            self.next += 1;
        }
        is_next
    }

    /// Consumes `symbol`, and returns its byte range.
    fn expect(&mut self, symbol: &str) -> Result<Range<usize>, ExprError> {
        let at = self.span();
        if self.eat(symbol) {
            return Ok(at);
        }
        Err(expected(&format!("`{symbol}`"), self.peek(), at))
    }
}

fn expected(wanted: &str, found: &Token, at: Range<usize>) -> ExprError {
    ExprError::new(at, format!("expected {wanted}, found {}", found.describe()))
}

fn too_deep(at: Range<usize>) -> ExprError {
    ExprError::new(at, format!("an expression can be nested up to {EXPR_DEPTH_MAX} levels"))
        .note("move a part of it to a variable with `set`")
}
