// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore

/// Maps a source's messages, by its settings unless it does so itself.
struct MessageMapper: Sendable {
    let rows: (any RowSource)?
    let mapping: Mapping
    let identity: BridgeIdentity

    func write(for message: Message) throws(BridgeError) -> MappedWrite? {
        if let rows { return try rows.write(for: message) }
        return try mapping.write(for: message, ownSource: identity.eventSource)
    }

    func address(of message: Message) -> RecordAddress? {
        if let rows { return rows.address(of: message).map(withSite) }
        return mapping.address(of: message, ownSource: identity.eventSource).map(withSite)
    }

    func address(of write: MappedWrite) -> RecordAddress { withSite(RecordAddress(write)) }

    /// An erasure names its site, where a write can leave it to the server.
    private func withSite(_ record: RecordAddress) -> RecordAddress {
        RecordAddress(
            namespace: record.namespace, site: record.site ?? identity.site, key: record.key)
    }
}
