// SPDX-License-Identifier: Apache-2.0

/// Why a certificate cannot be read, signed or accepted.
package struct X509Error: Error, CustomStringConvertible {
    package let description: String

    init(_ description: String) { self.description = description }
}

/// An X.509 certificate. Its times are in seconds since 1970.
package struct X509Certificate: Hashable, Sendable {
    /// The longest sequence of certificates that is decoded.
    package static let sequenceBytesMax: Int = 16 << 10

    package let der: [UInt8]
    /// The SHA-256 hash of `der`.
    package let fingerprint: [UInt8]
    package let commonName: String?
    package let notBefore: Int64
    package let notAfter: Int64
    /// The signed fields without the serial number and the validity, which a renewal changes.
    let fixedFields: [UInt8]

    /// Decodes concatenated DER certificates.
    package static func sequence(_ bytes: [UInt8]) throws -> [X509Certificate] {
        guard bytes.count <= sequenceBytesMax else {
            throw X509Error(
                "the certificates have \(bytes.count) bytes; the limit is \(sequenceBytesMax)")
        }
        var (rest, certificates): ([UInt8], [X509Certificate]) = (bytes, [])
        while !rest.isEmpty {
            let next: X509Certificate = try BoringSSL.firstCertificate(in: rest)
            certificates.append(next)
            rest.removeFirst(next.der.count)
        }
        return certificates
    }

    /// Whether a certificate is valid for a host name or an IP address.
    package static func covers(_ host: String, der: [UInt8]) -> Bool {
        BoringSSL.covers(host, der: der)
    }

    /// Whether the key of `authority` has signed this with ECDSA and SHA-256.
    package func isSigned(by authority: X509Certificate) -> Bool {
        BoringSSL.verify(der, issuer: authority.der)
    }

    /// Prefers the certificate that is valid at `now`. If both or neither are, prefers the one that
    /// expires later, so that a host with a wrong clock still selects the newer certificate.
    package func isPreferred(over other: X509Certificate, at now: Int64) -> Bool {
        isValid(at: now) == other.isValid(at: now) ? notAfter > other.notAfter : isValid(at: now)
    }

    private func isValid(at time: Int64) -> Bool { notBefore <= time && time <= notAfter }
}

extension X509Certificate {
    /// Decodes the first certificate in `der`.
    package init(der: [UInt8]) throws { self = try BoringSSL.firstCertificate(in: der) }

    /// Decodes the first certificate in `pem`.
    package init(pem: [UInt8]) throws { try self.init(der: try BoringSSL.der(ofPEM: pem)) }
}
