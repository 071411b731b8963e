// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshCore
import MeshEngine
import MeshReplication
import MeshRuntime
import MeshSQLite
import MeshStore

/// Answers the store requests of a `Crowd`. One real store holds what the centre sends to all
/// sites, and each site adds its own orders from memory.
struct CrowdStore {
    let shared: Store

    static var wall: UInt64 { UInt64(Date().timeIntervalSince1970 * 1000) }

    init(_ directory: DataDirectory) throws {
        shared = try Store(path: directory.database, identity: directory.identity(), lock: nil) {
            Self.wall
        }
    }

    func respond(to request: StoreRequest, with orders: OrderLog) throws -> Input? {
        switch request {
        case .computeSync(let link, var session, let message):
            let outcome: SyncSession.Outcome = try shared.reader.readDigests {
                let index = OrderIndex(base: $0, orders: orders)
                if let message { return try session.receive(message, index) }
                var first = SyncSession.Outcome()
                first.reply = try session.begin(index)
                return first
            }
            return .syncComputed(link, session, .outcome(outcome))
        case .readStream(let link, .tail(orders.name.scope, _, let after)):
            let page = orders.page(after: after)
            return .streamRead(link, page.messages, rest: page.rest)
        case .countRecords:
            var counts = StoreCounts()
            counts.records = try shared.reader.knownCounts()
            if orders.placedCount > 0 {
                counts.records[orders.name.scope] = UInt64(orders.placedCount)
            }
            return .storeCounted(counts)
        // No site restarts, and these would compete with the centre for the disk.
        case .saveAddress, .saveReports: return nil
        default: return StoreRequestHandler(writer: shared.writer).respond(to: request)
        }
    }
}
