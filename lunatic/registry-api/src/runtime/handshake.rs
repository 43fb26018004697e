//! The messages with which lunatic-rs starts and stops an `AbstractProcess`.
//!
//! The first message of a child is (address of the parent, tag, argument). The parent waits for the
//! `Result` of `init` with that tag. A shutdown is an address, which expects `()`.

use anyhow::{Context, Result};
use lunatic_process::message::{DataMessage, Message};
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

/// The first variant of the type of lunatic-rs.
#[derive(Serialize)]
enum StartupError {
    InitPanicked,
}

impl Serializer {
    const ALL: [Self; 3] = [Self::Bincode, Self::Json, Self::MessagePack];

    /// From a name of the form `TYPE/SERIALIZER/ProcessRef/NAME`.
    pub fn of(name: &str) -> Option<Self> {
        match name.split('/').nth(1)? {
            "lunatic::serializer::Bincode" => Some(Self::Bincode),
            "lunatic::serializer::Json" => Some(Self::Json),
            "lunatic::serializer::MessagePack" => Some(Self::MessagePack),
            _ => None,
        }
    }

    /// The serializer and the tag, if these bytes can be the first message of this parent.
    pub fn of_start(arguments: &[u8], parent: Holder) -> Option<(Self, i64)> {
        Self::ALL.into_iter().find_map(|serializer| {
            let (Address { node_id, id }, tag) = serializer.read_start(arguments).ok()?;
            (parent == Holder { node: node_id, process: id }).then_some((serializer, tag))
        })
    }

    /// As `stopped`, for any of the serializers.
    pub fn reply_to_shutdown(message: &Message, sender: Holder) -> Option<DataMessage> {
        let Message::Data(message) = message else { return None };
        Self::ALL.into_iter().find_map(|serializer| serializer.stopped(message, sender))
    }

    /// The reply of a child whose `init` has succeeded.
    pub fn started(self, arguments: &[u8]) -> Result<DataMessage> {
        let (_, tag) = self.read_start(arguments)?;
        self.init_succeeded(tag)
    }

    pub fn init_succeeded(self, tag: i64) -> Result<DataMessage> {
        Ok(DataMessage::new_from_vec(Some(tag), self.encode(Ok::<(), ()>(()))?))
    }

    pub fn init_panicked(self, tag: i64) -> Result<DataMessage> {
        let result = Err::<(), _>(StartupError::InitPanicked);
        Ok(DataMessage::new_from_vec(Some(tag), self.encode(result)?))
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

    fn read_start(self, arguments: &[u8]) -> Result<(Address, i64)> {
        let (parent, tag, IgnoredAny) = match self {
            Self::Bincode => return Ok(bincode::deserialize(arguments)?),
            Self::Json => serde_json::from_slice(arguments)?,
            Self::MessagePack => rmp_serde::from_slice(arguments)?,
        };
        Ok((parent, tag))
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
