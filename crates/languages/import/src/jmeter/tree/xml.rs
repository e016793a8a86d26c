//! Parses the XML of a plan.
//!
//! The XML inside an element holds only its properties. Its children are in the `hashTree` that
//! follows it:
//!
//! ```text
//! <hashTree>
//!   <LoopController> <stringProp name="LoopController.loops">3</stringProp> </LoopController>
//!   <hashTree> <HTTPSamplerProxy/> <hashTree/> </hashTree>
//! </hashTree>
//! ```

use hyperscale_charset::Encoding;
use quick_xml::escape::{self, EscapeError};
use quick_xml::events::attributes::AttrError;
use quick_xml::events::{BytesStart, Event};

use super::Element;

/// Maximum nesting of XML elements. It bounds the recursion of the code that walks the tree.
const DEPTH_MAX: usize = 200;

#[derive(Debug, thiserror::Error)]
#[error("its XML is broken in line {line}: {source}")]
pub(crate) struct XmlError {
    line: usize,
    source: XmlErrorKind,
}

#[derive(Debug, thiserror::Error)]
enum XmlErrorKind {
    #[error(transparent)]
    Syntax(#[from] quick_xml::Error),
    #[error(transparent)]
    Attribute(#[from] AttrError),
    #[error(transparent)]
    Escape(#[from] EscapeError),
    #[error("it is nested too deeply")]
    TooDeep,
    #[error("it is cut off")]
    Truncated,
}

/// Returns the encoding that a file's XML declaration names. Any other file is UTF-8.
pub(crate) fn declared_encoding(bytes: &[u8]) -> Encoding {
    if bytes.starts_with(b"<?xml")
        && let Ok(Event::Decl(declaration)) = quick_xml::Reader::from_reader(bytes).read_event()
        && let Some(Ok(label)) = declaration.encoding()
        && let Some(encoding) = Encoding::named(&label)
        // A file that was converted from UTF-16 often keeps its old declaration.
        && encoding.is_ascii_compatible()
    {
        return encoding;
    }
    Encoding::UTF_8
}

/// Returns the elements at the top of a file, such as the `TestPlan`.
pub(in crate::jmeter) fn parse(text: &str) -> Result<Vec<Element>, XmlError> {
    let mut parser = Parser::new(text);
    let root = parser.parse_root().map_err(|source| XmlError { line: parser.line, source })?;

    let mut elements: Vec<Element> =
        root.properties.into_iter().flat_map(|hash_tree| hash_tree.properties).collect();
    // Only the root has the version of JMeter, on which some defaults depend.
    for element in &mut elements {
        element.attributes.extend_from_slice(&root.attributes);
    }
    Ok(elements)
}

struct Parser<'x> {
    text: &'x str,
    events: quick_xml::Reader<&'x [u8]>,
    /// The byte offset at which the last event ended.
    position: usize,
    /// The line of `position`, from 1.
    line: usize,
    /// The elements whose end tag is still to come, outermost first.
    open: Vec<Element>,
}

impl<'x> Parser<'x> {
    fn new(text: &'x str) -> Self {
        let mut events = quick_xml::Reader::from_str(text);
        events.config_mut().expand_empty_elements = true;
        Self { text, events, position: 0, line: 1, open: Vec::new() }
    }

    /// Reads up to the end tag of the outermost element, and returns that element.
    fn parse_root(&mut self) -> Result<Element, XmlErrorKind> {
        loop {
            let event = self.next_event()?;
            match &event {
                Event::Start(tag) => self.open_element(tag)?,
                Event::End(_) => {
                    let closed = self.open.pop().unwrap_or_default();
                    let Some(parent) = self.open.last_mut() else { return Ok(closed) };
                    attach(closed, parent);
                }

                // XML 1.0, section 2.11, requires that line ends are normalized.
                Event::Text(_) | Event::CData(_) => {
                    self.add_text(&event.replace("\r\n", "\n"));
                }
                Event::GeneralRef(name) => {
                    self.add_text(&unescaped(&["&", name, ";"].concat())?);
                }

                Event::Eof => return Err(XmlErrorKind::Truncated),
                _ => {}
            }
        }
    }

    /// Reads an event. The line number advances even if that fails.
    fn next_event(&mut self) -> Result<Event<'x>, quick_xml::Error> {
        let event = self.events.read_event();

        let end = usize::try_from(self.events.buffer_position()).unwrap_or(0);
        let end = end.clamp(self.position, self.text.len());
        let consumed = &self.text.as_bytes()[self.position..end];
        self.line += consumed.iter().filter(|byte| **byte == b'\n').count();
        self.position = end;

        event
    }

    fn open_element(&mut self, tag: &BytesStart<'_>) -> Result<(), XmlErrorKind> {
        if self.open.len() >= DEPTH_MAX {
            return Err(XmlErrorKind::TooDeep);
        }

        let mut attributes = Vec::new();
        for attribute in tag.attributes() {
            let attribute = attribute?;
            attributes.push((unescaped(attribute.key.as_ref())?, unescaped(&attribute.value)?));
        }

        let tag = unescaped(tag.name().as_ref())?;
        self.open.push(Element { tag, attributes, line: self.line, ..Element::default() });
        Ok(())
    }

    fn add_text(&mut self, text: &str) {
        if let Some(element) = self.open.last_mut() {
            element.text.push_str(text);
        }
    }
}

/// Adds a complete XML element to its parent. The content of a nested `hashTree` becomes the
/// children of the element before it.
fn attach(mut element: Element, parent: &mut Element) {
    if element.tag == "hashTree"
        && parent.tag == "hashTree"
        && let Some(previous) = parent.properties.last_mut()
    {
        previous.children.append(&mut element.properties);
    } else {
        parent.properties.push(element);
    }
}

fn unescaped(text: &str) -> Result<String, EscapeError> {
    Ok(escape::unescape(text)?.into_owned())
}
