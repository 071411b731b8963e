// SPDX-License-Identifier: Apache-2.0

import MeshClient

extension NodeClient {
    /// Runs a request whose route or parameter came with `version`, and explains why an older
    /// server does not know it.
    func explainingOldVersion<Value>(
        since version: [Int] = [0, 4], _ request: () async throws -> Value
    ) async throws -> Value {
        do { return try await request() } catch let problem as Problem
            where problem.status == 404 || problem.code == ErrorCode.unknownParameter.rawValue
        {
            // A token may not be allowed to read the status, and then gets the original error.
            guard let status = try? await status(),
                status.version.split(separator: ".").compactMap({ Int($0) })
                    .lexicographicallyPrecedes(version)
            else { throw problem }
            throw Failure(
                "\(status.site)/\(status.node) runs version \(status.version), which is too old for this request; upgrade it"
            )
        }
    }
}
