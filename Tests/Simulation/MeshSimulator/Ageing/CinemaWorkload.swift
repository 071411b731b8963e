// SPDX-License-Identifier: Apache-2.0

internal import MeshContent
internal import MeshCore
internal import MeshCrypto
internal import MeshReplication
internal import MeshRules
internal import MeshTrust

/// The namespaces and requests of the manual's page "A cinema".
struct CinemaWorkload {
    private static let period: Retention =
        RetentionPeriod("400d").map { Retention.period($0) } ?? .forever

    private static let seatsPerShow: Int = 200

    private static let policies: [(name: String, policy: NamespacePolicy)] = [
        ("menu", NamespacePolicy(audience: .all, writers: .central, merge: .register)),
        ("shows", NamespacePolicy(audience: .site, writers: .central, merge: .register)),
        ("seats", NamespacePolicy(audience: .site, writers: .any, merge: .counter)),
        ("holds", NamespacePolicy(audience: .site, writers: .site, merge: .register)),
        ("requests", NamespacePolicy(audience: .site, writers: .site, merge: .log)),
        ("sales", NamespacePolicy(audience: .site, writers: .any, merge: .log)),
    ]

    let trust: SimulatedTrust
    let seatCount: Int
    /// How often a cinema's server boots on a simulated day.
    let shiftCount: Int

    func namespaces(at now: UInt64) throws -> WriteRequest {
        var writes: [Write] = []
        for (name, policy) in Self.policies {
            let ofRegister: Retention = policy.writers == .central ? .forever : .defaultForExpiry
            let retention: Retention = policy.merge == .register ? ofRegister : Self.period
            let document = trust.policy(policy, of: name, retention: retention, created: now)
            writes.append(Write(.put, try NamespacePolicy.key(of: name), body: document.encoded))
        }
        return WriteRequest(scope: NamespacePolicy.scope, writes: writes)
    }

    func prices(on day: Int) throws -> WriteRequest {
        let writes: [Write] = try (0..<5).map { try put("dish\($0)", #"{"cents":\#(day)}"#) }
        return WriteRequest(scope: Scope(namespace: "menu", audience: .all), writes: writes)
    }

    /// The release's record. No server fetches its files.
    func release(_ week: Int, at now: UInt64) throws -> WriteRequest {
        let release = Release(
            channel: "kiosk", number: ReleaseNumber(epoch: 1, version: UInt64(2 * week)),
            audience: .all, manifest: .zero, manifestBytes: 1, totalBytes: 1, files: 1,
            created: now)
        let key: RecordKey = try SignedRelease.key(release.channel, release.number)
        return WriteRequest(
            scope: SignedRelease.scope(for: .all),
            writes: [Write(.put, key, body: trust.sign(release).encoded)])
    }

    /// Opens a day's seats. The programme gains a record for every `seatsPerShow` of them.
    func open(_ show: Int, at site: String) throws -> WriteRequest {
        let shows: [Write] = [try put("\(show)", #"{"film":"Metropolis","cents":1200}"#)]
        let seats: [Write] = try (0..<seatCount).map {
            Write(.increment(1), try RecordKey("\(show)/\($0)"))
        }
        let isListed: Bool = show * seatCount % Self.seatsPerShow < seatCount
        return batch(
            "open/\(site)/\(show)", part("seats", seats, at: site),
            and: isListed ? [part("shows", shows, at: site)] : [])
    }

    /// What one of a cinema's two servers takes between two reboots. In a day, they sell half of
    /// the seats together. Only shift 0 has links, which a sale with a floor needs after a start.
    func custom(for show: Int, server: Int, shift: Int, at site: String) throws -> [WriteRequest] {
        let first: Int = server + 4 * shift
        let keys: [String] = stride(from: first, to: seatCount, by: 4 * shiftCount)
            .map { "\(show)/\($0)" }
        let holds: [Write] = try keys.map { (key: String) throws -> Write in
            var hold: Write = try put(key, "{}")
            hold.ttlSeconds = 1
            return hold
        }
        let seats: [Write] = try keys.map {
            Write(.increment(-1, hasFloor: shift == 0), try RecordKey($0))
        }
        let tickets: [Write] = try keys.map { try put($0, #"{"kind":"ticket","cents":1200}"#) }
        let order: Write = try put("guest\(show)/\(first)", #"{"item":"popcorn"}"#)
        return [
            WriteRequest(part("holds", holds, at: site)),
            WriteRequest(part("requests", [order], at: site)),
            batch(
                "sell/\(site)/\(show)/\(first)", part("seats", seats, at: site),
                and: [part("sales", tickets, at: site)]),
        ]
    }

    private func batch(_ name: String, _ first: WriteRequest.Part, and others: [WriteRequest.Part])
        -> WriteRequest
    {
        WriteRequest(first, others, idempotency: (name, Blake2b.hash(Array(name.utf8))))
    }

    private func put(_ key: String, _ json: String) throws -> Write {
        Write(.put, try RecordKey(key), contentType: "application/json", body: Array(json.utf8))
    }

    private func part(_ namespace: String, _ writes: [Write], at site: String) -> WriteRequest.Part
    {
        WriteRequest.Part(scope: Scope(namespace: namespace, audience: .site(site)), writes: writes)
    }
}
