// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshCore
internal import Synchronization

/// Short-lived secrets that allow only `GET /content/…`, on behalf of the client that asked.
///
/// A browser cannot add a token to a link, and a token in a cookie would let the page use the API.
final class ContentPasses: Sendable {
    struct Pass: Sendable {
        let secret: String
        /// The issuer's token, which must still be valid at each use; nil if it needed none.
        let token: String?
        let expiry: Duration
    }

    static let lifetime: Duration = .seconds(3600)
    private static let countMax: Int = 1024

    private let passes = Mutex<[String: Pass]>([:])
    private let clock: any NodeClock

    init(clock: any NodeClock) { self.clock = clock }

    /// A client gets the same pass for half its lifetime, so that it cannot displace those of
    /// others. At the limit, the oldest pass ends early.
    func issue(for token: String?) -> Pass {
        let now: Duration = clock.uptime
        let halfway: Duration = now + Self.lifetime / 2
        return passes.withLock { passes -> Pass in
            passes = passes.filter { $0.value.expiry > now }
            for pass in passes.values where pass.token == token && pass.expiry > halfway {
                return pass
            }
            if passes.count >= Self.countMax,
                let oldest = passes.values.min(by: { $0.expiry < $1.expiry })
            {
                passes[oldest.secret] = nil
            }
            let bytes: [UInt8] = (0..<16).map { _ in UInt8.random(in: 0...255) }
            let pass = Pass(secret: Hex.encode(bytes), token: token, expiry: now + Self.lifetime)
            passes[pass.secret] = pass
            return pass
        }
    }

    subscript(secret: String) -> Pass? {
        passes.withLock { $0[secret] }.flatMap { $0.expiry > clock.uptime ? $0 : nil }
    }
}
