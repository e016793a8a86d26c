//! Static analysis of a module: its imports and environment variables.

use std::collections::BTreeSet;

use oxc::ast::ast::{
    Argument, ArrowFunctionExpression, AssignmentExpression, AwaitExpression, BindingPattern,
    CallExpression, ComputedMemberExpression, Expression, ForOfStatement, Function,
    ImportExpression, ImportMeta, StaticMemberExpression, VariableDeclarator,
};
use oxc::ast_visit::{Visit, walk};
use oxc::syntax::scope::ScopeFlags;

/// An `import` or a `require()`.
pub(super) struct Import {
    pub(super) specifier: String,
    /// The byte offset of the specifier in the source, for error messages.
    pub(super) offset: u32,
}

/// The visitor and its findings for one module.
#[derive(Default)]
pub(super) struct ModuleAnalysis {
    pub(super) has_top_level_await: bool,
    /// The visitor adds only calls of `require()`. The bundler adds the other imports.
    pub(super) imports: Vec<Import>,
    /// Specifiers that are only resolved at run time, and so may be missing.
    pub(super) optional: BTreeSet<String>,
    pub(super) reads_import_meta: bool,
    /// The members of `__ENV` that the module names.
    pub(super) variables: BTreeSet<String>,
    /// How often it accesses members of `__ENV` by name.
    pub(super) named_accesses: usize,
    pub(super) writes_variable: bool,
    function_depth: usize,
}

fn is_environment(expression: &Expression<'_>) -> bool {
    matches!(expression, Expression::Identifier(name) if name.name == "__ENV")
}

impl<'a> Visit<'a> for ModuleAnalysis {
    fn visit_import_meta(&mut self, _: &ImportMeta) {
        self.reads_import_meta = true;
    }

    fn visit_import_expression(&mut self, import: &ImportExpression<'a>) {
        if let Expression::StringLiteral(literal) = &import.source {
            self.optional.insert(literal.value.to_string());
        }
        walk::walk_import_expression(self, import);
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
            self.imports
                .push(Import { specifier: literal.value.to_string(), offset: literal.span.start });
            self.optional.insert(literal.value.to_string());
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
            self.variables.insert(name.value.to_string());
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
            let names: Vec<String> = names.map(String::from).collect();
            let has_all = names.len() == pattern.properties.len() && pattern.rest.is_none();
            self.named_accesses += usize::from(has_all);
            self.variables.extend(names);
        }
        walk::walk_variable_declarator(self, declarator);
    }
}
