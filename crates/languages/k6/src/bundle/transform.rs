//! Compiles one JavaScript, TypeScript or JSON file into a function that instantiates it for a VU.

use std::collections::BTreeMap;
use std::path::Path;

use hyperscale_script::{Module, ModuleKind};
use oxc::allocator::{Allocator, CloneIn as _};
use oxc::ast::ast::{ImportDeclarationSpecifier, Program, Statement};
use oxc::codegen::{Codegen, CodegenOptions};
use oxc::diagnostics::OxcDiagnostic;
use oxc::parser::{ParseOptions, Parser};
use oxc::semantic::{Scoping, SemanticBuilder};
use oxc::span::SourceType;
use oxc::transformer::{HelperLoaderMode, TransformOptions, Transformer};
use oxc::transformer_plugins::ModuleRunnerTransform;

use super::analysis::{Import, ImportKind, ModuleAnalysis};
use super::error::BundleError;
use super::generated::plain_module;

/// The parameters that the module runner transform expects each module to receive.
const PARAMETERS: &str = "__vite_ssr_import__, __vite_ssr_exports__, __vite_ssr_exportAll__, \
                       __vite_ssr_import_meta__, __vite_ssr_dynamic_import__";
/// Larger modules are assumed to be libraries, and are sent without a source map.
const SOURCE_MAP_BYTES_MAX: usize = 200 << 10;

/// Compiles and analyzes one file. The caller resolves the imports that the analysis lists.
pub(super) fn compile_module(
    name: &str,
    path: &Path,
    source: &str,
) -> Result<(Module, ModuleAnalysis), BundleError> {
    if path.extension().is_some_and(|extension| extension == "json") {
        return Ok((compile_json(name, source)?, ModuleAnalysis::default()));
    }
    compile_code(name, path, source)
        .map_err(|diagnostics| BundleError::syntax(name, source, diagnostics))
}

fn compile_json(name: &str, source: &str) -> Result<Module, BundleError> {
    serde_json::from_str::<serde::de::IgnoredAny>(source)
        .map_err(|cause| BundleError::Json { module: name.to_owned(), cause })?;
    Ok(plain_module(ModuleKind::Json, format!("(() => ({}))", source.trim())))
}

/// Turns JavaScript or TypeScript into JavaScript without types, `import` and `export`.
fn compile_code(
    name: &str,
    path: &Path,
    source: &str,
) -> Result<(Module, ModuleAnalysis), Vec<OxcDiagnostic>> {
    let allocator = Allocator::default();
    let language = SourceType::from_path(path).unwrap_or_default();
    let mut program = parse(&allocator, source, language)?;
    separate_imports(&allocator, &mut program);
    let is_es_module = program.source_type.is_module();

    // Evaluating TypeScript enums gives `strip_types` the values of their members.
    let mut scoping =
        SemanticBuilder::new().with_enum_eval(true).build(&program).semantic.into_scoping();
    if language.is_typescript() {
        scoping = strip_types(&allocator, path, &mut program, scoping)?;
    }

    // The analysis comes first, because the next transform adds `await`s and replaces `import()`.
    // It also collects the `require()` calls whose argument is a string literal.
    let mut analysis = ModuleAnalysis::of(&program, &scoping);

    let kind = if is_es_module {
        // This rewrites `import` and `export` to use the names in `PARAMETERS`.
        let (static_imports, dynamic_imports) =
            ModuleRunnerTransform::new().transform(&allocator, &mut program, scoping);
        for (specifiers, kind) in
            [(static_imports, ImportKind::Static), (dynamic_imports, ImportKind::Call)]
        {
            let imports = specifiers
                .into_iter()
                .map(|specifier| find_import(source, specifier.display().to_string(), kind));
            analysis.imports.extend(imports);
        }
        if analysis.has_top_level_await { ModuleKind::Async } else { ModuleKind::Esm }
    } else {
        ModuleKind::Cjs
    };

    let has_source_map = source.len() <= SOURCE_MAP_BYTES_MAX && !name.contains("node_modules");
    let source_map_path = has_source_map.then(|| path.to_owned());
    let options = CodegenOptions { source_map_path, ..CodegenOptions::default() };
    let printed = Codegen::new().with_options(options).build(&program);

    let module = Module {
        kind,
        code: wrap_in_function(&printed.code, kind),
        // The bundler fills these in when it resolves the imports of the analysis.
        imports: BTreeMap::new(),
        required_exports: Vec::new(),
        // This maps positions in the compiled code back to the user's source.
        places: printed.map.map(|map| encode_source_map(&map)).unwrap_or_default(),
    };
    Ok((module, analysis))
}

fn parse<'a>(
    allocator: &'a Allocator,
    source: &'a str,
    language: SourceType,
) -> Result<Program<'a>, Vec<OxcDiagnostic>> {
    // The content of a JavaScript file, not its extension, decides whether it is an ES module.
    let language =
        if language.is_typescript() { language } else { language.with_unambiguous(true) };
    let options = ParseOptions { allow_return_outside_function: true, ..ParseOptions::default() };

    let parsed = Parser::new(allocator, source, language).with_options(options).parse();
    if parsed.fatal_error || !parsed.diagnostics.is_empty() {
        return Err(parsed.diagnostics.into_iter().collect());
    }
    Ok(parsed.program)
}

/// Turns TypeScript into JavaScript, and returns the scopes of the changed program.
fn strip_types<'a>(
    allocator: &'a Allocator,
    path: &Path,
    program: &mut Program<'a>,
    scoping: Scoping,
) -> Result<Scoping, Vec<OxcDiagnostic>> {
    let mut options = TransformOptions::default();
    options.decorator.legacy = true;
    options.helper_loader.mode = HelperLoaderMode::External;

    let transformed =
        Transformer::new(allocator, path, &options).build_with_scoping(scoping, program);
    if !transformed.diagnostics.is_empty() {
        return Err(transformed.diagnostics.into_iter().collect());
    }
    Ok(SemanticBuilder::new().build(program).semantic.into_scoping())
}

/// Searches the source for a specifier, because the transform returns no positions.
fn find_import(source: &str, specifier: String, kind: ImportKind) -> Import {
    let offset =
        source.find(&format!("'{specifier}'")).or_else(|| source.find(&format!("\"{specifier}\"")));
    Import { specifier, offset: u32::try_from(offset.unwrap_or(0)).unwrap_or(0), kind }
}

/// Wraps code in the function that the script engine calls. The code starts on the second line.
fn wrap_in_function(code: &str, kind: ModuleKind) -> String {
    let function = if kind == ModuleKind::Cjs {
        format!("function (exports, module) {{\n{code}\n}}")
    } else {
        // Static imports are synchronous here, so only a module's own `await` makes it async.
        let code = code.replace("= await __vite_ssr_import__(", "= __vite_ssr_import__(");
        let modifier = if kind == ModuleKind::Async { "async " } else { "" };
        format!("{modifier}function ({PARAMETERS}) {{ 'use strict';\n{code}\n}}")
    };
    format!("((open, require) => ({function}))")
}

/// Splits `import a, * as b from` in two, because the transform would lose the first name.
fn separate_imports<'a>(allocator: &'a Allocator, program: &mut Program<'a>) {
    for index in (0..program.body.len()).rev() {
        let Statement::ImportDeclaration(import) = &mut program.body[index] else { continue };
        let Some([_, ImportDeclarationSpecifier::ImportNamespaceSpecifier(_)]) =
            import.specifiers.as_ref().map(|names| names.as_slice())
        else {
            continue;
        };
        let mut second = import.clone_in(allocator);
        import.specifiers.iter_mut().for_each(|names| names.truncate(1));
        if let Some(names) = &mut second.specifiers {
            names.remove(0);
        }
        program.body.insert(index + 1, Statement::ImportDeclaration(second));
    }
}

/// Delta-encodes a source map, with lines and columns from 1. The wrapper function shifts the
/// compiled code down by one line.
fn encode_source_map(map: &oxc_sourcemap::SourceMap<'_>) -> Vec<i32> {
    let mut before = [0i32; 4];
    let mut deltas = Vec::new();
    for token in map.get_tokens() {
        let position = [
            token.get_dst_line() + 2,
            token.get_dst_col() + 1,
            token.get_src_line() + 1,
            token.get_src_col() + 1,
        ];
        let position = position.map(|number| i32::try_from(number).unwrap_or(i32::MAX));
        deltas.extend(position.iter().zip(before).map(|(now, before)| now - before));
        before = position;
    }
    deltas
}
