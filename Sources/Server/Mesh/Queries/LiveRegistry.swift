// SPDX-License-Identifier: Apache-2.0

internal import MeshQuery

/// The distinct live queries, and who subscribes to each.
struct LiveRegistry: Sendable {
    struct Entry {
        let shared: SharedResult
        var subscribers: Set<Int> = []
    }

    /// Compares queries by their bytes too, because `String` equates composed and decomposed
    /// letters, which match different records.
    private struct Identity: Hashable {
        let query: Query
        let spelling: [UInt8]

        init(_ query: Query) {
            var texts: [String] = query.page.cursor?.values.map(\.plainText) ?? []
            var uses: [FieldUse] = query.uses
            if let join = query.join {
                texts += [join.key.prefix, join.key.suffix]
                uses += join.condition.uses
            }
            for case .test(let test) in uses.map(\.purpose) {
                switch test {
                case .begins(let text), .matches(let text, _): texts.append(text)
                default: texts += test.operands.map(\.plainText)
                }
            }
            (self.query, spelling) = (query, Array(texts.joined(separator: "\0").utf8))
        }
    }

    /// The key is the ID of the entry's first subscriber.
    private(set) var entries: [Int: Entry] = [:]
    private(set) var directories: [String: QueryDirectory] = [:]
    private var ids: [Identity: Int] = [:]

    mutating func add(_ subscriber: Int, to footprint: QueryFootprint) -> (Int, SharedResult) {
        let identity = Identity(footprint.query)
        if let id = ids[identity], let shared = entries[id]?.shared {
            entries[id]?.subscribers.insert(subscriber)
            return (id, shared)
        }
        let shared = SharedResult(footprint)
        ids[identity] = subscriber
        entries[subscriber] = Entry(shared: shared, subscribers: [subscriber])
        for name in Set(footprint.query.namespaces) {
            directories[name, default: QueryDirectory(of: name)].insert(subscriber, footprint)
        }
        return (subscriber, shared)
    }

    mutating func remove(_ subscriber: Int, from id: Int) {
        entries[id]?.subscribers.remove(subscriber)
        guard let entry = entries[id], entry.subscribers.isEmpty else { return }
        let query: Query = entry.shared.footprint.query
        entries[id] = nil
        ids[Identity(query)] = nil
        for name in query.namespaces {
            directories[name]?.remove(id)
            if directories[name]?.isEmpty == true { directories[name] = nil }
        }
    }
}
