// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import MeshClient

/// Fetches recent erasures (permanent removals of records), so that a stalled sink can drop the
/// erased events that it has buffered. The feed reports an erasure only after those events.
struct RecentErasures {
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
            // `SinkFeed` already reports this refusal as a warning.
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
