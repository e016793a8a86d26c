//! The supported APIs, and how their requests differ.

/// `Messages` is Anthropic's API. The others are OpenAI's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Api {
    Chat,
    Completions,
    Responses,
    Messages,
    Embeddings,
}

impl Api {
    /// `Chat` precedes `Completions`, because its path also ends with `/completions`.
    const ALL: [Self; 5] =
        [Self::Chat, Self::Completions, Self::Responses, Self::Messages, Self::Embeddings];

    /// Finds an API by the value of the key `api`, which is the first segment of its path.
    pub(super) fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|api| api.path().split('/').nth(1) == Some(name))
    }

    pub(super) fn from_url_path(path: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|api| path.ends_with(api.path()))
    }

    /// The path below `/v1`.
    pub(super) const fn path(self) -> &'static str {
        match self {
            Self::Chat => "/chat/completions",
            Self::Completions => "/completions",
            Self::Responses => "/responses",
            Self::Messages => "/messages",
            Self::Embeddings => "/embeddings",
        }
    }

    /// The request field that holds the messages or the prompt.
    pub(super) const fn input_field(self) -> &'static str {
        match self {
            Self::Chat | Self::Messages => "messages",
            Self::Completions => "prompt",
            Self::Responses | Self::Embeddings => "input",
        }
    }

    /// The request field that limits the output.
    pub(super) const fn max_tokens_field(self) -> &'static str {
        match self {
            Self::Responses => "max_output_tokens",
            _ => "max_tokens",
        }
    }

    /// Whether the input is a list of messages instead of a single string.
    pub(super) const fn has_messages(self) -> bool {
        matches!(self, Self::Chat | Self::Responses | Self::Messages)
    }
}
