//! The kinds of values, and one description, that keys in several sections share.

use hyperscale_protocol::spec::Kind::{Choice, List, Map, OneOf, Template, Text};
use hyperscale_protocol::spec::{Kind, sub};

pub(super) const TEXTS: Kind = List(&Text);

pub(super) const TEXT_OR_TEXTS: Kind = OneOf(&[Text, TEXTS]);

pub(super) const STEPS: Kind = List(&sub("step"));

/// Names that each have one value or several, as headers, query parameters, and form fields do.
pub(super) const HEADERS: Kind = Map(&OneOf(&[Template, List(&Template)]));

pub(super) const METRIC_KIND: Kind = Choice(&["counter", "gauge", "rate", "distribution"]);

pub(super) const ON_ERROR: Kind = Choice(&["continue", "end-iteration", "end-vu", "abort"]);

pub(super) const PAUSE: Kind = OneOf(&[Template, sub("pause")]);

/// The HTTP clients that a request can imitate.
pub(super) const LIKE: Kind = Choice(&["browser", "jmeter", "postman", "curl"]);

/// One rate for both directions, or a mapping with a rate for each.
pub(super) const RATE_OR_RATES: Kind = OneOf(&[Text, sub("bandwidth")]);

/// The description of every `tags` key that adds tags.
pub(super) const TAGS: &str = "Adds tags, which let you filter and group metrics in thresholds and outputs. A tag on a step overrides the same tag on the workflow or the test";
