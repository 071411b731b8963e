// SPDX-License-Identifier: Apache-2.0

internal import MeshEngine
internal import MeshStore

/// Tells the API where a service call may wait for the disk, and whether the disk works.
package struct DiskAccess: Sendable {
    let store: StoreReader
    let monitor: DiskMonitor

    /// The threads on which service calls may wait for the database.
    package var readers: any TaskExecutor { store.readers }

    /// How long the disk has not responded; zero if it does.
    package var stallDuration: Duration { monitor.watch.stallDuration }

    /// The error for any change while the disk is stalled or read-only.
    package var refusal: MeshError? { store.suspension.map { MeshError($0) } }

    package var waiters: DiskWaiters { monitor.waiters }

    /// Logs an unexpected error, whose cause the response to the request hides.
    package func log(unexpected error: any Error) {
        store.report(operation: "answer a request", error: error)
    }

    /// Runs service calls from memory alone, as an event loop must.
    ///
    /// - Parameter calls: must have no side effects, because they may be repeated.
    /// - Returns: nil if the calls need the database. Repeat them on `readers`.
    package func withoutBlocking<Value>(_ calls: () throws -> Value) throws -> Value? {
        try CacheOnly.attempt(calls)
    }
}
