//! The type parameters of openraft.

use openraft::EmptyNode;

use crate::records::Payload;
use crate::runtime::VirtualRuntime;

openraft::declare_raft_types!(
    /// The library's types as this crate uses them.
    pub(crate) Types:
        D = Payload,
        R = (),
        NodeId = u64,
        Node = EmptyNode,
        AsyncRuntime = VirtualRuntime,
);
