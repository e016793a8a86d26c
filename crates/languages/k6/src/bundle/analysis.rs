//! Static analysis of a module: its imports and environment variables.

use std::collections::BTreeSet;

use oxc::ast::ast::{
    Argument, ArrowFunctionExpression, AssignmentExpression, AwaitExpression, BindingPattern,
    CallExpression, ComputedMemberExpression, Expression, ForOfStatement, Function,
    ImportExpression, ImportMeta, StaticMemberExpression, VariableDeclarator,
};
use oxc::ast_visit::{Visit, walk};
use oxc::syntax::scope::ScopeFlags;

/// The visitor and its findings for one module.
#[derive(Default)]
pub(super) struct ModuleAnalysis {
    /// Whether the module uses top-level `await`.
    pub(super) awaits: bool,
    /// Import specifiers with their byte offsets.
    pub(super) specifiers: Vec<(String, u32)>,
    /// Specifiers that are only resolved at run time, and so may be missing.
    pub(super) optional: BTreeSet<String>,
    pub(super) reads_meta: bool,
    pub(super) variables: BTreeSet<String>,
    /// How often it accesses members of `__ENV` by name.
    pub(super) named_accesses: usize,
    pub(super) writes_variable: bool,
    depth: usize,
}

fn is_environment(expression: &Expression<'_>) -> bool {
    matches!(expression, Expression::Identifier(name) if name.name == "__ENV")
}

impl<'a> Visit<'a> for ModuleAnalysis {
    fn visit_import_meta(&mut self, _: &ImportMeta) {
        self.reads_meta = true;
    }

    fn visit_import_expression(&mut self, import: &ImportExpression<'a>) {
        if let Expression::StringLiteral(what) = &import.source {
            self.optional.insert(what.value.to_string());
        }
        walk::walk_import_expression(self, import);
    }

    fn visit_function(&mut self, function: &Function<'a>, flags: ScopeFlags) {
        self.depth += 1;
        walk::walk_function(self, function, flags);
        self.depth -= 1;
    }

    fn visit_arrow_function_expression(&mut self, function: &ArrowFunctionExpression<'a>) {
        self.depth += 1;
        walk::walk_arrow_function_expression(self, function);
        self.depth -= 1;
    }

    fn visit_await_expression(&mut self, expression: &AwaitExpression<'a>) {
        self.awaits |= self.depth == 0;
        walk::walk_await_expression(self, expression);
    }

    fn visit_for_of_statement(&mut self, statement: &ForOfStatement<'a>) {
        self.awaits |= statement.r#await && self.depth == 0;
        walk::walk_for_of_statement(self, statement);
    }

    fn visit_call_expression(&mut self, call: &CallExpression<'a>) {
        if let (Expression::Identifier(function), Some(Argument::StringLiteral(what))) =
            (&call.callee, call.arguments.first())
            && function.name == "require"
        {
            self.specifiers.push((what.value.to_string(), what.span.start));
            self.optional.insert(what.value.to_string());
        }
        walk::walk_call_expression(self, call);
    }

    fn visit_assignment_expression(&mut self, assignment: &AssignmentExpression<'a>) {
        let target = assignment.left.as_member_expression();
        self.writes_variable |= target.is_some_and(|it| is_environment(it.object()));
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
            self.variables.insert(name.value.to_string());
            self.named_accesses += 1;
        }
        walk::walk_computed_member_expression(self, member);
    }

    fn visit_variable_declarator(&mut self, declarator: &VariableDeclarator<'a>) {
        if let BindingPattern::ObjectPattern(pattern) = &declarator.id
            && declarator.init.as_ref().is_some_and(is_environment)
        {
            let names = pattern.properties.iter().filter_map(|it| it.key.static_name());
            let names: Vec<String> = names.map(String::from).collect();
            let has_all = names.len() == pattern.properties.len() && pattern.rest.is_none();
            self.named_accesses += usize::from(has_all);
            self.variables.extend(names);
        }
        walk::walk_variable_declarator(self, declarator);
    }
}
