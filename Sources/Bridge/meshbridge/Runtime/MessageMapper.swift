// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore

/// Turns a broker's messages or a `RowSource`'s rows into writes.
struct MessageMapper: Sendable {
    let readsRows: Bool
    let mapping: Mapping
    let identity: BridgeIdentity

    func write(for message: Message) throws(BridgeError) -> MappedWrite? {
        if readsRows { return try mapping.write(forRow: message) }
        return try mapping.write(for: message, ownSource: identity.eventSource)
    }

    func address(of message: Message) -> RecordAddress? {
        if readsRows { return message.record.map(withSite) }
        return mapping.address(of: message, ownSource: identity.eventSource).map(withSite)
    }

    func address(of write: MappedWrite) -> RecordAddress { withSite(RecordAddress(write)) }

    /// Fills in the default site, so that addresses can be compared with those of erased records.
    private func withSite(_ record: RecordAddress) -> RecordAddress {
        RecordAddress(
            namespace: record.namespace, site: record.site ?? identity.site, key: record.key)
    }
}
