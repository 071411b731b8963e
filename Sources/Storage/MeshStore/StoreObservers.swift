// SPDX-License-Identifier: Apache-2.0

package import MeshReplication
internal import MeshRules
package import MeshTrust

/// The callbacks through which a store reports its events.
package struct StoreObservers: Sendable {
    /// This node's new commits are durable, and can be sent to peers.
    package var committed: @Sendable ([CommitsMessage]) -> Void = { _ in }
    /// Wraps the step that calls `committed` and completes the jobs of one transaction.
    package var completing: @Sendable (() -> Void) -> Void = { $0() }
    package var changed: @Sendable (FeedUpdate) -> Void = { _ in }
    /// Nodes were revoked, and their invalid records have been removed.
    package var revoked: @Sendable ([Revocation]) -> Void = { _ in }
    /// Groups or seed addresses have changed. The argument holds only the new changes.
    package var fleetChanged: @Sendable (FleetState) -> Void = { _ in }
    /// Corrupt records were removed, and should be fetched from peers.
    package var corruptionFound: @Sendable () -> Void = {}
    /// The refill after a rebuild has ended without some writes, which the argument describes.
    package var writesLost: @Sendable (String) -> Void = { _ in }
    /// The rights to decrement bounded counters were moved, withheld or confirmed.
    package var rightsChanged: @Sendable (RightsDirectory.Update) -> Void = { _ in }
    /// The disk failed; no further write will be acknowledged.
    package var failed: @Sendable (StoreError) -> Void = { _ in }
    /// An operation failed that has no caller to return its error to. The store keeps running.
    package var operationFailed: @Sendable (_ operation: String, any Error) -> Void = { _, _ in
    }
    /// Whether the current thread may wait for the disk. Debug builds check this on each read.
    package var mayWait: @Sendable () -> Bool = { true }

    package init() {}
}

extension StoreReader {
    /// Runs work that has no caller to return an error to, and reports its failure.
    ///
    /// - Parameter operation: completes the phrase "cannot …" in the log.
    @discardableResult
    package func attempt<Value>(_ operation: String, _ work: () throws -> Value) -> Value? {
        do { return try work() } catch {
            observers.operationFailed(operation, error)
            return nil
        }
    }

    package func attempt(_ operation: String, _ work: () async throws -> Void) async {
        do { try await work() } catch { observers.operationFailed(operation, error) }
    }

    /// Reports the failure of an operation on a file beside the store.
    package func report(operation: String, error: any Error) {
        observers.operationFailed(operation, error)
    }

    /// Reports the failure of a job whose result nobody waits for.
    package func report<Value>(_ result: Result<Value, StoreError>, of operation: String) {
        attempt(operation) { try result.get() }
    }

    /// Like `report`, but treats an existing key as success.
    func reportUnlessExists(_ result: Result<[Receipt], StoreError>, of operation: String) {
        if case .failure(.refused(.exists)) = result { return }
        report(result, of: operation)
    }

    /// Reports that a list was cut off at its limit, when the caller continues without the rest.
    ///
    /// - Parameter items: what the list contains, as a plural noun.
    package func reportTruncation(of items: String, at limit: Int) {
        observers.operationFailed(
            "read all \(items)", StoreError.limit("only the first \(limit) are read"))
    }
}
