//! Documents for `k6/html`: elements are numbers, in the order of the document, which is 0 itself.

use std::borrow::Cow;
use std::cell::{Ref, RefCell};

use html5ever::interface::{ElementFlags, NodeOrText, QuirksMode, TreeSink};
use html5ever::tendril::{StrTendril, TendrilSink as _};
use html5ever::{Attribute, ParseOpts, QualName, parse_document};
use rquickjs::class::{JsClass, Readable};
use rquickjs::function::Constructor;
use rquickjs::{Array, Class, Ctx, Exception, Function, Object, Result};

use crate::realm::{Host, checkpoint, may_continue, state};
use crate::selector::Selector;
use crate::state::Held;

/// Larger documents are refused: as a tree they take several times as much.
const HTML_BYTES_MAX: usize = 4 << 20;
/// Bytes that are parsed without a pause. Deep nesting takes quadratic time.
const PIECE_BYTES: usize = 1 << 10;
/// Memory of a document relative to its text.
const TREE_FACTOR: usize = 10;
/// Elements without an end.
const VOID: &[&str] =
    &["area", "base", "br", "col", "embed", "hr", "img", "input", "link", "meta", "source", "wbr"];

/// A document.
#[derive(Debug)]
pub(crate) struct Tree(Vec<Node>);

#[derive(Debug)]
struct Node {
    name: String,
    attributes: Vec<(String, String)>,
    parent: Option<usize>,
    parts: Vec<Part>,
    /// Elements among the parts.
    children: Vec<usize>,
    /// The number after that of the last element within it.
    end: usize,
}

#[derive(Debug)]
enum Part {
    Element(usize),
    Text(String),
}

impl Tree {
    /// Parses a document, or as much of it as the VU has time for.
    pub(crate) fn parse(mut text: &str) -> Self {
        let mut parser = parse_document(Builder::new(), ParseOpts::default());
        while !text.is_empty() && may_continue() {
            let (piece, rest) = text.split_at(text.floor_char_boundary(PIECE_BYTES));
            parser.process(piece.into());
            text = rest;
        }
        parser.finish()
    }

    fn node(&self, element: usize) -> &Node {
        &self.0[element.min(self.0.len() - 1)]
    }

    pub(crate) fn name(&self, element: usize) -> &str {
        &self.node(element).name
    }

    pub(crate) fn attributes(&self, element: usize) -> &[(String, String)] {
        &self.node(element).attributes
    }

    /// The element around it.
    pub(crate) fn parent(&self, element: usize) -> Option<usize> {
        self.node(element).parent.filter(|parent| *parent > 0)
    }

    pub(crate) fn ancestors(&self, element: usize) -> impl Iterator<Item = usize> {
        std::iter::successors(self.parent(element), |element| self.parent(*element))
    }

    /// All elements within it.
    pub(crate) fn below(&self, element: usize) -> impl Iterator<Item = usize> + use<> {
        element + 1..self.node(element).end
    }

    /// The elements of its parent, itself included.
    pub(crate) fn siblings(&self, element: usize) -> &[usize] {
        self.node(element).parent.map(|parent| &*self.node(parent).children).unwrap_or_default()
    }

    /// The siblings before it.
    pub(crate) fn before(&self, element: usize) -> &[usize] {
        let all = self.siblings(element);
        &all[..all.partition_point(|other| *other < element)]
    }

    pub(crate) fn is_empty(&self, element: usize) -> bool {
        self.node(element).parts.is_empty()
    }

    pub(crate) fn text(&self, element: usize) -> String {
        let mut text = String::new();
        self.walk(element, |what| {
            if let Walked::Text(part, _) = what {
                text.push_str(part);
            }
        });
        text
    }

    fn inner_html(&self, element: usize) -> String {
        let mut html = String::new();
        self.walk(element, |what| match what {
            Walked::Text(text, parent) if matches!(self.name(parent), "script" | "style") => {
                html.push_str(text);
            }
            Walked::Text(text, _) => {
                html.push_str(&escaped(text));
            }
            Walked::Begin(element) => {
                html.push('<');
                html.push_str(self.name(element));
                for (name, value) in self.attributes(element) {
                    html.push_str(&format!(" {name}=\"{}\"", escaped(value)));
                }
                html.push_str(if VOID.contains(&self.name(element)) { "/>" } else { ">" });
            }
            Walked::End(element) if VOID.contains(&self.name(element)) => {}
            Walked::End(element) => html.push_str(&format!("</{}>", self.name(element))),
        });
        html
    }

    /// Goes through everything within an element. Documents can be deeper than any stack.
    fn walk<'t>(&'t self, element: usize, mut look: impl FnMut(Walked<'t>)) {
        let mut open = vec![(element, self.node(element).parts.iter())];
        while let Some((parent, parts)) = open.last_mut() {
            match parts.next() {
                Some(Part::Text(text)) => look(Walked::Text(text, *parent)),
                Some(Part::Element(inner)) => {
                    look(Walked::Begin(*inner));
                    open.push((*inner, self.node(*inner).parts.iter()));
                }
                None => {
                    let parent = *parent;
                    open.pop();
                    if !open.is_empty() {
                        look(Walked::End(parent));
                    }
                }
            }
        }
    }
}

/// Text as Go writes it in HTML.
fn escaped(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for char in text.chars() {
        match char {
            '&' => escaped.push_str("&amp;"),
            '<' => escaped.push_str("&lt;"),
            '>' => escaped.push_str("&gt;"),
            '"' => escaped.push_str("&#34;"),
            '\'' => escaped.push_str("&#39;"),
            other => escaped.push(other),
        }
    }
    escaped
}

enum Walked<'t> {
    Begin(usize),
    Text(&'t str, usize),
    End(usize),
}

/// Takes what the parser finds. Nodes have the order in which they were made.
struct Builder(RefCell<Vec<Raw>>);

struct Raw {
    name: QualName,
    attributes: Vec<Attribute>,
    parent: Option<usize>,
    children: Vec<usize>,
    text: Option<String>,
}

impl Builder {
    fn new() -> Self {
        let builder = Self(RefCell::default());
        builder.add(None, Vec::new(), None);
        builder
    }

    fn add(
        &self,
        name: Option<QualName>,
        attributes: Vec<Attribute>,
        text: Option<String>,
    ) -> usize {
        let nothing = || QualName::new(None, "".into(), "".into());
        let (name, children) = (name.unwrap_or_else(nothing), Vec::new());
        let mut nodes = self.0.borrow_mut();
        nodes.push(Raw { name, attributes, parent: None, children, text });
        nodes.len() - 1
    }

    fn insert(&self, parent: usize, at: usize, child: NodeOrText<usize>) {
        let child = match child {
            NodeOrText::AppendNode(node) => {
                self.remove_from_parent(&node);
                node
            }
            NodeOrText::AppendText(text) => {
                let mut nodes = self.0.borrow_mut();
                // What follows text directly belongs to it.
                let before =
                    at.checked_sub(1).and_then(|at| nodes[parent].children.get(at)).copied();
                if let Some(known) = before.and_then(|before| nodes[before].text.as_mut()) {
                    known.push_str(&text);
                    return;
                }
                drop(nodes);
                self.add(None, Vec::new(), Some(text.to_string()))
            }
        };
        let mut nodes = self.0.borrow_mut();
        nodes[child].parent = Some(parent);
        let children = &mut nodes[parent].children;
        let at = at.min(children.len());
        children.insert(at, child);
    }

    fn place(&self, node: usize) -> Option<(usize, usize)> {
        let nodes = self.0.borrow();
        let parent = nodes[node].parent?;
        Some((parent, nodes[parent].children.iter().position(|child| *child == node)?))
    }
}

impl TreeSink for Builder {
    type Handle = usize;
    type Output = Tree;
    type ElemName<'a> = Ref<'a, QualName>;

    fn finish(self) -> Tree {
        let mut raw = self.0.into_inner();
        let mut tree = Vec::with_capacity(raw.len());
        // What is still to come: a node within an element, or the end of one.
        let mut open = vec![(0, None, false)];
        while let Some((node, parent, is_end)) = open.pop() {
            if is_end {
                let end = tree.len();
                let element: &mut Node = &mut tree[node];
                element.end = end;
                continue;
            }
            let Raw { name, attributes, children, text, .. } = &mut raw[node];
            let around = parent.map(|parent: usize| &mut tree[parent]);
            if let Some(text) = text.take() {
                around.into_iter().for_each(|around| around.parts.push(Part::Text(text.clone())));
                continue;
            }
            // Comments are no elements.
            if name.local.is_empty() && parent.is_some() {
                continue;
            }
            let number = tree.len();
            let attributes = std::mem::take(attributes).into_iter();
            let attributes =
                attributes.map(|a| (a.name.local.to_string(), a.value.to_string())).collect();
            tree.push(Node {
                name: name.local.to_string(),
                attributes,
                parent,
                parts: Vec::new(),
                children: Vec::new(),
                end: number + 1,
            });
            if let Some(parent) = parent {
                tree[parent].parts.push(Part::Element(number));
                tree[parent].children.push(number);
            }
            open.push((number, None, true));
            open.extend(children.iter().rev().map(|child| (*child, Some(number), false)));
        }
        Tree(tree)
    }

    fn parse_error(&self, _: Cow<'static, str>) {}

    fn get_document(&self) -> usize {
        0
    }

    fn elem_name<'a>(&'a self, target: &'a usize) -> Ref<'a, QualName> {
        Ref::map(self.0.borrow(), |nodes| &nodes[*target].name)
    }

    fn create_element(&self, name: QualName, attributes: Vec<Attribute>, _: ElementFlags) -> usize {
        self.add(Some(name), attributes, None)
    }

    fn create_comment(&self, _: StrTendril) -> usize {
        self.add(None, Vec::new(), None)
    }

    fn create_pi(&self, _: StrTendril, _: StrTendril) -> usize {
        self.add(None, Vec::new(), None)
    }

    fn append(&self, parent: &usize, child: NodeOrText<usize>) {
        let end = self.0.borrow()[*parent].children.len();
        self.insert(*parent, end, child);
    }

    fn append_based_on_parent_node(
        &self,
        element: &usize,
        before: &usize,
        child: NodeOrText<usize>,
    ) {
        match self.place(*element) {
            Some((parent, at)) => self.insert(parent, at, child),
            None => self.append(before, child),
        }
    }

    fn append_doctype_to_document(&self, _: StrTendril, _: StrTendril, _: StrTendril) {}

    fn get_template_contents(&self, target: &usize) -> usize {
        *target
    }

    fn same_node(&self, one: &usize, other: &usize) -> bool {
        one == other
    }

    fn set_quirks_mode(&self, _: QuirksMode) {}

    fn append_before_sibling(&self, sibling: &usize, node: NodeOrText<usize>) {
        if let Some((parent, at)) = self.place(*sibling) {
            self.insert(parent, at, node);
        }
    }

    fn add_attrs_if_missing(&self, target: &usize, attributes: Vec<Attribute>) {
        let known = &mut self.0.borrow_mut()[*target].attributes;
        for attribute in attributes {
            if known.iter().all(|other| other.name != attribute.name) {
                known.push(attribute);
            }
        }
    }

    fn remove_from_parent(&self, target: &usize) {
        if let Some((parent, at)) = self.place(*target) {
            let mut nodes = self.0.borrow_mut();
            nodes[parent].children.remove(at);
            nodes[*target].parent = None;
        }
    }

    fn reparent_children(&self, node: &usize, new_parent: &usize) {
        let mut nodes = self.0.borrow_mut();
        let children = std::mem::take(&mut nodes[*node].children);
        children.iter().for_each(|child| nodes[*child].parent = Some(*new_parent));
        nodes[*new_parent].children.extend(children);
    }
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

fn selector(ctx: &Ctx<'_>, text: &str) -> Result<Selector> {
    let why = || Exception::throw_message(ctx, &format!("invalid selector {text:?}"));
    Selector::new(text).ok_or_else(why)
}

/// The functions that `js/html.js` finds in its `host`.
pub(crate) fn host<'js>(ctx: &Ctx<'js>) -> Result<Object<'js>> {
    let host = Object::new(ctx.clone())?;
    let parse = |ctx: Ctx<'js>, text: String| {
        if text.len() > HTML_BYTES_MAX {
            let most = HTML_BYTES_MAX >> 20;
            return Err(Exception::throw_message(&ctx, &format!("HTML can have up to {most} MiB")));
        }
        let held = state(&ctx)?.hold(&ctx, text.len() * TREE_FACTOR)?;
        let document = Document { tree: Tree::parse(&text), _held: held };
        checkpoint(&ctx)?;
        Class::instance(ctx, Host(document))
    };
    host.set("parse", Function::new(ctx.clone(), parse)?)?;
    let find = |ctx: Ctx<'js>, doc: Doc<'js>, mut below: Vec<usize>, text: String| {
        let (selector, doc) = (selector(&ctx, &text)?, doc.borrow());
        let tree = &doc.0.tree;
        below.sort_unstable();
        below.dedup_by(|inner, outer| *inner < tree.node(*outer).end);
        let all = below.iter().flat_map(|element| tree.below(*element));
        let found: Vec<usize> = all.filter(|one| selector.matches(tree, *one)).collect();
        checkpoint(&ctx).map(|()| found)
    };
    host.set("find", Function::new(ctx.clone(), find)?)?;
    let filter = |ctx: Ctx<'js>, doc: Doc<'js>, elements: Vec<usize>, text: String| {
        let (selector, doc) = (selector(&ctx, &text)?, doc.borrow());
        let chosen = elements.into_iter().filter(|one| selector.matches(&doc.0.tree, *one));
        let chosen: Vec<usize> = chosen.collect();
        checkpoint(&ctx).map(|()| chosen)
    };
    host.set("filter", Function::new(ctx.clone(), filter)?)?;
    let parent = |doc: Doc<'js>, element: usize| doc.borrow().0.tree.parent(element);
    host.set("parent", Function::new(ctx.clone(), parent)?)?;
    let children =
        |doc: Doc<'js>, element: usize| doc.borrow().0.tree.node(element).children.clone();
    host.set("children", Function::new(ctx.clone(), children)?)?;
    // Elements as numbers, and the text between them.
    let parts = |ctx: Ctx<'js>, doc: Doc<'js>, element: usize| {
        let (list, doc) = (Array::new(ctx)?, doc.borrow());
        for (at, part) in doc.0.tree.node(element).parts.iter().enumerate() {
            match part {
                Part::Element(inner) => list.set(at, *inner)?,
                Part::Text(text) => list.set(at, text.as_str())?,
            }
        }
        Ok::<_, rquickjs::Error>(list)
    };
    host.set("parts", Function::new(ctx.clone(), parts)?)?;
    let attributes = |doc: Doc<'js>, element: usize| {
        let doc = doc.borrow();
        let pairs = doc.0.tree.attributes(element).iter();
        pairs.map(|(name, value)| vec![name.clone(), value.clone()]).collect::<Vec<_>>()
    };
    host.set("attributes", Function::new(ctx.clone(), attributes)?)?;
    let text = |doc: Doc<'js>, element: usize| doc.borrow().0.tree.text(element);
    host.set("text", Function::new(ctx.clone(), text)?)?;
    let inner = |doc: Doc<'js>, element: usize| doc.borrow().0.tree.inner_html(element);
    host.set("inner", Function::new(ctx.clone(), inner)?)?;
    let name = |doc: Doc<'js>, element: usize| doc.borrow().0.tree.name(element).to_owned();
    host.set("name", Function::new(ctx.clone(), name)?)?;
    let join = |base: String, path: String| {
        let url = url::Url::parse(&base).and_then(|base| base.join(&path));
        url.ok().map(String::from)
    };
    host.set("join", Function::new(ctx.clone(), join)?)?;
    Ok(host)
}
