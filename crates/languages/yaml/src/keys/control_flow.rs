//! The keys of groups, loops, branches, and assertions.

use hyperscale_protocol::spec::Kind::{Choice, Count, Expr, Json, List, OneOf, Text};
use hyperscale_protocol::spec::{Section, key};

use super::kinds::STEPS;

pub(super) static GROUP: Section = Section {
    name: "group",
    heading: "Groups",
    anchor: "groups",
    doc: "A `group` measures several steps together, like a transaction in JMeter.",
    required: &["name", "steps"],
    keys: &[
        key(
            "name",
            Text,
            "",
            "Names the group. The name becomes a prefix of the names of its steps",
        ),
        key("steps", STEPS, "", "Lists the steps in the group"),
    ],
};

pub(super) static REPEAT: Section = Section {
    name: "repeat",
    heading: "Repeat",
    anchor: "repeat",
    doc: "A `repeat` step runs a list of steps a given number of times.",
    required: &["times", "steps"],
    keys: &[
        key("times", Expr, "", "Sets how many times the steps run"),
        key("steps", STEPS, "", "Lists the steps to repeat"),
    ],
};

pub(super) static FOR_EACH: Section = Section {
    name: "for_each",
    heading: "For each",
    anchor: "for-each",
    doc: "A `for_each` step runs a list of steps once for each element of a list.",
    required: &["in", "steps"],
    keys: &[
        key(
            "in",
            OneOf(&[Expr, List(&Json)]),
            "",
            "Provides the list, which is evaluated once before the loop starts",
        ),
        key("as", Text, "`item`", "Names the variable that receives each element"),
        key(
            "index",
            Text,
            "",
            "Names the variable that receives the position of the element, starting at 0",
        ),
        key("steps", STEPS, "", "Lists the steps to run for each element"),
    ],
};

pub(super) static WHILE: Section = Section {
    name: "while",
    heading: "While",
    anchor: "while",
    doc: "A `while` step repeats a list of steps as long as a condition is true.",
    required: &["condition", "steps"],
    keys: &[
        key("condition", Expr, "", "Keeps the loop running as long as this expression is true"),
        key("max", Count, "1000", "Limits the number of repetitions"),
        key(
            "on_max",
            Choice(&["continue", "fail"]),
            "continue",
            "Decides whether the iteration continues or fails when the loop reaches `max`",
        ),
        key("steps", STEPS, "", "Lists the steps to repeat"),
    ],
};

pub(super) static IF: Section = Section {
    name: "if",
    heading: "If",
    anchor: "if",
    doc: "An `if` step chooses between two lists of steps, depending on a condition.",
    required: &["condition", "then"],
    keys: &[
        key("condition", Expr, "", "States the condition that decides which steps run"),
        key("then", STEPS, "", "Lists the steps to run if the condition is true"),
        key("else", STEPS, "", "Lists the steps to run if the condition is false"),
    ],
};

pub(super) static CHOICE: Section = Section {
    name: "choice",
    heading: "Choose",
    anchor: "choose",
    doc: "A `choose` step runs one of several lists of steps at random, so that you can model a mix of user actions.",
    required: &["steps"],
    keys: &[
        key(
            "weight",
            Count,
            "1",
            "Sets how likely this choice is. A weight of 3 is chosen three times as often as a weight of 1",
        ),
        key("steps", STEPS, "", "Lists the steps of this choice"),
    ],
};

pub(super) static ASSERT: Section = Section {
    name: "assert",
    heading: "Failed iterations",
    anchor: "failed-iterations",
    doc: "Use an `assert` or `fail` step to fail an iteration when its requests succeeded but their result is wrong.",
    required: &["expect"],
    keys: &[
        key(
            "name",
            Text,
            "the condition",
            "Sets the reason that metrics and reports show for the failure",
        ),
        key("expect", Expr, "", "States the condition that must be true"),
    ],
};
