//! Builds a tree from the events of the YAML parser.
//!
//! The lists and mappings that have started but not ended are on a stack, and each complete node is
//! attached to the innermost one. An alias (`*name`) becomes a copy of the node with that anchor
//! (`&name`). Parsing continues after a duplicate key or a merge key, and ends at any other error.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hyperscale_plan::units::shorten;
use saphyr_parser::{Event, Parser};

use super::limits::{DEPTH_MAX, NODES_MAX, Size, depth_error};
use super::node::{Kind, Node};
use super::source_map::SourceMap;
use super::syntax_errors::explain_syntax_error;
use crate::diagnostics::{Draft, Span};

/// The parser numbers anchors from 1, and gives this number for a node without an anchor.
const NO_ANCHOR: usize = 0;
/// Parsing ends when more keys than this have errors.
const KEY_ERRORS_MAX: usize = 100;

/// Returns the root of the document in `text`, or `None` if there is no document.
pub(super) fn build_tree(source: u16, text: &str) -> Result<Option<Node>, Vec<Draft>> {
    let mut builder = Builder::default();
    if let Err(error) = builder.read_events(&SourceMap::new(source, text)) {
        builder.errors.push(error);
    }

    if builder.errors.is_empty() { Ok(builder.root) } else { Err(builder.errors) }
}

#[derive(Default)]
struct Builder {
    has_document: bool,
    /// The collections around the current position, outermost first.
    stack: Vec<OpenCollection>,
    /// A copy of each complete node that has an anchor, by the anchor's number.
    anchors: BTreeMap<usize, Subtree>,
    /// Number of nodes in `anchors`. It has its own limit, because nested anchors copy the same
    /// nodes several times.
    anchored_nodes: usize,
    /// The size of the scalars and the expanded aliases so far.
    total_size: Size,
    root: Option<Node>,
    errors: Vec<Draft>,
}

/// A node, with the measurements that count against the limits.
#[derive(Clone)]
struct Subtree {
    node: Node,
    size: Size,
    /// Levels of nesting: 0 for a scalar, and 1 for a collection of scalars.
    depth: usize,
}

impl Builder {
    /// Builds the tree in `self.root`. Returns the error that ends parsing, and leaves the others
    /// in `self.errors`. `source` converts the parser's character positions to byte ranges.
    fn read_events(&mut self, source: &SourceMap<'_>) -> Result<(), Draft> {
        let mut parser = Parser::new_from_str(source.text);
        while let Some(result) = parser.next_event() {
            let (event, position) = result.map_err(|error| explain_syntax_error(&error, source))?;
            let span = source.span(&position.start, &position.end);

            match event {
                Event::Nothing | Event::StreamStart | Event::DocumentEnd => {}
                Event::StreamEnd => break,
                Event::DocumentStart(_) => self.start_document(span)?,
                Event::Alias(anchor) => self.expand_alias(span, anchor)?,
                Event::Scalar(.., Some(_tag))
                | Event::SequenceStart(_, Some(_tag))
                | Event::MappingStart(_, Some(_tag)) => return Err(tag_error(span)),
                Event::Scalar(text, style, anchor, None) => {
                    let node = source.scalar_node(span, &text, style);
                    let size = Size { nodes: 1, text_bytes: text.len() };
                    let scalar = Subtree { node, size, depth: 0 };
                    self.remember_anchor(anchor, &scalar)?;
                    self.count_size(&scalar)?;
                    self.attach(scalar)?;
                }
                Event::SequenceStart(anchor, None) => {
                    self.open_collection(span, Kind::List(Vec::new()), anchor)?;
                }
                Event::MappingStart(anchor, None) => {
                    self.open_collection(span, Kind::Map(Vec::new()), anchor)?;
                }
                Event::SequenceEnd | Event::MappingEnd => self.close_collection(span)?,
            }
        }
        Ok(())
    }

    fn start_document(&mut self, span: Span) -> Result<(), Draft> {
        if self.has_document {
            return Err(Draft::error(span, "a test file can contain only one document")
                .note("remove the `---` line and what follows it")
                .link("yaml"));
        }
        self.has_document = true;
        Ok(())
    }

    fn expand_alias(&mut self, span: Span, anchor: usize) -> Result<(), Draft> {
        // The parser rejects unknown anchors, so a missing one belongs to an open collection.
        let Some(mut copy) = self.anchors.get(&anchor).cloned() else {
            return Err(Draft::error(span, "an alias refers to itself").link("yaml"));
        };
        copy.node.span = span;
        self.count_size(&copy)?;
        self.attach(copy)
    }

    fn open_collection(&mut self, span: Span, kind: Kind, anchor: usize) -> Result<(), Draft> {
        if self.stack.len() >= DEPTH_MAX {
            return Err(depth_error(span));
        }

        let size = Size { nodes: 1, text_bytes: 0 };
        self.stack.push(OpenCollection {
            subtree: Subtree { node: Node { span, kind }, size, depth: 1 },
            anchor,
            pending_key: None,
            seen_keys: BTreeSet::new(),
        });
        Ok(())
    }

    fn close_collection(&mut self, end_event: Span) -> Result<(), Draft> {
        let Some(OpenCollection { mut subtree, anchor, .. }) = self.stack.pop() else {
            return Ok(());
        };

        // Without a closing bracket, the parser ends a collection at the next token, which can be
        // several lines below. The last child is a more accurate end.
        let has_bracket = end_event.start < end_event.end;
        subtree.node.span.end = match end_of_last_child(&subtree.node) {
            Some(end) if !has_bracket => end,
            _ => end_event.end.max(subtree.node.span.end),
        };
        self.remember_anchor(anchor, &subtree)?;
        self.attach(subtree)
    }

    /// Keeps a copy of a complete node for later aliases, if the node has an anchor.
    fn remember_anchor(&mut self, anchor: usize, subtree: &Subtree) -> Result<(), Draft> {
        if anchor == NO_ANCHOR {
            return Ok(());
        }

        self.anchored_nodes += subtree.size.nodes;
        if self.anchored_nodes > NODES_MAX {
            let message = format!("anchors contain more than {NODES_MAX} values");
            return Err(Draft::error(subtree.node.span, message).link("limits"));
        }

        self.anchors.insert(anchor, subtree.clone());
        Ok(())
    }

    /// Counts a scalar or an expanded alias against the limits on the document's size.
    fn count_size(&mut self, subtree: &Subtree) -> Result<(), Draft> {
        self.total_size.add(subtree.size);
        self.total_size.check(subtree.node.span)
    }

    /// Attaches a complete node to its parent.
    fn attach(&mut self, subtree: Subtree) -> Result<(), Draft> {
        let span = subtree.node.span;
        // An alias adds levels without opening a collection.
        if self.stack.len() + subtree.depth > DEPTH_MAX {
            return Err(depth_error(span));
        }

        match self.stack.last_mut() {
            Some(parent) => parent.add_child(subtree, &mut self.errors)?,
            None => self.root = Some(subtree.node),
        }

        if self.errors.len() > KEY_ERRORS_MAX {
            let file_start = Span { start: 0, end: 0, ..span };
            return Err(Draft::error(file_start, "too many errors"));
        }
        Ok(())
    }
}

/// A list or a mapping that has started but not ended.
struct OpenCollection {
    /// The collection with its children so far.
    subtree: Subtree,
    anchor: usize,
    /// The key that waits for its value. A mapping's children alternate between keys and values.
    pending_key: Option<Node>,
    seen_keys: BTreeSet<Arc<str>>,
}

impl OpenCollection {
    fn add_child(&mut self, child: Subtree, errors: &mut Vec<Draft>) -> Result<(), Draft> {
        self.subtree.size.add(child.size);
        self.subtree.depth = self.subtree.depth.max(child.depth + 1);

        match &mut self.subtree.node.kind {
            Kind::List(items) => items.push(child.node),
            Kind::Map(entries) => match self.pending_key.take() {
                Some(key) => entries.push((key, child.node)),
                None => self.add_key(child.node, errors)?,
            },
            Kind::Scalar(_) => {}
        }
        Ok(())
    }

    /// Starts an entry of a mapping. `errors` receives the errors that do not end parsing.
    fn add_key(&mut self, key: Node, errors: &mut Vec<Draft>) -> Result<(), Draft> {
        let Kind::Scalar(name) = &key.kind else {
            return Err(Draft::error(key.span, "a key must be a string")
                .note("put text that starts with `{`, `}`, `[` or `]` in quotes")
                .link("yaml"));
        };

        if &*name.text == "<<" && name.is_plain {
            let draft = Draft::error(key.span, "merge keys (`<<`) are not supported")
                .note("use `blocks` for shared steps and `defaults` for shared settings");
            errors.push(draft.link("yaml"));
        } else if !self.seen_keys.insert(name.text.clone()) {
            let message = format!("duplicate key `{}`", shorten(&name.text));
            errors.push(Draft::error(key.span, message).link("yaml"));
        }

        self.pending_key = Some(key);
        Ok(())
    }
}

fn tag_error(span: Span) -> Draft {
    Draft::error(span, "tags such as `!name` are not supported")
        .note("put text that starts with `!` in quotes")
        .link("yaml")
}

fn end_of_last_child(node: &Node) -> Option<u32> {
    match &node.kind {
        Kind::Scalar(_) => None,
        Kind::List(items) => items.last().map(|item| item.span.end),
        Kind::Map(entries) => entries.last().map(|(key, value)| value.span.end.max(key.span.end)),
    }
}
