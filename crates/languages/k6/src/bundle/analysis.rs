//! Static analysis of a module: its imports and environment variables.

use std::collections::BTreeSet;

use oxc::ast::ast::{
    Argument, ArrowFunctionExpression, AssignmentExpression, AwaitExpression, BindingPattern,
    CallExpression, ComputedMemberExpression, Expression, ForOfStatement, Function, ImportMeta,
    Program, StaticMemberExpression, VariableDeclarator,
};
use oxc::ast_visit::{Visit, walk};
use oxc::semantic::Scoping;
use oxc::syntax::reference::ReferenceId;
use oxc::syntax::scope::ScopeFlags;

use super::interface::Interface;

/// An `import` or a `require()`.
pub(super) struct Import {
    pub(super) specifier: String,
    /// The byte offset of the specifier in the source, for error messages.
    pub(super) offset: u32,
    pub(super) kind: ImportKind,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ImportKind {
    /// An `import` statement, whose module must exist.
    Static,
    /// `require()` or `import()`, which the script may never reach, or whose exception it may catch.
    Call,
    /// A call of the module's own function named `require`. In a bundle, it finds the bundle's parts.
    /// In a wrapper, it is the real function.
    ShadowedCall,
}

/// The visitor and its findings for one module.
#[derive(Default)]
pub(super) struct ModuleAnalysis {
    pub(super) has_top_level_await: bool,
    /// The visitor adds only calls of `require()`. The transform adds the other imports.
    pub(super) imports: Vec<Import>,
    /// `None` unless it is an ES module.
    pub(super) interface: Option<Interface>,
    /// The variable of each call in `imports`.
    require_references: Vec<Option<ReferenceId>>,
    pub(super) reads_import_meta: bool,
    /// The members of `__ENV` that the module names.
    pub(super) variables: BTreeSet<String>,
    /// How often it accesses members of `__ENV` by name.
    pub(super) named_accesses: usize,
    pub(super) writes_variable: bool,
    function_depth: usize,
}

impl ModuleAnalysis {
    pub(super) fn of(program: &Program<'_>, scoping: &Scoping) -> Self {
        let mut analysis = Self::default();
        analysis.visit_program(program);
        analysis.interface =
            program.source_type.is_module().then(|| Interface::of(program, scoping));

        for (import, reference) in analysis.imports.iter_mut().zip(&analysis.require_references) {
            if reference.is_some_and(|reference| scoping.has_binding(reference)) {
                import.kind = ImportKind::ShadowedCall;
            }
        }
        analysis
    }
}

fn is_environment(expression: &Expression<'_>) -> bool {
    matches!(expression, Expression::Identifier(name) if name.name == "__ENV")
}

impl<'a> Visit<'a> for ModuleAnalysis {
    fn visit_import_meta(&mut self, _: &ImportMeta) {
        self.reads_import_meta = true;
    }

    fn visit_function(&mut self, function: &Function<'a>, flags: ScopeFlags) {
        self.function_depth += 1;
        walk::walk_function(self, function, flags);
        self.function_depth -= 1;
    }

    fn visit_arrow_function_expression(&mut self, function: &ArrowFunctionExpression<'a>) {
        self.function_depth += 1;
        walk::walk_arrow_function_expression(self, function);
        self.function_depth -= 1;
    }

    fn visit_await_expression(&mut self, expression: &AwaitExpression<'a>) {
        self.has_top_level_await |= self.function_depth == 0;
        walk::walk_await_expression(self, expression);
    }

    fn visit_for_of_statement(&mut self, statement: &ForOfStatement<'a>) {
        self.has_top_level_await |= statement.r#await && self.function_depth == 0;
        walk::walk_for_of_statement(self, statement);
    }

    fn visit_call_expression(&mut self, call: &CallExpression<'a>) {
        if let (Expression::Identifier(function), Some(Argument::StringLiteral(literal))) =
            (&call.callee, call.arguments.first())
            && function.name == "require"
        {
            let specifier = literal.value.display().to_string();
            let offset = literal.span.start;
            self.imports.push(Import { specifier, offset, kind: ImportKind::Call });
            self.require_references.push(function.reference_id.get());
        }
        walk::walk_call_expression(self, call);
    }

    fn visit_assignment_expression(&mut self, assignment: &AssignmentExpression<'a>) {
        let target = assignment.left.as_member_expression();
        self.writes_variable |= target.is_some_and(|member| is_environment(member.object()));
        walk::walk_assignment_expression(self, assignment);
    }

    fn visit_static_member_expression(&mut self, member: &StaticMemberExpression<'a>) {
        // `__ENV.hasOwnProperty(name)` reads another variable.
        if is_environment(&member.object) && member.property.name != "hasOwnProperty" {
            self.variables.insert(member.property.name.to_string());
            self.named_accesses += 1;
        }
        walk::walk_static_member_expression(self, member);
    }

    fn visit_computed_member_expression(&mut self, member: &ComputedMemberExpression<'a>) {
        if let Expression::StringLiteral(name) = &member.expression
            && is_environment(&member.object)
        {
            self.variables.insert(name.value.display().to_string());
            self.named_accesses += 1;
        }
        walk::walk_computed_member_expression(self, member);
    }

    /// Finds the names in `const { HOST, PORT } = __ENV`.
    fn visit_variable_declarator(&mut self, declarator: &VariableDeclarator<'a>) {
        if let BindingPattern::ObjectPattern(pattern) = &declarator.id
            && declarator.init.as_ref().is_some_and(is_environment)
        {
            let names = pattern.properties.iter().filter_map(|property| property.key.static_name());
            let names: Vec<String> = names.map(|name| name.display().to_string()).collect();
            let has_all = names.len() == pattern.properties.len() && pattern.rest.is_none();
            self.named_accesses += usize::from(has_all);
            self.variables.extend(names);
        }
        walk::walk_variable_declarator(self, declarator);
    }
}
