// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
internal import MeshContent
package import MeshCore
package import MeshReplication
internal import MeshRules
package import MeshStore
package import MeshTrust
internal import Synchronization

/// Reads and writes the records in which one server confirms that it has destroyed the data that an
/// operator ordered it to erase. Its methods block on the disk.
package struct ErasureReceipts {
    package let statusScope: Scope
    private let author: NodeID
    private let store: StoreReader

    package init(of server: Certificate, in store: StoreReader) {
        (author, self.store) = (server.node, store)
        statusScope = Scope(
            namespace: ContentSpecification.statusNamespace, audience: .site(server.ticket.site))
    }

    /// Only a receipt that the server wrote itself counts.
    package func receipt(for scope: Scope) throws -> ErasureReceipt? {
        let versions = try store.get(ErasureReceipt.key(of: author, for: scope), in: statusScope)?
            .versions
        return versions?.filter { $0.dot.author.node == author }
            .max { $0.record.stamp < $1.record.stamp }
            .flatMap { try? ErasureReceipt(decoding: $0.record.body) }
    }

    /// Writes this server's own receipt, unless it is unchanged.
    func publish(_ receipt: ErasureReceipt, for scope: Scope, using writer: StoreWriter) throws {
        guard try self.receipt(for: scope) != receipt else { return }
        let write = Write(
            .put, try ErasureReceipt.key(of: author, for: scope),
            contentType: ErasureReceipt.contentType, body: receipt.encoded)
        let done = DispatchSemaphore(value: 0)
        let failure = Mutex<StoreError?>(nil)
        writer.write(WriteRequest(scope: statusScope, writes: [write])) { result in
            if case .failure(let error) = result { failure.withLock { $0 = error } }
            done.signal()
        }
        done.wait()
        if let error = failure.withLock({ $0 }) { throw error }
    }
}
