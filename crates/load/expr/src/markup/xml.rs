//! XML as nodes. External references are not fetched, and custom entities are not expanded.

use std::rc::Rc;

use hyperscale_document::html::with_line_feeds;
use quick_xml::Reader;
use quick_xml::escape::unescape;
use quick_xml::events::{BytesStart, Event};
use xpath_eval::NodeKind;

use super::error::MarkupError;
use super::nodes::{NodeName, Nodes};

/// Limits both the namespace declarations in scope and the distinct prefixes of a document.
const NAMESPACES_MAX: usize = 1_024;

pub(super) fn parse(text: &str) -> Result<Nodes, MarkupError> {
    // All line breaks become line feeds (XML 1.0, section 2.11).
    let text = with_line_feeds(text);
    let mut reader = Reader::from_str(&text);
    reader.config_mut().expand_empty_elements = true;

    let mut builder = Builder::new(text.len());
    loop {
        let event = reader.read_event().map_err(MarkupError::invalid_xml)?;
        if matches!(event, Event::Eof) {
            return builder.finish();
        }
        builder.add_event(&event)?;
    }
}

/// Whether a document has a document type that declares entities.
pub(super) fn declares_entities(text: &str) -> bool {
    let mut reader = Reader::from_str(text);
    loop {
        match reader.read_event() {
            Ok(Event::DocType(doctype)) => return doctype.contains("<!ENTITY"),
            Ok(Event::Decl(_) | Event::PI(_) | Event::Comment(_) | Event::Text(_)) => {}
            // A document type must precede the first element.
            Ok(_) | Err(_) => return false,
        }
    }
}

/// An attribute with its name as it is written, and its decoded value.
struct Attribute<'a> {
    name: &'a str,
    value: String,
}

struct Builder {
    nodes: Nodes,
    /// The prefixes in scope with their namespaces, innermost last. The default namespace has the
    /// empty prefix.
    declared: Vec<(String, Rc<str>)>,
    /// For each open element, the number of declarations outside it.
    open: Vec<usize>,
}

impl Builder {
    fn new(document_bytes: usize) -> Self {
        // The prefix `xml` needs no declaration.
        let xml = ("xml".to_owned(), Rc::from("http://www.w3.org/XML/1998/namespace"));
        let mut nodes = Nodes::for_bytes(document_bytes);
        nodes.prefixes.push(xml.clone());
        Self { nodes, declared: vec![xml], open: Vec::new() }
    }

    /// Adds the nodes for one event of the parser.
    fn add_event(&mut self, event: &Event<'_>) -> Result<(), MarkupError> {
        let content: &str = event;
        match event {
            Event::Start(start) => self.start_element(start)?,
            Event::End(_) => {
                // The element's namespace declarations go out of scope.
                self.declared.truncate(self.open.pop().unwrap_or(0));
                self.nodes.close();
            }

            Event::Text(_) if self.open.is_empty() && content.trim_ascii().is_empty() => {}
            Event::Text(_) if self.open.is_empty() => return Err(MarkupError::TextOutsideRoot),
            Event::Text(_) | Event::CData(_) => {
                self.nodes.add(NodeKind::Text, NodeName::NONE, content)?
            }
            // The parser reports a reference such as `&amp;` without its delimiters.
            Event::GeneralRef(_) => {
                // `Nodes::add` joins the decoded character with the adjacent text.
                let reference = format!("&{content};");
                let text = unescape(&reference).map_err(MarkupError::invalid_xml)?;
                self.nodes.add(NodeKind::Text, NodeName::NONE, &text)?;
            }
            Event::Comment(_) => self.nodes.add(NodeKind::Comment, NodeName::NONE, content)?,

            // `Empty` never occurs, because the reader expands `<a/>` to a start and an end.
            Event::Empty(_) | Event::Decl(_) | Event::PI(_) | Event::DocType(_) | Event::Eof => {}
        }
        Ok(())
    }

    fn finish(mut self) -> Result<Nodes, MarkupError> {
        if !self.open.is_empty() {
            return Err(MarkupError::UnclosedElement);
        }
        self.nodes.close();
        Ok(self.nodes)
    }

    /// Adds an element, then its namespace nodes, then its attributes, as [`Nodes`] requires.
    fn start_element(&mut self, start: &BytesStart<'_>) -> Result<(), MarkupError> {
        self.open.push(self.declared.len());
        // The attributes are read first, because they can declare the element's own prefix.
        let attributes = self.read_attributes(start)?;

        // The element has no text of its own. It is the parent of the nodes that follow, until its
        // end tag closes it.
        let name = start.name().0;
        let (prefix, local) = name.split_once(':').unwrap_or(("", name));
        self.nodes.add(
            NodeKind::Element,
            NodeName { namespace: self.namespace(prefix), local },
            "",
        )?;
        // A name without a prefix in an XPath prefers the elements that are written the same way.
        if prefix.is_empty() && !self.nodes.unprefixed_names.contains(local) {
            self.nodes.unprefixed_names.insert(local.to_owned());
        }

        self.add_namespace_nodes(prefix, &attributes)?;

        for Attribute { name, value } in &attributes {
            let name = match name.split_once(':') {
                Some((prefix, local)) => NodeName { namespace: self.namespace(prefix), local },
                // The default namespace does not apply to attributes.
                None => NodeName::local(name),
            };
            self.nodes.add(NodeKind::Attribute, name, value)?;
        }
        Ok(())
    }

    /// Declares the namespaces of the `xmlns` attributes, and returns the other attributes.
    fn read_attributes<'a>(
        &mut self,
        start: &'a BytesStart<'_>,
    ) -> Result<Vec<Attribute<'a>>, MarkupError> {
        let mut attributes = Vec::new();
        for attribute in start.attributes().with_checks(false) {
            let attribute = attribute.map_err(MarkupError::invalid_xml)?;
            let name = attribute.key.0;
            // XML turns literal whitespace in a value into spaces, but keeps escaped whitespace.
            let value = attribute.value.replace(['\n', '\t'], " ");
            let value = unescape(&value).map_err(MarkupError::invalid_xml)?.into_owned();

            let declared_prefix =
                if name == "xmlns" { Some("") } else { name.strip_prefix("xmlns:") };
            match declared_prefix {
                Some(prefix) => self.declare(prefix, value.into())?,
                None => attributes.push(Attribute { name, value }),
            }
        }
        Ok(attributes)
    }

    /// Adds a node for each prefix that a tag uses, from which XPath's `name()` restores it.
    fn add_namespace_nodes(
        &mut self,
        element_prefix: &str,
        attributes: &[Attribute<'_>],
    ) -> Result<(), MarkupError> {
        let attribute_prefixes = attributes
            .iter()
            .filter_map(|attribute| attribute.name.split_once(':').map(|(prefix, _)| prefix));
        let prefixes = [element_prefix].into_iter().chain(attribute_prefixes);

        for prefix in prefixes.filter(|prefix| !prefix.is_empty()) {
            let namespace = self.namespace(prefix).unwrap_or_default();
            self.nodes.add(NodeKind::Namespace, NodeName::local(prefix), &namespace)?;
        }
        Ok(())
    }

    fn declare(&mut self, prefix: &str, namespace: Rc<str>) -> Result<(), MarkupError> {
        let prefixes = &mut self.nodes.prefixes;
        if self.declared.len().max(prefixes.len()) > NAMESPACES_MAX {
            return Err(MarkupError::TooManyNamespaces { max: NAMESPACES_MAX });
        }

        if prefixes.iter().all(|(known, _)| known != prefix) {
            prefixes.push((prefix.to_owned(), Rc::clone(&namespace)));
        }
        self.declared.push((prefix.to_owned(), namespace));
        Ok(())
    }

    /// Resolves a prefix by its innermost declaration. `xmlns=""` removes the default namespace.
    fn namespace(&self, prefix: &str) -> Option<Rc<str>> {
        let (_, namespace) = self.declared.iter().rfind(|(known, _)| known == prefix)?;
        (!namespace.is_empty()).then(|| Rc::clone(namespace))
    }
}
