//! Loads a script and our JavaScript runtime into a new realm, before any VU exists.

use std::rc::Rc;

use rquickjs::context::EvalOptions;
use rquickjs::{Atom, Ctx, Function, Object, Persistent, Result, Value};
use url::Url;

use crate::api::{self, files};
use crate::bundle::Bundle;
use crate::handles::{PersistentValue, Realm};
use crate::native::guard_shared_arrays;
use crate::{event_loop, library};

/// The functions of `js/realm.js` and `js/link.js` through which Rust drives a VU.
pub(crate) struct EntryPoints {
    /// The name `__ITER`. It must drop before the other fields, which keep the realm alive.
    pub(crate) iteration_name: Persistent<Atom<'static>>,
    /// Defines the globals of a new VU, such as `__VU` and `__ENV`.
    pub(crate) define_globals: PersistentValue<Function<'static>>,
    /// Prepares the VU for calls of the functions that the script exports.
    pub(crate) prepare_calls: PersistentValue<Function<'static>>,
    /// Waits for one event of the VU and handles it. Returns false if there is none to wait for.
    pub(crate) handle_event: PersistentValue<Function<'static>>,
    /// Runs the script's init code for the VU, and returns the script's exports.
    pub(crate) instantiate: PersistentValue<Function<'static>>,
    /// Serializes the result of `setup()` or `handleSummary()`.
    pub(crate) result_as_json: PersistentValue<Function<'static>>,
    /// Returns the VU's view of its shared argument.
    pub(crate) shared_argument: PersistentValue<Function<'static>>,
}

impl EntryPoints {
    /// Compiles the bundle. None of its code runs yet.
    pub(crate) fn load(ctx: &Ctx<'_>, realm: &Realm, bundle: &Rc<Bundle>) -> Result<Self> {
        install_source_maps(ctx, Rc::clone(bundle))?;
        let runtime = load_runtime(ctx, bundle)?;
        let modules = compile_modules(ctx, bundle)?;
        let instantiate = link_modules(ctx, bundle, modules, &runtime)?;
        guard_shared_arrays(ctx)?;

        Ok(Self {
            iteration_name: Persistent::save(ctx, Atom::from_str(ctx.clone(), "__ITER")?),
            define_globals: realm.persist(runtime.get("enter")?),
            prepare_calls: realm.persist(runtime.get("prepareCalls")?),
            handle_event: realm.persist(runtime.get("pump")?),
            instantiate: realm.persist(instantiate),
            result_as_json: realm.persist(runtime.get("resultAsJson")?),
            shared_argument: realm.persist(runtime.get("sharedArgument")?),
        })
    }
}

/// Makes stack traces show positions in the user's files instead of the compiled code.
fn install_source_maps(ctx: &Ctx<'_>, bundle: Rc<Bundle>) -> Result<()> {
    let source_position = move |name: String, line: u32, column: u32| {
        let mapped =
            bundle.modules.get(&name).and_then(|module| module.source_position(line, column));
        let (line, column) = mapped.unwrap_or((line, column));
        format!("{name}:{line}:{column}")
    };

    let install = compile_function(ctx, include_str!("js/errors.js"), "k6:errors")?;
    install.call((Function::new(ctx.clone(), source_position)?,))
}

/// Loads `js/realm.js`, and returns its exports.
fn load_runtime<'js>(ctx: &Ctx<'js>, bundle: &Bundle) -> Result<Object<'js>> {
    // `files.js` implements `require` for the other files, so it has to run without one.
    let loader = Object::new(ctx.clone())?;
    let require = Value::new_undefined(ctx.clone());
    let host = api::host_object(ctx, bundle)?;
    let run_loader = library::compile(ctx.clone(), "files.js".to_owned())?;
    run_loader.call::<_, ()>((loader.clone(), require, host))?;

    let load: Function<'js> = loader.get::<_, Object<'js>>("exports")?.get("load")?;
    load.call(("realm.js",))
}

/// Returns the script's modules by name, in the form that `js/link.js` expects.
fn compile_modules<'js>(ctx: &Ctx<'js>, bundle: &Bundle) -> Result<Object<'js>> {
    let modules = Object::new(ctx.clone())?;
    for (name, module) in &bundle.modules {
        let imports = Object::new(ctx.clone())?;
        for (specifier, target) in &module.imports {
            imports.set(specifier, target)?;
        }

        let compiled = Object::new(ctx.clone())?;
        compiled.set("run", compile_function(ctx, &module.code, name)?)?;
        compiled.set("kind", module.kind.name())?;
        compiled.set("imports", imports)?;
        let required = module.required_exports.iter();
        let required = required.map(|export| vec![&export.module, &export.name, &export.error]);
        compiled.set("required", required.collect::<Vec<_>>())?;
        modules.set(name, compiled)?;
    }
    Ok(modules)
}

/// Returns the function that instantiates the modules for one VU.
fn link_modules<'js>(
    ctx: &Ctx<'js>,
    bundle: &Bundle,
    modules: Object<'js>,
    runtime: &Object<'js>,
) -> Result<Function<'js>> {
    // This implements `import.meta.url` and `import.meta.resolve()`.
    let folder = bundle.folder.clone().unwrap_or_else(|| "file:///".to_owned());
    let resolve_url = move |module: String, relative: String| {
        let module_url = Url::parse(&folder).and_then(|folder| folder.join(&module));
        module_url.and_then(|base| base.join(&relative)).map_or(relative, String::from)
    };

    let callbacks = Object::new(ctx.clone())?;
    for name in ["builtin", "checkRequire", "pump", "takesDefaultMember"] {
        callbacks.set(name, runtime.get::<_, Function<'js>>(name)?)?;
    }
    callbacks.set("open", Function::new(ctx.clone(), files::open)?)?;
    callbacks.set("settle", Function::new(ctx.clone(), event_loop::settle)?)?;
    callbacks.set("missing", Function::new(ctx.clone(), files::check_unbundled_import)?)?;
    callbacks.set("locate", Function::new(ctx.clone(), resolve_url)?)?;

    let link = compile_function(ctx, include_str!("js/link.js"), "k6:link")?;
    link.call((modules, bundle.entry.as_str(), callbacks))
}

/// Evaluates an expression whose value is a function.
fn compile_function<'js>(ctx: &Ctx<'js>, code: &str, file_name: &str) -> Result<Function<'js>> {
    let mut options = EvalOptions::default();
    // CommonJS modules may need sloppy mode. All other code has its own `'use strict'`.
    options.strict = false;
    options.filename = Some(file_name.to_owned());
    ctx.eval_with_options(code, options)
}
