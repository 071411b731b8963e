// SPDX-License-Identifier: Apache-2.0

internal import MeshIndex
internal import MeshStore

/// The state that a node's queries share: indexes, live queries and disk space for large results.
final class QueryEngine: Sendable {
    let index: FieldIndex
    let live: LiveQueries
    let spoolSpace: SpoolSpace
    let clock: any NodeClock
    let guestTurn: AsyncSemaphore = AsyncSemaphore(permits: 1)

    init(_ store: StoreReader, directory: String, hub: ChangeHub, clock: any NodeClock) {
        self.clock = clock
        live = LiveQueries(hub: hub)
        // The index holds values in the clear, so with encrypted records it stays in memory.
        let isOnDisk: Bool = store.cipher == nil && store.suspension == nil
        index = FieldIndex(
            of: store, path: isOnDisk ? DataDirectory(directory).queryIndex : nil, observer: live)
        spoolSpace = SpoolSpace(directory: directory)
    }
}
