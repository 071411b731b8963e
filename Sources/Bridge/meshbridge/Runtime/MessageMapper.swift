// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore

/// Turns a source's messages into writes, with the configured mapping or a `RowSource`'s own.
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

    /// Fills in the default site, so that addresses can be compared with those of erased records.
    private func withSite(_ record: RecordAddress) -> RecordAddress {
        RecordAddress(
            namespace: record.namespace, site: record.site ?? identity.site, key: record.key)
    }
}
