// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore

/// An account's usage and limits, as `$JS.API.INFO` reports them. A negative limit means none.
struct NATSAccount: Decodable {
    private struct Limits: Decodable {
        let max_streams: Int?
        let max_storage: Int64?
        let max_bytes_required: Bool?
    }

    private let streams: Int?
    private let limits: Limits?
    /// Some accounts have limits for each number of replicas.
    private let tiers: [String: NATSAccount]?

    /// Throws if a stream is missing, and permissions or account limits would prevent creating it.
    static func checkCreation(of streams: [(NATSStream, NATSStream.Spec)]) throws {
        var (count, bytes) = (0, Int64(0))
        for (stream, spec) in streams {
            try stream.probe("STREAM.INFO")
            guard try stream.state() == nil else { continue }
            guard spec.subject != nil else { throw stream.missing }
            try stream.probe("STREAM.CREATE")
            // The bridge can run without this permission, so a denial only skips the check.
            do { try stream.connection.probe("$JS.API.INFO") } catch is NATSConnection.Denial {
                continue
            }
            let account: Self = try stream.connection.request("INFO", each: [[String: Int]()])[0]
            let tier = account.tiers?["R\(spec.replicas)"] ?? account
            let needsLimit = tier.limits?.max_bytes_required == true
            guard let size = spec.bytesMax ?? (needsLimit ? spec.fallbackBytesMax : 0)
            else { throw stream.needsLimit }
            (count, bytes) = (count + 1, bytes + min(size, .max - bytes))
            let failure = "NATS: cannot create the stream \(stream.name): the account allows only"
            if let limit = tier.limits?.max_streams, limit > 0, tier.streams ?? 0 > limit - count {
                throw BridgeError("\(failure) \(limit) streams")
            }
            if let limit = tier.limits?.max_storage, limit > 0, bytes > limit {
                throw BridgeError("\(failure) \(limit) bytes")
            }
        }
    }
}
