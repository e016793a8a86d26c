//! The host functions behind `k6/html`. A parsed document stays in Rust, and JavaScript refers to
//! its nodes by index. `HostDom` in `js/host.d.ts` has the types.

use std::cell::RefCell;
use std::collections::{HashMap, HashSet};

use hyperscale_document::html::{self, Data, Link, Node, Selector, Tree};
use rquickjs::class::{JsClass, Readable};
use rquickjs::convert::List;
use rquickjs::function::Constructor;
use rquickjs::{Class, Ctx, Exception, Result};

use crate::differences::Difference;
use crate::host_object::HostObject;
use crate::native::Opaque;
use crate::running::{check_time_limit, may_continue, vu_state};
use crate::state::{MemoryReservation, VuState};
use crate::values::check_vu_limits;

/// Larger documents are refused: as a tree they take several times as much memory.
const HTML_BYTES_MAX: usize = 4 << 20;
/// Memory of a document relative to its text.
const TREE_FACTOR: usize = 10;
/// Maximum number of cached selectors per thread.
const SELECTORS_MAX: usize = 256;
/// A warning shows at most this much of an invalid selector.
const SHOWN_SELECTOR_BYTES_MAX: usize = 200;

thread_local! {
    /// Parsed selectors. An invalid one is cached as `None`, so its warning is not repeated.
    static SELECTORS: RefCell<HashMap<SelectorKey, Option<Selector>>> = RefCell::default();
}

#[derive(PartialEq, Eq, Hash)]
struct SelectorKey {
    text: String,
    /// Whether syntax that browsers accept but k6 does not, such as `:is()`, is invalid.
    only_k6_syntax: bool,
}

/// A document that a script holds.
pub(crate) struct Document {
    tree: Tree,
    _memory: MemoryReservation,
}

impl<'js> JsClass<'js> for Opaque<Document> {
    const NAME: &'static str = "Document";
    type Mutable = Readable;

    fn constructor(_: &Ctx<'js>) -> Result<Option<Constructor<'js>>> {
        Ok(None)
    }
}

type JsDocument<'js> = Class<'js, Opaque<Document>>;

/// Adds the functions of `host.dom`.
pub(crate) fn register<'js>(dom: &HostObject<'_, 'js>) -> Result<()> {
    dom.add("parse", parse)?;
    dom.add("find", find_descendants)?;
    dom.add("filter", filter_nodes)?;

    // Each of these returns the index of a related node, if there is one: the parent, the first or
    // last child, or the next or previous sibling.
    // An index that is out of range refers to the document node, so it cannot cause a panic.
    let add_link = |name: &str, link: fn(&Node) -> Link| {
        dom.add(name, move |document: JsDocument<'js>, node: usize| {
            link(document.borrow().inner.tree.node(node)).get()
        })
    };
    add_link("parent", |node| node.parent)?;
    add_link("first", |node| node.first)?;
    add_link("last", |node| node.last)?;
    add_link("next", |node| node.next)?;
    add_link("previous", |node| node.previous)?;

    dom.add("kind", node_type)?;
    dom.add("name", node_name)?;
    dom.add("data", node_data)?;
    dom.add("children", child_nodes)?;
    dom.add("elements", child_elements)?;
    dom.add("attributes", attributes)?;
    dom.add("inner", inner_html)?;
    dom.add("attribute", attribute)?;
    dom.add("text", text_content)
}

fn parse(ctx: Ctx<'_>, text: String) -> Result<JsDocument<'_>> {
    if text.len() > HTML_BYTES_MAX {
        let message = format!("HTML can have up to {} MiB", HTML_BYTES_MAX >> 20);
        return Err(Exception::throw_message(&ctx, &message));
    }
    let memory = vu_state(&ctx)?.reserve_memory(&ctx, text.len() * TREE_FACTOR)?;

    // The parser gives up if the VU must end. The check then throws, and discards the partial tree.
    let tree = html::parse(&text, &mut |_| may_continue());
    check_time_limit(&ctx)?;
    Class::instance(ctx, Opaque { inner: Document { tree, _memory: memory } })
}

/// Returns the descendants of `roots` that match a selector, each only once.
fn find_descendants<'js>(
    ctx: Ctx<'js>,
    document: JsDocument<'js>,
    roots: Vec<usize>,
    selector: String,
) -> Result<Vec<usize>> {
    let tree = &document.borrow().inner.tree;
    if let [root] = roots[..] {
        return matching_nodes(&ctx, tree, selector, tree.descendants(root));
    }

    // One root can contain another, so that they have descendants in common.
    let mut visited = HashSet::new();
    let mut nodes = Vec::new();
    for root in &roots {
        // The descendants of a visited node have been visited too.
        if !visited.contains(root) {
            nodes.extend(tree.descendants(*root).filter(|node| visited.insert(*node)));
            check_time_limit(&ctx)?;
        }
    }
    matching_nodes(&ctx, tree, selector, nodes.into_iter())
}

fn filter_nodes<'js>(
    ctx: Ctx<'js>,
    document: JsDocument<'js>,
    nodes: Vec<usize>,
    selector: String,
) -> Result<Vec<usize>> {
    matching_nodes(&ctx, &document.borrow().inner.tree, selector, nodes.into_iter())
}

/// Filters `nodes` by a selector. As in k6, an invalid selector matches nothing.
fn matching_nodes(
    ctx: &Ctx<'_>,
    tree: &Tree,
    selector: String,
    nodes: impl Iterator<Item = usize>,
) -> Result<Vec<usize>> {
    let state = vu_state(ctx)?;
    let matches = match cached_selector(ctx, &state, selector) {
        Some(selector) => tree.filter(&selector, nodes, &may_continue),
        None => Vec::new(),
    };
    check_time_limit(ctx)?;
    Ok(matches)
}

fn cached_selector(ctx: &Ctx<'_>, state: &VuState, text: String) -> Option<Selector> {
    let key = SelectorKey { text, only_k6_syntax: state.behavior.is_k6 };
    if let Some(cached) = SELECTORS.with_borrow(|cache| cache.get(&key).cloned()) {
        return cached;
    }

    let selector = parse_selector(ctx, state, &key);
    // Scripts can compute selectors, so both their number and their size need a limit.
    SELECTORS.with_borrow_mut(|cache| {
        if cache.len() >= SELECTORS_MAX {
            cache.clear();
        }
        if key.text.len() <= Selector::K6_BYTES_MAX {
            cache.insert(key, selector.clone());
        }
    });
    selector
}

/// Parses a selector, and warns if it is invalid, or would be invalid in k6.
fn parse_selector(ctx: &Ctx<'_>, state: &VuState, key: &SelectorKey) -> Option<Selector> {
    let text = &key.text;
    let selector = Selector::k6(text, key.only_k6_syntax);
    if text.is_empty() {
        return selector;
    }

    if selector.is_none() {
        let shown = &text[..text.floor_char_boundary(SHOWN_SELECTOR_BYTES_MAX)];
        state.host.warn(&format!("the selector {shown:?} is invalid, and matches nothing"));
    } else if !key.only_k6_syntax && Selector::k6(text, true).is_none() {
        state.warn_of_difference(ctx, Difference::BrowserSelector);
    }
    selector
}

/// The `nodeType` that the DOM standard defines.
fn node_type(document: JsDocument<'_>, node: usize) -> i32 {
    match document.borrow().inner.tree.data(node) {
        Data::Element(..) => 1,
        Data::Text(_) => 3,
        Data::Comment(_) => 8,
        Data::Document => 9,
        Data::Doctype(_) => 10,
    }
}

fn node_name(document: JsDocument<'_>, node: usize) -> String {
    document.borrow().inner.tree.name(node).to_owned()
}

fn node_data(document: JsDocument<'_>, node: usize) -> String {
    match document.borrow().inner.tree.data(node) {
        Data::Text(text) | Data::Comment(text) | Data::Doctype(text) => text.to_owned(),
        Data::Element(..) | Data::Document => String::new(),
    }
}

fn child_nodes(document: JsDocument<'_>, node: usize) -> Vec<usize> {
    document.borrow().inner.tree.children(node).collect()
}

fn child_elements(document: JsDocument<'_>, node: usize) -> Vec<usize> {
    let tree = &document.borrow().inner.tree;
    tree.children(node).filter(|child| tree.is_element(*child)).collect()
}

/// Returns `[name, value]` for each attribute.
fn attributes(document: JsDocument<'_>, node: usize) -> Vec<List<(String, String)>> {
    let tree = &document.borrow().inner.tree;
    tree.attributes(node)
        .map(|attribute| List((attribute.name.local.to_string(), attribute.value.to_owned())))
        .collect()
}

fn attribute(document: JsDocument<'_>, node: usize, name: String) -> Option<String> {
    document.borrow().inner.tree.attribute(node, &name).map(str::to_owned)
}

fn inner_html(document: JsDocument<'_>, node: usize) -> String {
    let tree = &document.borrow().inner.tree;
    let mut html = String::new();
    for child in tree.children(node) {
        tree.render(child, &mut html);
    }
    html
}

/// Joins the text of several nodes.
fn text_content<'js>(
    ctx: Ctx<'js>,
    document: JsDocument<'js>,
    nodes: Vec<usize>,
) -> Result<String> {
    let mut text = String::new();
    for node in nodes {
        text += &document.borrow().inner.tree.text(node);
        check_vu_limits(&ctx, text.len())?;
    }
    Ok(text)
}
