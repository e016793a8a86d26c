//! A plan as a tree of elements, which remembers the properties that have been read.
//!
//! After the translation, each property of a used element that was never read is reported. That
//! way, a setting that the importer does not know cannot get lost silently.

mod xml;

use std::cell::Cell;

pub(crate) use self::xml::declared_encoding;
pub(super) use self::xml::{XmlError, parse};

/// An XML element: an element of the plan, such as a sampler, or one of its properties.
#[derive(Debug, Default)]
pub(super) struct Element {
    tag: String,
    attributes: Vec<(String, String)>,
    text: String,
    line: usize,
    /// The XML elements inside this one. For a collection, these are its items.
    properties: Vec<Element>,
    /// The elements below this one, as JMeter's GUI shows them.
    pub(super) children: Vec<Element>,
    /// Set if neither this value nor any property inside it needs to be reported as unread.
    is_read: Cell<bool>,
    /// Set on an element that the translation has reached.
    is_used: Cell<bool>,
}

/// A property that has text, and no further properties inside it.
pub(super) struct LeafProperty<'e> {
    pub(super) name: &'e str,
    pub(super) text: &'e str,
    is_read: bool,
}

/// An element of a kind for which the importer has no translation.
#[derive(Debug, thiserror::Error)]
#[error("a {kind} is not translated")]
pub(super) struct UnsupportedElement {
    kind: String,
}

impl UnsupportedElement {
    pub(super) fn new(element: &Element) -> Self {
        Self { kind: element.kind().to_owned() }
    }
}

/// What an element is.
impl Element {
    /// Returns the element's Java class without the package, such as `LoopController`.
    pub(super) fn kind(&self) -> &str {
        self.tag.rsplit('.').next().unwrap_or_default()
    }

    /// Returns the name that the user has given the element.
    pub(super) fn name(&self) -> &str {
        self.attribute("testname")
    }

    /// Returns the element's location, for the report.
    pub(super) fn place(&self) -> String {
        format!("\"{}\", line {}", self.name(), self.line)
    }

    fn attribute(&self, name: &str) -> &str {
        self.attributes.iter().find(|(known, _)| known == name).map_or("", |(_, value)| value)
    }

    pub(super) fn is_http_sampler(&self) -> bool {
        self.kind().starts_with("HTTPSampler")
    }

    /// Whether this is an HTTP Request Defaults element. Other protocols use the same class.
    pub(super) fn is_http_defaults(&self) -> bool {
        let has_http_property =
            self.properties.iter().any(|property| property.attribute("name").starts_with("HTTP"));
        self.kind() == "ConfigTestElement"
            && (self.attribute("guiclass").contains("Http") || has_http_property)
    }

    pub(super) fn is_controller(&self) -> bool {
        self.kind().ends_with("Controller")
            || matches!(self.kind(), "InterleaveControl" | "RunTime")
    }

    /// Whether this is a controller or a sampler, which runs at its position in the plan.
    pub(super) fn is_step(&self) -> bool {
        self.is_controller() || self.kind().contains("Sampler") || self.kind() == "TestAction"
    }

    pub(super) fn is_assertion(&self) -> bool {
        self.kind().ends_with("Assertion")
    }

    pub(super) fn is_timer(&self) -> bool {
        self.kind().ends_with("Timer")
    }

    pub(super) fn is_disabled(&self) -> bool {
        self.attribute("enabled") == "false"
    }

    /// Whether this is a script with nothing but comments.
    pub(super) fn is_empty_script(&self) -> bool {
        let is_comment = |line: &str| line.trim().is_empty() || line.trim().starts_with("//");
        self.property("script").is_some_and(|script| script.text.lines().all(is_comment))
            && self.text("filename").is_empty()
    }

    /// Whether this plan is from before JMeter 5.6, which made UTF-8 the default for bodies.
    pub(super) fn defaults_to_latin1(&self) -> bool {
        let parts = self.attribute("jmeter").split(['.', ' ', '-']);
        let version: Vec<u32> = parts.map_while(|part| part.parse().ok()).take(2).collect();
        version < vec![5, 6]
    }

    /// Whether the subtree contains an enabled sampler of a supported protocol.
    pub(super) fn has_enabled_requests(&self) -> bool {
        let elements = self.enabled_subtree();
        elements.iter().any(|element| element.is_http_sampler() || element.kind() == "JDBCSampler")
    }

    /// Returns this element and all below it that can run, in the order of the plan.
    pub(super) fn enabled_subtree(&self) -> Vec<&Self> {
        let mut elements = Vec::new();
        let mut stack = vec![self];
        while let Some(element) = stack.pop() {
            // A Module Controller can run a fragment that is disabled.
            if !element.is_disabled() || element.kind() == "TestFragmentController" {
                elements.push(element);
                stack.extend(element.children.iter().rev());
            }
        }
        elements
    }
}

/// Access to properties.
impl Element {
    /// Finds a property, without marking it as read.
    pub(super) fn property(&self, name: &str) -> Option<&Self> {
        let mut entries = self.properties.iter().map(Self::name_and_value);
        entries.find(|(known, _)| *known == name).map(|(_, value)| value)
    }

    /// A property is written either as `<stringProp name="a">1</stringProp>`, or as
    /// `<doubleProp><name>a</name><value>1</value></doubleProp>`.
    fn name_and_value(&self) -> (&str, &Self) {
        let inner = |tag: &str| self.properties.iter().find(|inner| inner.tag == tag);
        match (inner("name"), inner("value")) {
            (Some(name), Some(value)) => (&name.text, value),
            _ => (self.attribute("name"), self),
        }
    }

    /// Returns the text of this property, and marks it as read unless it contains others.
    pub(super) fn own_text(&self) -> &str {
        if self.properties.is_empty() {
            self.is_read.set(true);
        }
        &self.text
    }

    /// Returns the text of a property, and marks it as read. A missing property is empty.
    pub(super) fn text(&self, name: &str) -> &str {
        self.property(name).map_or("", Self::own_text)
    }

    pub(super) fn is_true(&self, name: &str) -> bool {
        self.text(name) == "true"
    }

    /// Returns the items of this collection.
    pub(super) fn items(&self) -> impl Iterator<Item = &Self> {
        self.properties.iter()
    }

    /// Returns the items of a property that is a collection.
    pub(super) fn list(&self, name: &str) -> impl Iterator<Item = &Self> + use<'_> {
        self.property(name).into_iter().flat_map(Self::items)
    }

    /// Returns the rows of a table of variables or HTTP parameters, each with its name.
    pub(super) fn arguments(&self) -> impl Iterator<Item = (&str, &Self)> {
        self.list("Arguments.arguments").map(|argument| (argument.text("Argument.name"), argument))
    }

    /// Returns the element's properties at any depth, without marking them as read.
    pub(super) fn leaf_properties(&self) -> Vec<LeafProperty<'_>> {
        let mut leaves = Vec::new();
        self.collect_leaves(self.is_read.get(), &mut leaves);
        leaves
    }

    fn collect_leaves<'e>(&'e self, is_parent_read: bool, leaves: &mut Vec<LeafProperty<'e>>) {
        for (name, value) in self.properties.iter().map(Self::name_and_value) {
            let is_read = is_parent_read || value.is_read.get();
            if value.properties.is_empty() {
                leaves.push(LeafProperty { name, text: &value.text, is_read });
            } else {
                value.collect_leaves(is_read, leaves);
            }
        }
    }
}

/// The record of what the translation has handled.
impl Element {
    /// Marks the element as used, and returns whether this is its first use.
    pub(super) fn mark_used(&self) -> bool {
        !self.is_used.replace(true)
    }

    /// Keeps a property whose value does not matter from being reported as untranslated.
    pub(super) fn mark_read(&self, name: &str) {
        self.text(name);
    }

    /// Marks all properties of this element as read.
    pub(super) fn mark_all_read(&self) {
        self.is_read.set(true);
    }

    /// Marks all properties of this element, and of the elements below it, as read.
    pub(super) fn mark_subtree_read(&self) {
        self.mark_all_read();
        self.children.iter().for_each(Self::mark_subtree_read);
    }

    /// Returns the properties that nothing has read. An unused element has none.
    pub(super) fn unread_properties(&self) -> Vec<LeafProperty<'_>> {
        if !self.is_used.get() {
            return Vec::new();
        }
        self.leaf_properties().into_iter().filter(|property| !property.is_read).collect()
    }
}
