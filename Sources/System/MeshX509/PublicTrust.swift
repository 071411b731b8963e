// SPDX-License-Identifier: Apache-2.0

internal import Glibc

/// Judges certificates as a guest's phone does, with this host's roots in place of the phone's.
/// Chains are concatenated certificates in DER, and times are in seconds since 1970.
package struct PublicTrust: Sendable {
    private static let bundles: [String] = [
        "/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt",
        "/etc/ssl/ca-bundle.pem", "/etc/ssl/cert.pem",
    ]
    /// Certificates of the same day are equally good, whichever was issued first.
    private static let expiryTolerance: Int64 = 86_400

    /// A PEM file; nil if the host has none.
    package let roots: String?

    package init() {
        let chosen: String = getenv("SSL_CERT_FILE").map { String(cString: $0) } ?? ""
        roots = chosen.isEmpty ? Self.bundles.first { access($0, R_OK) == 0 } : chosen
    }

    /// When the first certificate on the path to a root expires. Throws if there is no valid path.
    package func expiry(of chain: [UInt8], at now: Int64) throws -> Int64 {
        guard let roots else {
            throw X509Error("this host has no root certificates; install them or set SSL_CERT_FILE")
        }
        let sent: [[UInt8]] = try X509Certificate.sequence(chain).map(\.der)
        return try BoringSSL.path(of: sent, roots: roots, at: now)
            .reduce(Int64.max) { min($0, try X509Certificate(der: $1).notAfter) }
    }

    /// What guests would lose if `chain` replaced the `installed` one. A nil `chain` is a removal.
    package func risks(of chain: [UInt8]?, replacing installed: [UInt8]?, at now: Int64) -> [String]
    {
        var end: Int64?
        do { end = try chain.map { try expiry(of: $0, at: now) } } catch {
            return ["phones would reject the certificate: \(error)"]
        }
        guard let installed, let old = try? X509Certificate(der: installed),
            let oldEnd = try? expiry(of: installed, at: now)
        else { return [] }
        let kept: Set<String> =
            chain.flatMap { try? X509Certificate(der: $0) }?.subjectNames.domains ?? []
        var risks: [String] = old.subjectNames.domains.subtracting(kept).sorted()
            .filter { $0.contains("*") || !X509Certificate.covers($0, der: chain ?? []) }
            .map { "phones could no longer connect to \($0)" }
        if let end, oldEnd - end > Self.expiryTolerance {
            let days: Int64 = (oldEnd - end + 43_200) / 86_400
            risks.append("the certificate expires \(days) d before the installed one")
        }
        return risks
    }
}
