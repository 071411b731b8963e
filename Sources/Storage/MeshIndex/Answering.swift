// SPDX-License-Identifier: Apache-2.0

internal import CSQLite
package import MeshQuery
internal import MeshSQL
internal import MeshStore

extension FieldIndex {
    /// Runs a query. It waits for the disk.
    ///
    /// - Parameter patience: how long it waits for an index that is being built.
    package func answer(
        _ query: Query, patience: Duration = .seconds(1)
    ) throws -> QueryAnswer {
        var query = query
        if query.text.map({ TextSearch.words(of: $0).isEmpty }) ?? false { query.text = nil }
        return try explainingErrors(in: query.namespace) { try find(query, patience) }
    }

    /// Waits a moment for the indexes that a query needs, where they are being built.
    package func prepare(for query: Query) throws {
        try query.check { try definition(of: $0) }
        for name in query.namespaces {
            _ = try follower.index(name)
        }
    }

    /// The shapes of the values in each indexed field.
    package func statistics(of namespace: String) throws -> FieldStatistics {
        try explainingErrors(in: namespace) {
            try catchUp()
            let (index, database) = try follower.index(namespace)
            try catchUp()
            return try database.look { try index.tables.statistics(of: namespace, $0) }
        }
    }

    private func explainingErrors<T>(in namespace: String, _ body: () throws -> T) throws -> T {
        do { return try body() } catch is CorruptIndexRow {
            follower.discard()
            throw IndexIncomplete(namespace: namespace, count: 0)
        } catch let error as SQLError {
            let message = error.message
            let limits = [
                "parser stack", "Expression tree", "too many", "variable number", "LIKE or",
            ]
            switch error.primaryCode {
            case SQLITE_INTERRUPT:
                throw QueryRefusal("the query exceeded its time limit; add filters to narrow it")
            case SQLITE_CORRUPT, SQLITE_NOTADB:
                follower.discard()
                throw IndexIncomplete(namespace: namespace, count: 0)
            case SQLITE_ERROR where limits.contains(where: message.hasPrefix):
                throw QueryRefusal("the query is too complex (\(message)); use fewer conditions")
            // The definition was replaced, or the index discarded, after the tables were chosen.
            case SQLITE_ERROR where message.hasPrefix("no such table"),
                SQLITE_MISUSE where error == .closed:
                throw IndexIncomplete(namespace: namespace, count: 0)
            default: throw error
            }
        }
    }

    private func find(_ query: Query, _ patience: Duration) throws -> QueryAnswer {
        try query.check { try definition(of: $0) }
        let site: String? = if case .one(let name) = query.sites { name } else { nil }
        try store.repairs.requireComplete(namespaces: query.namespaces, site: site)
        // In a new epoch this gives up the indexes, which must not be taken before.
        try catchUp()
        let (index, database) = try follower.index(query.namespace, patience)
        let joined = try query.join.map { try follower.index($0.namespace, patience).0.tables }
        try catchUp()
        let answer: QueryAnswer = try database.look { db in
            try StepMeter.measure(db) { meter in
                try QueryRun(query, index.tables, joined: joined, db: db, store: store)
                    .answer(meter)
            }
        }
        if let key: IndexKey = answer.indexUse.flatMap(index.composites.note) {
            follower.build(key, in: query.namespace, for: index.composites)
        }
        return answer
    }
}
