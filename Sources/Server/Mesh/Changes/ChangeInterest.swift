// SPDX-License-Identifier: Apache-2.0

internal import MeshContent
internal import MeshCore
internal import MeshQuery
internal import MeshReplication
internal import MeshRules
internal import MeshTrust

/// The writes that concern a consumer. Changes of tokens, policies and the like concern everyone.
enum ChangeInterest: Sendable {
    case nothing
    /// Without namespaces it covers all those of applications, and without sites all sites.
    case records(namespaces: [String], sites: Set<String> = [], prefix: [UInt8] = [])
    case anyOf([ChangeInterest])
    case everything
}

/// Finds the consumers that a transaction concerns, without visiting the others.
struct InterestTable {
    private enum Topic: Hashable {
        case everything
        /// A nil namespace stands for all those of applications, and a nil site for all sites.
        case perSite(namespace: String?, site: String?)
        case shared(namespace: String?)
    }

    /// A consumer with more pairs of a namespace and a site is woken for all sites.
    private static let pairsMax: Int = 256
    /// A write to any built-in namespace but these routine ones wakes every consumer.
    private static let routine: Set<String> = [
        ContentSpecification.namespace, ContentSpecification.statusNamespace,
        ContentSpecification.heartbeatNamespace, Inquiry.namespace, Inventory.namespace,
    ]

    private var tables: [Topic: PrefixTable] = [:]

    mutating func insert(_ id: Int, _ interest: ChangeInterest) {
        for (topic, prefix) in Self.entries(of: interest) {
            tables[topic, default: PrefixTable()].insert(id, at: prefix)
        }
    }

    mutating func remove(_ id: Int, _ interest: ChangeInterest) {
        for (topic, prefix) in Self.entries(of: interest) {
            tables[topic]?.remove(id, at: prefix)
            if tables[topic]?.isEmpty == true { tables[topic] = nil }
        }
    }

    /// Returns nil if the transaction concerns every consumer.
    func concerned(by touched: TouchedKeys) -> Set<Int>? {
        if touched.areUnknown { return nil }
        var found: Set<Int> = Set(tables[.everything]?.all ?? [])
        for scope in touched.scopes {
            if scope.isBuiltIn, !Self.routine.contains(scope.namespace) { return nil }
            func collect(_ topic: Topic) {
                guard let table = tables[topic] else { return }
                if touched.wholeScopes.contains(scope) { return found.formUnion(table.all) }
                for name in touched.keys where name.scope == scope {
                    table.collect(matching: name.key.utf8, into: &found)
                }
            }
            func collect(in namespace: String?) {
                guard case .site(let site) = scope.audience else {
                    return collect(.shared(namespace: namespace))
                }
                collect(.perSite(namespace: namespace, site: site))
                collect(.perSite(namespace: namespace, site: nil))
            }
            collect(in: scope.namespace)
            if !scope.isBuiltIn { collect(in: nil) }
        }
        return found
    }

    private static func entries(of interest: ChangeInterest) -> [(Topic, prefix: [UInt8])] {
        switch interest {
        case .nothing: return []
        case .everything: return [(.everything, [])]
        case .anyOf(let parts): return parts.flatMap(entries)
        case .records(let names, let named, let prefix):
            let namespaces: [String?] = names.isEmpty ? [nil] : names
            let isNarrow: Bool = (1...pairsMax).contains(namespaces.count * named.count)
            let sites: [String?] = isNarrow ? named.map { $0 } : [nil]
            var topics: [Topic] = []
            for namespace in namespaces {
                topics.append(.shared(namespace: namespace))
                for site in sites { topics.append(.perSite(namespace: namespace, site: site)) }
            }
            return topics.map { ($0, Array(prefix.prefix(PrefixTable.bytesMax))) }
        }
    }
}
