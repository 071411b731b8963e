// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshQuery
internal import Synchronization

/// The token of a scan was used, has expired or is from another server.
package struct ScanExpired: Error {}

/// Keeps unfinished full scans between requests. Clients abandon many, so the oldest is evicted.
final class PausedScans: Sendable {
    private static let countMax: Int = 16
    private static let lifetime: Duration = .seconds(60)

    private struct Entry {
        /// The query that resumes the scan, which includes the token.
        let query: Query
        let scan: RecordScan
        let expiry: ContinuousClock.Instant
    }

    /// What finished scans have left for later queries.
    let newest: NewestKeysCache = NewestKeysCache()
    private let entries = Mutex<[Entry]>([])

    /// - Returns: the token that resumes the scan.
    func pause(_ scan: RecordScan, of query: Query) -> String {
        let token: String = Hex.encode(Sodium.random(16))
        var next: Query = query
        next.scan = .resume(token: token)
        let entry = Entry(query: next, scan: scan, expiry: .now + Self.lifetime)
        entries.withLock { $0 = Array($0.suffix(Self.countMax - 1)) + [entry] }
        return token
    }

    /// Removes a paused scan. The whole query must match, as the caller is authorized only for it.
    func take(resumedBy query: Query) throws -> RecordScan {
        try entries.withLock { all in
            guard let index = all.firstIndex(where: { $0.query.scan == query.scan }) else {
                throw ScanExpired()
            }
            guard all[index].query == query else {
                throw QueryError("the scan token belongs to another query")
            }
            return all.remove(at: index).scan
        }
    }

    func removeAll(of namespace: String) {
        newest.removeAll(of: namespace)
        entries.withLock { $0.removeAll { $0.query.namespace == namespace } }
    }

    func removeExpired() {
        let now: ContinuousClock.Instant = .now
        entries.withLock { $0.removeAll { $0.expiry < now } }
    }
}
