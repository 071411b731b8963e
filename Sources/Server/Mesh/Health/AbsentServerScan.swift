// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import MeshAPI
internal import MeshCore
internal import MeshSetup
internal import MeshTrust

/// Finds the servers that an applied fleet file declares, and that have never joined.
struct AbsentServerScan: Sendable {
    /// The part of a revision's entry that says which names the file owns.
    private struct Entry: Decodable {
        struct Revision: Decodable {
            let timeMs: UInt64
            let isComplete: Bool
        }

        let revision: Revision
        let names: [String]
    }

    private static let prefix: String = "server "

    /// When each was declared, in milliseconds since 1970, by `SITE/NAME`.
    private(set) var absent: [String: UInt64] = [:]
    private var declared: [String: UInt64] = [:]
    private var changeCount: Int = 0

    mutating func update(_ state: FleetState, joined: [Certificate], at own: Ticket) {
        guard own.isCentral else { return }
        if state.changes.count != changeCount { read(state) }
        absent = declared.filter { own.serves(site: String($0.key.prefix { $0 != "/" })) }
        for certificate in joined where !absent.isEmpty {
            absent[certificate.ticket.fullName] = nil
        }
    }

    private mutating func read(_ state: FleetState) {
        changeCount = state.changes.count
        declared = [:]
        for json in RevisionPayload.all(in: state).compactMap(\.self) {
            // `meshctl` warns of an unreadable entry.
            guard let entry = try? MeshJSON.decode(Entry.self, from: Data(json)) else { continue }
            for name in entry.names where name.hasPrefix(Self.prefix) {
                let server = String(name.dropFirst(Self.prefix.count))
                let since: UInt64 = declared[server] ?? entry.revision.timeMs
                declared[server] = entry.revision.isComplete ? nil : since
            }
        }
    }
}
