// SPDX-License-Identifier: Apache-2.0

public import MeshAPI

/// The calls that write no record. Each fails over as `ask` does.
extension SiteClient {
    /// Runs a query on the first server of the site that responds.
    public func query<Value: Decodable & Sendable>(
        _ query: RecordQuery, as type: Value.Type
    ) async throws -> QueryResult<Value> {
        try await ask { try await $0.query(query, as: Value.self) }
    }

    /// Returns nil if the key has no value.
    public func get(
        _ namespace: String, _ key: String, site: String? = nil,
        within limit: Duration = .seconds(10)
    ) async throws -> NodeClient.Value? {
        do {
            return try await ask(within: limit) { try await $0.value(namespace, key, site: site) }
        } catch let problem as Problem where problem.code == ErrorCode.notFound.rawValue {
            return nil
        }
    }

    /// Reads all pages into memory. The feed from the result's `cursor` misses no change.
    public func list(
        _ namespace: String, prefix: String = "", after: String? = nil, site: String? = nil,
        values: Bool = true, within limit: Duration = .seconds(10)
    ) async throws -> RecordsView {
        // A failover starts again, because the next server may lack records that the cursor covers.
        try await ask(within: limit) { client in
            var all: RecordsView = try await client.list(
                namespace, prefix: prefix, after: after, site: site, values: values)
            while let next = all.next {
                let more: RecordsView = try await client.list(
                    namespace, prefix: prefix, after: next, site: site, values: values)
                all.records += more.records
                all.next = more.next
                all.add(more.warnings)
            }
            return all
        }
    }

    /// Runs one `SELECT`.
    ///
    /// - Parameters:
    ///   - seconds: how long the server may run it; 5 by default, and at most 30.
    ///   - partial: whether a result beyond the server's limit is cut, rather than refused.
    public func sql(
        _ sql: String, params: [JSONTree] = [], seconds: Int? = nil, partial: Bool = false,
        within limit: Duration = .seconds(10)
    ) async throws -> SQLTable {
        struct Statement: Encodable {
            let sql: String
            let params: [JSONTree]
            let seconds: Int?
        }
        let body = Statement(sql: sql, params: params, seconds: seconds)
        let call = try APICall("POST", "/v1/sql", encoding: body)
        return try await table(from: call, seconds: seconds, partial: partial, within: limit)
    }

    /// Runs a saved statement with the values of its parameters. `partial` is as for `sql`.
    public func statement(
        _ name: String, _ values: [String: String] = [:], partial: Bool = false,
        within limit: Duration = .seconds(10)
    ) async throws -> SQLTable {
        let call = APICall(path: Path.path(ofStatement: name, values.map { ($0, $1) }))
        return try await table(from: call, seconds: nil, partial: partial, within: limit)
    }

    /// Issues a narrower, short-lived token. The client's own needs the grant `_delegate:w`.
    public func delegate(
        _ request: DelegationRequest = DelegationRequest(), within limit: Duration = .seconds(10)
    ) async throws -> DelegatedToken {
        let call = try APICall("POST", "/v1/tokens/delegated", encoding: request)
        return try await ask(within: limit) {
            try DelegatedToken(await $0.connection.perform(call))
        }
    }

    private func table(from call: APICall, seconds: Int?, partial: Bool, within limit: Duration)
        async throws -> SQLTable
    {
        let table: SQLTable = try await ask(within: limit) { client in
            var connection: HTTPConnection = client.connection
            connection.grace?.headLimit += .seconds(min(max(seconds ?? 5, 0), 30))
            return try SQLTable(await connection.perform(call))
        }
        guard partial || !table.cut else {
            throw Problem(
                .tooLarge, "the result exceeds the server's limit; add a LIMIT, or pass partial")
        }
        return table
    }
}
