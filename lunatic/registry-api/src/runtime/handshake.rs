//! The messages with which lunatic-rs starts and stops an `AbstractProcess`.
//!
//! The first message of a child is (address of the parent, tag, argument). The parent waits for the
//! `Result` of `init` with that tag. A shutdown is an address, which expects `()`.

use anyhow::{Context, Result};
use lunatic_process::message::DataMessage;
use serde::{de::IgnoredAny, Deserialize, Serialize};

use crate::callsign::Holder;

/// The highest byte of a tag selects the handler of a message. The others are the tag of the reply.
const HANDLER_SHIFT: u32 = 56;
const SHUTDOWN_HANDLER: i64 = 32;

#[derive(Clone, Copy)]
pub(crate) enum Serializer {
    Bincode,
    Json,
    MessagePack,
}

#[derive(Serialize, Deserialize)]
struct Address {
    node_id: u64,
    id: u64,
}

impl Serializer {
    /// From a name of the form `TYPE/SERIALIZER/ProcessRef/NAME`.
    pub fn of(name: &str) -> Option<Self> {
        match name.split('/').nth(1)? {
            "lunatic::serializer::Bincode" => Some(Self::Bincode),
            "lunatic::serializer::Json" => Some(Self::Json),
            "lunatic::serializer::MessagePack" => Some(Self::MessagePack),
            _ => None,
        }
    }

    /// The reply of a child whose `init` has succeeded.
    pub fn started(self, arguments: &[u8]) -> Result<DataMessage> {
        let tag = match self {
            Self::Bincode => bincode::deserialize::<(Address, i64)>(arguments)?.1,
            Self::Json => serde_json::from_slice::<(Address, i64, IgnoredAny)>(arguments)?.1,
            Self::MessagePack => rmp_serde::from_slice::<(Address, i64, IgnoredAny)>(arguments)?.1,
        };
        Ok(DataMessage::new_from_vec(Some(tag), self.encode(Ok::<(), ()>(()))?))
    }

    /// Makes the child send the result of its `init` to another process than its parent.
    pub fn redirect(self, arguments: &mut Vec<u8>, parent: Holder, to: Holder) -> Result<()> {
        let old = self.address(parent)?;
        let at = arguments.windows(old.len()).position(|bytes| bytes == old);
        let at = at.context("the first message lacks the address of the parent")?;
        arguments.splice(at..at + old.len(), self.address(to)?);
        Ok(())
    }

    /// The reply, if this message is a shutdown by the parent.
    pub fn stopped(self, message: &DataMessage, parent: Holder) -> Option<DataMessage> {
        let tag = message.tag?;
        if tag >> HANDLER_SHIFT != SHUTDOWN_HANDLER {
            return None;
        }
        let address = self.address(parent).ok()?;
        if !message.buffer.windows(address.len()).any(|bytes| bytes == address) {
            return None;
        }
        let reply_tag = tag & ((1 << HANDLER_SHIFT) - 1);
        Some(DataMessage::new_from_vec(Some(reply_tag), self.encode(()).ok()?))
    }

    fn address(self, process: Holder) -> Result<Vec<u8>> {
        self.encode(Address { node_id: process.node, id: process.process })
    }

    fn encode(self, value: impl Serialize) -> Result<Vec<u8>> {
        Ok(match self {
            Self::Bincode => bincode::serialize(&value)?,
            Self::Json => serde_json::to_vec(&value)?,
            Self::MessagePack => rmp_serde::to_vec(&value)?,
        })
    }
}
