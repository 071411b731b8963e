// SPDX-License-Identifier: Apache-2.0

internal import MeshEngine

/// What a supervisor or an operator can ask of the node as a whole.
package struct NodeControl: Sendable {
    let engine: EngineHandle
    let readiness: ReadinessCheck
    let departure: Departure

    /// Returns once the engine has responded, so never if it is stuck.
    package func pingEngine() async { _ = await engine.neighbours() }

    /// Why applications should use another server; nil if this one is ready.
    package func unreadyReason() async -> String? { await readiness.unreadyReason() }

    /// Starts an anti-entropy round with every peer.
    package func syncNow() { engine.post(.syncNow) }

    /// Takes this node out of the mesh for good, after which `MeshNode.run` returns. The result
    /// names the peer or shards that hold its records, and is nil if the departure had to be
    /// forced.
    package func leave(isForced: Bool) async throws(MeshError) -> String? {
        try await departure.leave(isForced: isForced)
    }
}
