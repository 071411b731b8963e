// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshCore
internal import MeshIndex
internal import MeshQuery
internal import MeshRules
internal import MeshStore
internal import Synchronization

/// The result of a live query at one moment.
package struct LiveResult: Sendable {
    package struct Row: Equatable, Sendable {
        /// The record's audience and key, and its number among log entries with that key.
        let identity: [UInt8]
        package let json: [UInt8]
    }

    /// To apply edits, remove every row that they name, then insert the rows of `enter` and
    /// `change` at their indices, in order.
    package enum Edit: Equatable {
        case leave(Row)
        case enter(Row, at: Int)
        case change(Row, at: Int)
    }

    var rows: [Row] = []
    /// The result without its rows: counts, and whether there is another page.
    var summary: [UInt8] = []
    package internal(set) var json: [UInt8] = []
    /// Identifies the result by its content.
    package internal(set) var tag = ""

    /// The edits that lead to `next`; nil if edits cannot express the change, or would be longer
    /// than the whole result.
    package func edits(to next: LiveResult) -> [Edit]? {
        let remaining = Set(next.rows.map(\.identity))
        let indices = Dictionary(
            rows.enumerated().map { ($0.element.identity, $0.offset) }, uniquingKeysWith: { $1 })
        var edits = rows.filter { !remaining.contains($0.identity) }.map { Edit.leave($0) }
        // Rows that keep their content and their relative order need no edit.
        var last = -1
        for (index, row) in next.rows.enumerated() {
            guard let old = indices[row.identity] else {
                edits.append(.enter(row, at: index))
                continue
            }
            if old > last, rows[old] == row {
                last = old
            } else {
                edits.append(.change(row, at: index))
            }
        }
        let isUseful = !edits.isEmpty && edits.count <= next.rows.count && summary == next.summary
        return isUseful ? edits : nil
    }
}

extension LiveResult {
    private static let bytesMax = 1 << 20

    init(_ result: ResultPage, to query: Query) throws(MeshError) {
        self.init()
        var result: ResultPage = result
        // Edits carry no page token, so it must not depend on which row is last.
        result.next = result.nextByOffset
        for (hit, joined) in result.hits {
            var json: [UInt8] = []
            QueryWriter.record(hit, joined, query: query, bytes: &json)
            let identity = Array("\(hit.scope.audience) \(hit.entry) \(hit.state.key)".utf8)
            rows.append(Row(identity: identity, json: json))
        }
        json = QueryWriter.json(result, query)
        guard json.count <= Self.bytesMax else {
            throw MeshError(
                .tooLarge,
                "the result has \(json.count) bytes, and a live query allows \(Self.bytesMax); lower the limit or select fewer fields"
            )
        }
        tag = QueryWriter.tag(of: json)
        result.hits = []
        summary = QueryWriter.json(result, query)
    }
}

/// Sends the changes of one result to all of its subscribers.
package protocol LiveDelivery: AnyObject, Sendable {
    /// - Parameter executor: runs the tasks that read the database.
    init(executor: any TaskExecutor)

    /// This must not block, because the store's writer may call it.
    func resultMayHaveChanged()
}

/// A query whose result a client follows.
package struct LiveQuery: Sendable {
    package let first: LiveResult
    let subscriber: LiveQueries.Subscriber
    let store: StoreReader
    let index: FieldIndex
    let access: Access

    /// Yields at each heartbeat and after `wake`, until the node stops.
    package var wakeups: AsyncStream<Void> { subscriber.subscription.wakeups }

    package func wake() { subscriber.subscription.wake() }

    /// Returns the delivery that equal queries share. It is notified of changes from now on.
    package func delivery<Delivery: LiveDelivery>() -> Delivery {
        subscriber.shared.delivery.withLock { shared in
            let delivery: Delivery = shared as? Delivery ?? Delivery(executor: store.readers)
            shared = delivery
            return delivery
        }
    }

    /// False once the client's token has expired or was revoked, or the site has left the
    /// query's group. Reads the database.
    package func isAuthorized() throws -> Bool {
        if subscriber.authorization.withLock({ $0?.isValid(for: access) }) == true { return true }
        // The validity is taken first, so that a change during the check ends it.
        let validity: AccessValidity? = AccessValidity(store)
        guard try checkAccess() else { return false }
        subscriber.authorization.withLock { $0 = validity }
        return true
    }

    private func checkAccess() throws -> Bool {
        let namespaces: [String] = subscriber.shared.footprint.query.namespaces
        if try namespaces.contains(where: ScopeResolver(store: store).isWithdrawn) { return false }
        guard case .token(let token) = access else { return true }
        return try SiteTokens(store: store).isValid(token)
    }

    /// The current result; nil while its index is being rebuilt. Reads the database.
    package func current() async throws -> LiveResult? {
        do { return try await subscriber.result(from: index) } catch is IndexIncomplete {
            return nil
        }
    }
}
