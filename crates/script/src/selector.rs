//! CSS selectors, as far as pages of load tests need them.

use crate::html::Tree;
use crate::realm::may_continue;

/// Longer selectors are refused.
const SELECTOR_BYTES_MAX: usize = 4 << 10;
/// Selectors within selectors.
const NESTING_MAX: usize = 8;
/// Combinators of a selector. Each takes room on the stack.
const COMBINATORS_MAX: usize = 32;

/// One of several ways to be chosen.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Selector(Vec<Complex>);

/// What an element must be, and what must stand around it: the last one first.
#[derive(Debug, Clone, PartialEq)]
struct Complex {
    own: Compound,
    around: Vec<(Around, Compound)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Around {
    Ancestor,
    Parent,
    Before,
    JustBefore,
}

#[derive(Debug, Clone, Default, PartialEq)]
struct Compound(Vec<Test>);

#[derive(Debug, Clone, PartialEq)]
enum Test {
    Name(String),
    Attribute {
        name: String,
        sign: char,
        value: String,
    },
    Not(Selector),
    Has(Selector),
    Contains(String),
    Empty,
    /// The element with the number `step * n + first` among its siblings, from the start or the end.
    Nth {
        step: i64,
        first: i64,
        from_end: bool,
        of_type: bool,
    },
}

struct Reader<'a> {
    rest: &'a str,
    depth: usize,
}

impl Selector {
    /// Reads a selector; `None` if it is none.
    pub(crate) fn new(text: &str) -> Option<Self> {
        if text.len() > SELECTOR_BYTES_MAX {
            return None;
        }
        let mut reader = Reader { rest: text.trim(), depth: 0 };
        reader.list().filter(|_| reader.rest.is_empty())
    }

    pub(crate) fn matches(&self, tree: &Tree, element: usize) -> bool {
        self.0.iter().any(|complex| {
            complex.own.matches(tree, element) && around(tree, element, &complex.around)
        })
    }
}

/// Whether what must stand around an element does.
fn around(tree: &Tree, element: usize, wanted: &[(Around, Compound)]) -> bool {
    let Some(((way, compound), rest)) = wanted.split_first() else { return true };
    let is_it = |other: usize| compound.matches(tree, other) && around(tree, other, rest);
    match way {
        Around::Parent => tree.parent(element).is_some_and(is_it),
        Around::Ancestor => tree.ancestors(element).any(is_it),
        Around::JustBefore => tree.before(element).last().copied().is_some_and(is_it),
        Around::Before => tree.before(element).iter().copied().any(is_it),
    }
}

impl Compound {
    fn matches(&self, tree: &Tree, element: usize) -> bool {
        // Nested selectors can take exponential time.
        may_continue() && self.0.iter().all(|test| test.holds(tree, element))
    }
}

impl Test {
    fn holds(&self, tree: &Tree, element: usize) -> bool {
        match self {
            Self::Name(name) => tree.name(element) == name,
            Self::Not(selector) => !selector.matches(tree, element),
            Self::Has(selector) => tree.below(element).any(|inner| selector.matches(tree, inner)),
            Self::Contains(text) => tree.text(element).to_lowercase().contains(text.as_str()),
            Self::Empty => tree.is_empty(element),
            Self::Attribute { name, sign, value } => {
                let found = tree.attributes(element).iter().find(|(known, _)| known == name);
                found.is_some_and(|(_, found)| match sign {
                    '?' => true,
                    '=' => found == value,
                    '~' => found.split_whitespace().any(|word| word == value),
                    '^' => !value.is_empty() && found.starts_with(value.as_str()),
                    '$' => !value.is_empty() && found.ends_with(value.as_str()),
                    '*' => !value.is_empty() && found.contains(value.as_str()),
                    '|' => found == value || found.starts_with(&format!("{value}-")),
                    _ => found != value,
                })
            }
            Self::Nth { step, first, from_end, of_type } => {
                let all = tree.siblings(element);
                let same = |other: &usize| !of_type || tree.name(*other) == tree.name(element);
                let mut all: Vec<usize> = all.iter().copied().filter(same).collect();
                if *from_end {
                    all.reverse();
                }
                let number = all.iter().position(|other| *other == element).map_or(0, |at| at + 1);
                let over = i64::try_from(number).unwrap_or(0) - first;
                if *step == 0 { over == 0 } else { over % step == 0 && over / step >= 0 }
            }
        }
    }
}

impl Reader<'_> {
    fn take(&mut self, start: &str) -> bool {
        let rest = self.rest.strip_prefix(start);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    fn skip_spaces(&mut self) -> bool {
        let rest = self.rest.trim_start();
        let has_some = rest.len() < self.rest.len();
        self.rest = rest;
        has_some
    }

    fn word(&mut self) -> Option<String> {
        let is_part = |c: char| c.is_alphanumeric() || c == '-' || c == '_';
        let end = self.rest.find(|c| !is_part(c)).unwrap_or(self.rest.len());
        let (word, rest) = self.rest.split_at(end);
        self.rest = rest;
        (!word.is_empty()).then(|| word.to_owned())
    }

    fn list(&mut self) -> Option<Selector> {
        let mut all = vec![self.complex()?];
        loop {
            self.skip_spaces();
            if !self.take(",") {
                return Some(Selector(all));
            }
            self.skip_spaces();
            all.push(self.complex()?);
        }
    }

    fn complex(&mut self) -> Option<Complex> {
        let mut own = self.compound()?;
        let mut around = Vec::new();
        loop {
            let has_space = self.skip_spaces();
            let way = match self.rest.chars().next() {
                Some('>') => Around::Parent,
                Some('+') => Around::JustBefore,
                Some('~') => Around::Before,
                None | Some(',' | ')') => {
                    around.reverse();
                    return Some(Complex { own, around });
                }
                Some(_) if has_space => Around::Ancestor,
                Some(_) => return None,
            };
            if around.len() == COMBINATORS_MAX {
                return None;
            }
            if way != Around::Ancestor {
                self.rest = &self.rest[1..];
                self.skip_spaces();
            }
            around.push((way, std::mem::replace(&mut own, self.compound()?)));
        }
    }

    fn compound(&mut self) -> Option<Compound> {
        let mut tests = Vec::new();
        let is_any = self.take("*");
        if !is_any && let Some(name) = self.word() {
            tests.push(Test::Name(name.to_ascii_lowercase()));
        }
        let attribute = |name: &str, sign, value| {
            let name = name.to_owned();
            Test::Attribute { name, sign, value }
        };
        loop {
            if self.take("#") {
                tests.push(attribute("id", '=', self.word()?));
            } else if self.take(".") {
                tests.push(attribute("class", '~', self.word()?));
            } else if self.take("[") {
                tests.push(self.attribute()?);
            } else if self.take(":") {
                self.take(":");
                tests.push(self.pseudo()?);
            } else {
                return (is_any || !tests.is_empty()).then_some(Compound(tests));
            }
        }
    }

    fn attribute(&mut self) -> Option<Test> {
        self.skip_spaces();
        let name = self.word()?.to_ascii_lowercase();
        self.skip_spaces();
        if self.take("]") {
            return Some(Test::Attribute { name, sign: '?', value: String::new() });
        }
        let sign = self.rest.chars().next()?;
        self.rest = &self.rest[sign.len_utf8()..];
        if sign != '=' && !self.take("=") {
            return None;
        }
        self.skip_spaces();
        let value = match self.rest.chars().next()? {
            quote @ ('"' | '\'') => {
                let (value, rest) = self.rest[1..].split_once(quote)?;
                self.rest = rest;
                value.to_owned()
            }
            _ => {
                let end = self.rest.find([']', ' '])?;
                let (value, rest) = self.rest.split_at(end);
                self.rest = rest;
                value.to_owned()
            }
        };
        self.skip_spaces();
        self.take("]").then_some(Test::Attribute { name, sign, value })
    }

    fn pseudo(&mut self) -> Option<Test> {
        let name = self.word()?.to_ascii_lowercase();
        let nth = |step, first, from_end, of_type| Test::Nth { step, first, from_end, of_type };
        let has = |name: &str| {
            let (name, sign) = (name.to_owned(), '?');
            Test::Attribute { name, sign, value: String::new() }
        };
        let test = match name.as_str() {
            "first-child" | "first" => nth(0, 1, false, false),
            "last-child" | "last" => nth(0, 1, true, false),
            "first-of-type" => nth(0, 1, false, true),
            "last-of-type" => nth(0, 1, true, true),
            "empty" => Test::Empty,
            "checked" => has("checked"),
            "selected" => has("selected"),
            "disabled" => has("disabled"),
            _ => {
                if !self.take("(") || self.depth >= NESTING_MAX {
                    return None;
                }
                self.depth += 1;
                self.skip_spaces();
                let test = match name.as_str() {
                    "not" => Test::Not(self.list()?),
                    "has" => Test::Has(self.list()?),
                    _ => {
                        let (text, rest) = self.rest.split_once(')')?;
                        self.rest = &self.rest[self.rest.len() - rest.len() - 1..];
                        if name == "contains" {
                            Test::Contains(text.trim().trim_matches(['"', '\'']).to_lowercase())
                        } else {
                            let (step, first) = steps(text)?;
                            let of = name.strip_prefix("nth-")?;
                            let from_end = of.starts_with("last-");
                            let of_type = match of.trim_start_matches("last-") {
                                "child" => false,
                                "of-type" => true,
                                _ => return None,
                            };
                            nth(step, first, from_end, of_type)
                        }
                    }
                };
                self.depth -= 1;
                self.skip_spaces();
                if !self.take(")") {
                    return None;
                }
                test
            }
        };
        Some(test)
    }
}

/// `odd`, `3`, `2n+1`: a step and the first number.
fn steps(text: &str) -> Option<(i64, i64)> {
    let text: String = text.chars().filter(|c| !c.is_whitespace()).collect();
    match text.as_str() {
        "odd" => return Some((2, 1)),
        "even" => return Some((2, 0)),
        _ => {}
    }
    let Some((step, first)) = text.split_once('n') else { return Some((0, text.parse().ok()?)) };
    let step = match step {
        "" | "+" => 1,
        "-" => -1,
        step => step.parse().ok()?,
    };
    Some((step, if first.is_empty() { 0 } else { first.parse().ok()? }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selectors_choose_what_browsers_choose() {
        let html = "<body><div id=a class='x y'><p>1</p><p lang=en-US>2 <b>b</b></p><p></p></div>\
                    <div><a href='/one.pdf'>one</a><span>s</span><a href=http://h>two</a></div></body>";
        let tree = Tree::parse(html);
        let rows = [
            ("p", 3),
            ("div p b", 1),
            ("div > b", 0),
            ("#a.x.y > p", 3),
            ("p:first-child, b", 2),
            ("p:nth-child(2n+1)", 2),
            ("p:nth-last-child(1)", 1),
            ("a:nth-of-type(2)", 1),
            ("p + p", 2),
            ("p ~ p", 2),
            ("a[href$='.pdf']", 1),
            ("a[href^=http]", 1),
            ("[lang|=en]", 1),
            ("div:has(b)", 1),
            ("div:not(.x) > *", 3),
            ("a:contains('two')", 1),
            ("p:empty", 1),
            ("* b", 1),
        ];
        for (text, expected) in rows {
            let selector = Selector::new(text).unwrap_or_else(|| panic!("{text}"));
            let found = tree.below(0).filter(|element| selector.matches(&tree, *element)).count();
            assert_eq!(found, expected, "{text}");
        }
    }

    #[test]
    fn what_is_no_selector_is_refused() {
        for text in ["", "p >", "[a", "p:what", "p)", ":not(", "a,,b", &"p:not(".repeat(20)] {
            assert_eq!(Selector::new(text), None, "{text}");
        }
    }
}
