// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshIndex
package import MeshQuery

extension QueryEngine {
    /// Runs the queries and statements of guests one at a time, so that a till waits for at most
    /// one of them.
    func inTurn<Value>(of access: Access, _ run: () async throws -> Value) async throws -> Value {
        guard access.isGuest else { return try await run() }
        // A request stays queued after its client has left, so only this deadline ends a backlog.
        let deadline: Duration = clock.uptime + .seconds(3)
        return try await guestTurn.withPermit {
            guard clock.uptime < deadline else {
                throw MeshError(.busy, "the queries of other guests took too long; try again")
            }
            return try await run()
        }
    }
}

extension QueryService {
    /// Calls `run` when the client may start the query.
    package func admit<Value>(
        _ query: Query, of access: Access, _ run: () async throws -> Value
    ) async throws -> Value {
        // The server keeps only a few unfinished scans, so those of guests would displace others.
        if access.isGuest, query.scan != nil, access.mayRead(query.namespace) {
            throw MeshError(.forbidden, "a guest cannot scan \(query.namespace); use an index")
        }
        return try await queryEngine.inTurn(of: access, run)
    }
}
