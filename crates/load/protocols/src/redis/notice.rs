//! The values that a server sends to a subscriber besides its replies.

use crate::redis::command::subscription_command;
use crate::redis::reply::{self, Token};

pub(super) enum Notice<'a> {
    /// A message that was published to a channel.
    Message,
    /// The command with this name has taken effect for one channel.
    Confirmation { name: &'static str, channel: &'a [u8] },
}

impl<'a> Notice<'a> {
    pub(super) fn parse(bytes: &'a [u8]) -> Option<Self> {
        let mut tokens = reply::tokens(bytes);
        let Token::Aggregate(..) = tokens.next()? else { return None };
        let Token::Text(word) = tokens.next()? else { return None };
        // The channel is null if there was no subscription to end.
        let channel = if let Token::Text(channel) = tokens.next()? { channel } else { &[] };

        match word {
            b"message" | b"pmessage" | b"smessage" => Some(Self::Message),
            _ => Some(Self::Confirmation { name: subscription_command(word)?, channel }),
        }
    }
}
