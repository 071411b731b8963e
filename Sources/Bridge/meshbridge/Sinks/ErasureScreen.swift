// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import MeshClient

/// Finds the erasures that happened while a sink was stalled. The feed reports them too, but only
/// after the erased events that it had already sent.
struct ErasureScreen {
    private static let erasuresMax = 256

    let filter: FeedFilter
    let mesh: MeshSession
    let monitor: Monitor

    /// The latest erasures, or nil if they cannot be read. The sink then continues without them.
    func latest() async -> Removals? {
        do {
            var erasures: [FeedEvent] = []
            for namespace in filter.namespaces {
                erasures += try await mesh.erasures(in: namespace, sites: filter.sites)
            }
            erasures.sort { ($0.erased?.beforeMs ?? 0) < ($1.erased?.beforeMs ?? 0) }
            return Removals(erasures.suffix(Self.erasuresMax))
        } catch let problem as Problem where problem.mayRefuseErasures {
            // `SinkFeed` has put this into the status.
            return nil
        } catch {
            if !Task.isCancelled {
                Log.warning(
                    monitor.name, "cannot check held events for erasures: \(describe(error))")
            }
            return nil
        }
    }
}
