//! Documents for `k6/html`: `HostDom` of `host.d.ts`.

use std::cell::RefCell;
use std::collections::{HashMap, HashSet};

use hyperscale_document::html::{self, Data, Link, Node, Selector, Tree};
use rquickjs::class::{JsClass, Readable};
use rquickjs::convert::List;
use rquickjs::function::Constructor;
use rquickjs::{Class, Ctx, Exception, Result};

use crate::data::check_size;
use crate::differences::Difference;
use crate::host_object::HostObject;
use crate::realm::{Host, checkpoint, may_continue, state};
use crate::state::Held;

/// Larger documents are refused: as a tree they take several times as much.
const HTML_BYTES_MAX: usize = 4 << 20;
/// Memory of a document relative to its text.
const TREE_FACTOR: usize = 10;
/// Maximum number of cached selectors per thread.
const SELECTORS_MAX: usize = 256;

thread_local! {
    /// Keyed by selector text and `rejects_browser_selectors`.
    static SELECTORS: RefCell<HashMap<(String, bool), Option<Selector>>> = RefCell::default();
}

/// A document that a script holds.
pub(crate) struct Document {
    tree: Tree,
    _held: Held,
}

impl<'js> JsClass<'js> for Host<Document> {
    const NAME: &'static str = "Document";
    type Mutable = Readable;

    fn constructor(_: &Ctx<'js>) -> Result<Option<Constructor<'js>>> {
        Ok(None)
    }
}

type Doc<'js> = Class<'js, Host<Document>>;

fn parse(ctx: Ctx<'_>, text: String) -> Result<Doc<'_>> {
    if text.len() > HTML_BYTES_MAX {
        let most = HTML_BYTES_MAX >> 20;
        return Err(Exception::throw_message(&ctx, &format!("HTML can have up to {most} MiB")));
    }
    let held = state(&ctx)?.hold(&ctx, text.len() * TREE_FACTOR)?;
    let document = Document { tree: html::parse(&text, &mut |_| may_continue()), _held: held };
    checkpoint(&ctx)?;
    Class::instance(ctx, Host(document))
}

/// Filters `nodes` by a selector. As in k6, an invalid one matches nothing.
fn matching(
    ctx: &Ctx<'_>,
    tree: &Tree,
    text: String,
    nodes: impl Iterator<Item = usize>,
) -> Result<Vec<usize>> {
    let state = state(ctx)?;
    let key = (text, state.behavior.is_k6);
    let selector = match SELECTORS.with_borrow(|known| known.get(&key).cloned()) {
        Some(known) => known,
        None => {
            let (text, only_of_k6) = &key;
            let selector = Selector::k6(text, *only_of_k6);
            if selector.is_none() && !text.is_empty() {
                let shown = &text[..text.floor_char_boundary(200)];
                let warning = format!("the selector {shown:?} is invalid, and matches nothing");
                state.host.warn(&warning);
            } else if !only_of_k6 && !text.is_empty() && Selector::k6(text, true).is_none() {
                state.meets(ctx, Difference::BrowserSelector);
            }
            SELECTORS.with_borrow_mut(|known| {
                if known.len() >= SELECTORS_MAX {
                    known.clear();
                }
                if text.len() <= Selector::K6_BYTES_MAX {
                    known.insert(key.clone(), selector.clone());
                }
            });
            selector
        }
    };
    let found = selector.map(|selector| tree.filter(&selector, nodes, &may_continue));
    checkpoint(ctx).map(|()| found.unwrap_or_default())
}

fn find<'js>(ctx: Ctx<'js>, doc: Doc<'js>, roots: Vec<usize>, text: String) -> Result<Vec<usize>> {
    let (tree, mut seen) = (&doc.borrow().0.tree, HashSet::new());
    if let [root] = roots[..] {
        return matching(&ctx, tree, text, tree.descendants(root));
    }
    let mut nodes = Vec::new();
    for root in &roots {
        // The descendants of a visited node have been visited too.
        if !seen.contains(root) {
            nodes.extend(tree.descendants(*root).filter(|node| seen.insert(*node)));
            checkpoint(&ctx)?;
        }
    }
    matching(&ctx, tree, text, nodes.into_iter())
}

pub(crate) fn add<'js>(dom: &HostObject<'_, 'js>) -> Result<()> {
    dom.add("parse", parse)?;
    dom.add("find", find)?;
    dom.add("filter", |ctx: Ctx<'js>, doc: Doc<'js>, nodes: Vec<usize>, text: String| {
        matching(&ctx, &doc.borrow().0.tree, text, nodes.into_iter())
    })?;
    let link = |name: &str, of: fn(&Node) -> Link| {
        dom.add(name, move |doc: Doc<'js>, node: usize| of(doc.borrow().0.tree.node(node)).get())
    };
    link("parent", |node| node.parent)?;
    link("first", |node| node.first)?;
    link("last", |node| node.last)?;
    link("next", |node| node.next)?;
    link("previous", |node| node.previous)?;
    macro_rules! of_node {
        ($($name:literal |$tree:ident, $node:ident| $value:expr;)*) => {$(
            dom.add($name, |doc: Doc<'js>, $node: usize| {
                let $tree = &doc.borrow().0.tree;
                $value
            })?;
        )*};
    }
    of_node! {
        "kind" |tree, node| match tree.data(node) {
            Data::Element(..) => 1,
            Data::Text(_) => 3,
            Data::Comment(_) => 8,
            Data::Document => 9,
            Data::Doctype(_) => 10,
        };
        "name" |tree, node| tree.name(node).to_owned();
        "data" |tree, node| match tree.data(node) {
            Data::Text(text) | Data::Comment(text) | Data::Doctype(text) => text.to_owned(),
            Data::Element(..) | Data::Document => String::new(),
        };
        "children" |tree, node| tree.children(node).collect::<Vec<_>>();
        "elements" |tree, node| tree.children(node).filter(|it| tree.is_element(*it)).collect::<Vec<_>>();
        "attributes" |tree, node| {
            let all = tree.attributes(node);
            all.map(|it| List((it.name.local.to_string(), it.value.to_owned()))).collect::<Vec<_>>()
        };
        "inner" |tree, node| {
            let mut html = String::new();
            tree.children(node).for_each(|child| tree.render(child, &mut html));
            html
        };
    }
    dom.add("attribute", |doc: Doc<'js>, node: usize, name: String| {
        doc.borrow().0.tree.attribute(node, &name).map(str::to_owned)
    })?;
    dom.add("text", |ctx: Ctx<'js>, doc: Doc<'js>, nodes: Vec<usize>| {
        let mut text = String::new();
        for node in nodes {
            text += &doc.borrow().0.tree.text(node);
            check_size(&ctx, text.len())?;
        }
        Ok::<_, rquickjs::Error>(text)
    })
}
