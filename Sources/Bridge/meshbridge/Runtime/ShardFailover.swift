// SPDX-License-Identifier: Apache-2.0

import MeshClient
import Synchronization

extension SiteClient {
    /// Sends a request with failover, when it may be forwarded to another shard of the centre.
    ///
    /// Plain failover throws the last server's error, which is often just a refused connection to
    /// the failed shard. This prefers a live server's error, which names the shard and the site.
    nonisolated func withShardFailover<Value: Sendable>(
        _ work: @Sendable (NodeClient) async throws -> Value
    ) async throws -> Value {
        let outage: Mutex<Problem?> = Mutex(nil)
        do {
            return try await ask { client in
                do { return try await work(client) } catch let problem as Problem
                    where problem.code == ErrorCode.partitionUnavailable.rawValue
                {
                    outage.withLock { $0 = problem }
                    throw problem
                }
            }
        } catch let error as ClientError {
            if let problem = outage.withLock({ $0 }) { throw problem }
            throw error
        }
    }
}
