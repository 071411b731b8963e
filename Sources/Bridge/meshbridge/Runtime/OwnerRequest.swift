// SPDX-License-Identifier: Apache-2.0

import MeshClient
import Synchronization

extension SiteClient {
    /// Like `ask`, for a request that another partition of the centre may have to serve.
    ///
    /// `ask` throws the last server's failure. That is often a refused connection to the dead
    /// partition itself, while only a live server's response names the partition and the site.
    nonisolated func askOwner<Answer: Sendable>(
        _ work: @Sendable (NodeClient) async throws -> Answer
    ) async throws -> Answer {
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
