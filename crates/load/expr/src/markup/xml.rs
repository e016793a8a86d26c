//! XML as nodes. External references are not fetched, and custom entities are not expanded.

use std::borrow::Cow;
use std::rc::Rc;

use hyperscale_document::html::with_line_feeds;
use quick_xml::Reader;
use quick_xml::escape::unescape;
use quick_xml::events::{BytesStart, Event};
use xpath_eval::NodeKind;

use super::Refusal;
use super::nodes::Nodes;
use crate::Unreadable;

/// Most declarations of namespaces around an element, and most prefixes of a document.
const NAMESPACES_MAX: usize = 1_024;

fn broken(why: impl std::fmt::Display) -> Refusal {
    (Unreadable::Broken, format!("the body is not valid XML: {why}"))
}

struct Builder {
    nodes: Nodes,
    /// Prefixes in scope, with their namespaces.
    declared: Vec<(String, Rc<str>)>,
    /// For each open element, the number of declarations outside it.
    open: Vec<usize>,
}

pub(super) fn parse(text: &str) -> Result<Nodes, Refusal> {
    // XML 1.0, section 2.11.
    let text = with_line_feeds(text);
    let mut reader = Reader::from_str(&text);
    reader.config_mut().expand_empty_elements = true;
    let xml = ("xml".to_owned(), Rc::from("http://www.w3.org/XML/1998/namespace"));
    let mut builder = Builder {
        nodes: Nodes::for_bytes(text.len()),
        declared: vec![xml.clone()],
        open: Vec::new(),
    };
    builder.nodes.prefixes.push(xml);
    loop {
        let event = reader.read_event().map_err(broken)?;
        let content = String::from_utf8_lossy(&event);
        let Builder { nodes, declared, open } = &mut builder;
        match &event {
            Event::Start(start) => builder.start(start)?,
            Event::End(_) => {
                declared.truncate(open.pop().unwrap_or(0));
                nodes.close();
            }
            Event::Text(_) if open.is_empty() && content.trim_ascii().is_empty() => {}
            Event::Text(_) if open.is_empty() => return Err(broken("text outside its element")),
            Event::Text(_) | Event::CData(_) => nodes.add(NodeKind::Text, (None, ""), &content)?,
            Event::GeneralRef(_) => {
                let reference = format!("&{content};");
                nodes.add(NodeKind::Text, (None, ""), &unescape(&reference).map_err(broken)?)?;
            }
            Event::Comment(_) => nodes.add(NodeKind::Comment, (None, ""), &content)?,
            Event::Eof if !open.is_empty() => return Err(broken("it ends too early")),
            Event::Eof => {
                nodes.close();
                return Ok(builder.nodes);
            }
            Event::Empty(_) | Event::Decl(_) | Event::PI(_) | Event::DocType(_) => {}
        }
    }
}

impl Builder {
    fn start(&mut self, start: &BytesStart<'_>) -> Result<(), Refusal> {
        self.open.push(self.declared.len());
        let mut attributes: Vec<(Cow<'_, str>, String)> = Vec::new();
        for attribute in start.attributes().with_checks(false) {
            let attribute = attribute.map_err(broken)?;
            let name = String::from_utf8_lossy(attribute.key.0);
            let value = String::from_utf8_lossy(&attribute.value).replace(['\n', '\t'], " ");
            let value = unescape(&value).map_err(broken)?.into_owned();
            match name.strip_prefix("xmlns:").or((name == "xmlns").then_some("")) {
                Some(prefix) => self.declare(prefix, value.into())?,
                None => attributes.push((name, value)),
            }
        }
        let name = String::from_utf8_lossy(start.name().0);
        let (prefix, name) = name.split_once(':').unwrap_or(("", &name));
        self.nodes.add(NodeKind::Element, (self.namespace(prefix), name), "")?;
        if prefix.is_empty() && !self.nodes.plain_names.contains(name) {
            self.nodes.plain_names.insert(name.to_owned());
        }
        let of_attributes = attributes.iter().filter_map(|(name, _)| Some(name.split_once(':')?.0));
        for prefix in [prefix].into_iter().chain(of_attributes).filter(|prefix| !prefix.is_empty())
        {
            let namespace = self.namespace(prefix).unwrap_or_default();
            self.nodes.add(NodeKind::Namespace, (None, prefix), &namespace)?;
        }
        for (name, value) in &attributes {
            let name = match name.split_once(':') {
                Some((prefix, name)) => (self.namespace(prefix), name),
                None => (None, &**name),
            };
            self.nodes.add(NodeKind::Attribute, name, value)?;
        }
        Ok(())
    }

    fn declare(&mut self, prefix: &str, namespace: Rc<str>) -> Result<(), Refusal> {
        let prefixes = &mut self.nodes.prefixes;
        if self.declared.len().max(prefixes.len()) > NAMESPACES_MAX {
            let why = format!("the document has more than {NAMESPACES_MAX} namespaces");
            return Err((Unreadable::TooLarge, why));
        }
        if prefixes.iter().all(|(known, _)| known != prefix) {
            prefixes.push((prefix.to_owned(), Rc::clone(&namespace)));
        }
        self.declared.push((prefix.to_owned(), namespace));
        Ok(())
    }

    fn namespace(&self, prefix: &str) -> Option<Rc<str>> {
        let (_, namespace) = self.declared.iter().rfind(|(known, _)| known == prefix)?;
        (!namespace.is_empty()).then(|| Rc::clone(namespace))
    }
}
