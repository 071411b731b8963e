// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore

/// A source of table rows. It maps its own messages and stores its own position, so its writes need
/// no individual idempotency keys and can be batched.
///
/// Both methods must work without a connection, because they are also applied to dead letters.
protocol RowSource: Source {
    /// Nil if the message is to be ignored.
    nonisolated func write(for message: Message) throws(BridgeError) -> MappedWrite?
    /// The message's record, even if its value cannot be written.
    nonisolated func address(of message: Message) -> RecordAddress?
}
