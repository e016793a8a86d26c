//! The XML of a plan as a tree. JMeter stores an element's children in the `hashTree` after it.

use std::cell::Cell;
use std::collections::BTreeSet;

use quick_xml::events::Event;
use quick_xml::{Reader, escape};

const DEPTH_MAX: usize = 200;

#[derive(Debug, Default)]
pub(super) struct Element {
    tag: String,
    attributes: Vec<(String, String)>,
    text: String,
    line: usize,
    properties: Vec<Element>,
    pub(super) children: Vec<Element>,
    /// Set on a value that was read, and on an element or property that is accounted for as a whole.
    is_read: Cell<bool>,
    /// Set on an element that the test uses.
    is_visited: Cell<bool>,
}

impl Element {
    /// Its class without the package.
    pub(super) fn kind(&self) -> &str {
        self.tag.rsplit('.').next().unwrap_or_default()
    }

    pub(super) fn attribute(&self, name: &str) -> &str {
        self.attributes.iter().find(|(known, _)| known == name).map_or("", |(_, value)| value)
    }

    pub(super) fn place(&self) -> String {
        format!("\"{}\", line {}", self.attribute("testname"), self.line)
    }

    pub(super) fn is_http(&self) -> bool {
        self.kind().starts_with("HTTPSampler")
    }

    pub(super) fn is_http_defaults(&self) -> bool {
        let has_setting = self.properties.iter().any(|it| it.attribute("name").starts_with("HTTP"));
        self.kind() == "ConfigTestElement"
            && (self.attribute("guiclass").contains("Http") || has_setting)
    }

    pub(super) fn is_controller(&self) -> bool {
        self.kind().ends_with("Controller")
            || ["InterleaveControl", "RunTime"].contains(&self.kind())
    }

    /// Whether it is a controller or a sampler.
    pub(super) fn is_step(&self) -> bool {
        self.is_controller() || self.kind().contains("Sampler") || self.kind() == "TestAction"
    }

    pub(super) fn is_disabled(&self) -> bool {
        self.attribute("enabled") == "false"
    }

    /// Whether it is a script without a statement.
    pub(super) fn has_only_comments(&self) -> bool {
        let is_comment = |line: &str| line.trim().is_empty() || line.trim().starts_with("//");
        self.property("script").is_some_and(|it| it.text.lines().all(is_comment))
            && self.text("filename").is_empty()
    }

    /// Whether a plan is from before JMeter 5.6, which made UTF-8 the default for bodies.
    pub(super) fn is_before_utf8(&self) -> bool {
        let parts =
            self.attribute("jmeter").split(['.', ' ', '-']).map_while(|it| it.parse::<u32>().ok());
        parts.take(2).collect::<Vec<_>>() < vec![5, 6]
    }

    /// Whether the subtree contains an enabled sampler that a test can have.
    pub(super) fn sends(&self) -> bool {
        let mut sends = false;
        self.each_enabled(&mut |it| sends |= it.is_http() || it.kind() == "JDBCSampler");
        sends
    }

    /// Visits itself and the elements below it, as far as they can run. A Module Controller can run
    /// a fragment that is switched off.
    pub(super) fn each_enabled<'e>(&'e self, visit: &mut dyn FnMut(&'e Self)) {
        if !self.is_disabled() || self.kind() == "TestFragmentController" {
            visit(self);
            self.children.iter().for_each(|child| child.each_enabled(visit));
        }
    }

    /// The name and the value of a property, in either of its forms.
    fn entry(&self) -> (&str, &Self) {
        let child = |tag: &str| self.properties.iter().find(|it| it.tag == tag);
        child("name")
            .zip(child("value"))
            .map_or((self.attribute("name"), self), |(name, value)| (&name.text, value))
    }

    pub(super) fn property(&self, name: &str) -> Option<&Self> {
        self.properties.iter().map(Self::entry).find(|it| it.0 == name).map(|it| it.1)
    }

    pub(super) fn own_text(&self) -> &str {
        self.is_read.set(self.is_read.get() || self.properties.is_empty());
        &self.text
    }

    /// The value of a property; empty if it has none.
    pub(super) fn text(&self, name: &str) -> &str {
        self.property(name).map_or("", Self::own_text)
    }

    pub(super) fn is(&self, name: &str) -> bool {
        self.text(name) == "true"
    }

    /// The items of a collection.
    pub(super) fn items(&self) -> impl Iterator<Item = &Self> {
        self.properties.iter()
    }

    /// The items of a property that is a collection.
    pub(super) fn list(&self, name: &str) -> impl Iterator<Item = &Self> + use<'_> {
        self.property(name).into_iter().flat_map(Self::items)
    }

    /// Its arguments with their names.
    pub(super) fn arguments(&self) -> impl Iterator<Item = (&str, &Self)> {
        self.list("Arguments.arguments").map(|it| (it.text("Argument.name"), it))
    }

    /// Marks it as used. Returns whether it was not yet.
    pub(super) fn visit(&self) -> bool {
        !self.is_visited.replace(true)
    }

    /// Accounts for its own properties.
    pub(super) fn ignore_own(&self) {
        self.is_read.set(true);
    }

    /// Accounts for its properties, and for those of the elements below it.
    pub(super) fn ignore(&self) {
        self.ignore_own();
        self.children.iter().for_each(Self::ignore);
    }

    /// Visits the values of its properties with their names, unless `skips` says otherwise.
    fn each_value<'e>(&'e self, skips: fn(&Self) -> bool, visit: &mut dyn FnMut(&'e str, &'e str)) {
        for (name, value) in self.properties.iter().map(Self::entry).filter(|it| !skips(it.1)) {
            if value.properties.is_empty() {
                visit(name, &value.text);
            }
            value.each_value(skips, visit);
        }
    }

    /// The properties of a used element that nothing has read.
    pub(super) fn unread(&self) -> Vec<(&str, &str)> {
        let mut all = Vec::new();
        if self.is_visited.get() && !self.is_read.get() {
            self.each_value(|it| it.is_read.get(), &mut |name, value| all.push((name, value)));
        }
        all
    }

    /// The texts of its properties that have variables or functions.
    pub(super) fn templates(&self) -> Vec<&str> {
        let mut all = Vec::new();
        self.each_value(|_| false, &mut |_, value| {
            all.extend(value.contains("${").then_some(value))
        });
        all
    }

    /// The names of the variables that the subtree reads.
    pub(super) fn mentioned(&self) -> BTreeSet<String> {
        let mut all = BTreeSet::new();
        self.each_enabled(&mut |element| {
            element.each_value(|_| false, &mut |name, text| {
                let starts = text.split("${").skip(1).chain(text.split("vars.get(").skip(1));
                let names = starts.filter_map(|it| {
                    it.trim_start_matches(['"', '\'']).split(['}', '"', '\'']).next()
                });
                all.extend(
                    names.chain((name == "Scope.variable").then_some(text)).map(str::to_owned),
                );
            });
        });
        all
    }

    fn add(&mut self, mut inner: Self) {
        match self
            .properties
            .last_mut()
            .filter(|_| inner.tag == "hashTree" && self.tag == "hashTree")
        {
            Some(before) => before.children.append(&mut inner.properties),
            None => self.properties.push(inner),
        }
    }
}

/// The elements at the top of a plan.
pub(super) fn parse(text: &str) -> Result<Vec<Element>, String> {
    let mut reader = Reader::from_str(text);
    reader.config_mut().expand_empty_elements = true;
    let (mut open, mut line, mut counted) = (Vec::<Element>::new(), 1, 0);
    loop {
        let event = reader.read_event();
        let position =
            usize::try_from(reader.buffer_position()).unwrap_or(0).clamp(counted, text.len());
        line += text.as_bytes()[counted..position].split(|byte| *byte == b'\n').count() - 1;
        counted = position;
        let broken =
            |why: &dyn std::fmt::Display| format!("its XML is broken in line {line}: {why}");
        let event = event.map_err(|error| broken(&error))?;
        let plain = |bytes: &[u8]| {
            escape::unescape(&String::from_utf8_lossy(bytes))
                .map(String::from)
                .map_err(|error| broken(&error))
        };
        let content = match &event {
            Event::Start(_) if open.len() >= DEPTH_MAX => {
                return Err(broken(&"it is nested too deeply"));
            }
            Event::Start(start) => {
                let attributes = start.attributes().map(|it| {
                    let it = it.map_err(|error| broken(&error))?;
                    Ok((plain(it.key.as_ref())?, plain(&it.value)?))
                });
                let attributes = attributes.collect::<Result<_, String>>()?;
                open.push(Element {
                    tag: plain(start.name().as_ref())?,
                    attributes,
                    line,
                    ..Element::default()
                });
                continue;
            }
            Event::End(_) => {
                let closed = open.pop().unwrap_or_default();
                match open.last_mut() {
                    Some(around) => around.add(closed),
                    None => {
                        let all = closed.properties.into_iter().flat_map(|tree| tree.properties);
                        // Each gets the version of JMeter, which the root has.
                        let versioned = all.map(|mut it| {
                            it.attributes.extend_from_slice(&closed.attributes);
                            it
                        });
                        return Ok(versioned.collect());
                    }
                }
                continue;
            }
            // XML 1.0, section 2.11.
            Event::Text(_) | Event::CData(_) => {
                String::from_utf8_lossy(&event).replace("\r\n", "\n")
            }
            Event::GeneralRef(name) => plain(&[b"&", &name[..], b";"].concat())?,
            Event::Eof => return Err(broken(&"it is cut off")),
            _ => continue,
        };
        open.last_mut().into_iter().for_each(|element| element.text.push_str(&content));
    }
}
