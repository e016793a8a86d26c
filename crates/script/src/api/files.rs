//! The host functions that load built-in modules, and read or write the user's files.

use rquickjs::convert::List;
use rquickjs::function::Opt;
use rquickjs::{ArrayBuffer, Ctx, Exception, Object, Result, Value};

use crate::differences::Difference;
use crate::host_object::{HostObject, or_throw};
use crate::library;
use crate::running::{for_all_vus, vu_state};
use crate::values::{new_string, to_bytes, utf8_lossy};

/// The module name with which built-in code opens a file. The path is then relative to the script.
const NO_MODULE: &str = "";

pub(super) fn register(host: &HostObject<'_, '_>) -> Result<()> {
    host.add("library", library::compile)?;
    host.add("forAllVus", for_all_vus)?;
    host.add("moduleFile", module_file)?;
    host.add("saveFile", save_file)?;
    host.add("readFile", read_file)?;
    host.add("schemaError", schema_error)?;
    host.add("toleratesSchema", tolerates_schema)?;
    host.add("carry", include_file)
}

/// The file in `js/` that implements a built-in module.
fn module_file(ctx: Ctx<'_>, name: String) -> Result<&'static str> {
    library::file_of(&name).ok_or_else(|| {
        Exception::throw_message(&ctx, &format!("the module {name} is not available"))
    })
}

fn save_file<'js>(ctx: Ctx<'js>, path: String, content: Value<'js>) -> Result<()> {
    or_throw(&ctx, vu_state(&ctx)?.host.save(path, to_bytes(&content)?))
}

fn read_file(ctx: Ctx<'_>, path: String) -> Result<ArrayBuffer<'_>> {
    let bytes = or_throw(&ctx, vu_state(&ctx)?.host.open(NO_MODULE, &path))?;
    ArrayBuffer::new(ctx, bytes)
}

/// Opens a file, such as a gRPC schema, in the first of the folders that has it. Opening it makes
/// the client upload it with the test. Returns its text, and its key among the bundle's files.
fn include_file(ctx: Ctx<'_>, folders: Vec<String>, name: String) -> Result<Object<'_>> {
    let mut errors = Vec::new();
    for folder in folders {
        let path = format!("{folder}/{name}");
        match vu_state(&ctx)?.host.open(NO_MODULE, &path) {
            Ok(bytes) => {
                let file = Object::new(ctx)?;
                file.set("key", format!("{NO_MODULE}\n{path}"))?;
                file.set("text", &*utf8_lossy(&bytes))?;
                return Ok(file);
            }
            Err(error) => errors.push(error.to_string()),
        }
    }
    Err(Exception::throw_message(&ctx, &errors.join("; ")))
}

/// Compiles a gRPC schema from the names of its files, and their keys from [`include_file`].
fn schema_error(ctx: Ctx<'_>, files: Vec<List<(String, String)>>) -> Result<Option<String>> {
    let files: Vec<_> = files.into_iter().map(|List(file)| file).collect();
    Ok(vu_state(&ctx)?.host.check_schema(&files).err().map(|error| error.to_string()))
}

fn tolerates_schema(ctx: Ctx<'_>, services: Vec<String>, error: String) -> Result<bool> {
    Ok(vu_state(&ctx)?.host.tolerates_schema(&services, &error))
}

/// Handles a `require` that the bundler has not resolved, because the name was computed. Throws
/// unless the wanted module is built in.
pub(crate) fn check_unbundled_import(ctx: Ctx<'_>, module: String, wanted: String) -> Result<()> {
    if library::is_built_in(&wanted) {
        return Ok(());
    }

    vu_state(&ctx)?.host.lacks_module(&module, &wanted);
    let message =
        format!("cannot require {wanted:?}: the init code did not load it when the test began");
    Err(Exception::throw_message(&ctx, &message))
}

/// Implements `open()` for a module: reads a file as a string, or as bytes with the mode `b`.
pub(crate) fn open(
    ctx: Ctx<'_>,
    module: String,
    path: String,
    Opt(mode): Opt<Option<String>>,
) -> Result<Value<'_>> {
    let state = vu_state(&ctx)?;
    if state.is_past_init.get() && state.follows_k6(&ctx, Difference::InitContext) {
        return Err(Exception::throw_message(&ctx, "open() is only available in the init context"));
    }

    let bytes = or_throw(&ctx, state.host.open(&module, &path))?;
    if mode.flatten().as_deref() == Some("b") {
        return Ok(ArrayBuffer::new(ctx, bytes)?.into_value());
    }

    // k6 does not refuse invalid bytes: it replaces them with U+FFFD.
    let decoded = hyperscale_charset::decode(&bytes).unwrap_or_else(|error| {
        state.host.warn(&format!("open({path:?}): {error}, or pass \"b\" to read its bytes"));
        hyperscale_charset::decode_lossy(&bytes)
    });
    new_string(ctx, &decoded.text)
}
