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
    /// Apple's systems reject a server certificate that is valid for more than 825 days. This
    /// limit leaves room for `backdating`, and for the last second, which counts too.
    package static let daysMax: Int = 823
    /// A certificate starts this early, for clients whose clocks are slow.
    package static let backdating: Int64 = 86_400
    /// The common name of every certificate in a ticket starts with this.
    package static let ticketPrefix: String = "Holdfast ticket for "
    /// The serial number of a backdated certificate has the time of its issue above these bits.
    private static let randomSerialBits: UInt64 = 30

    package let der: [UInt8]
    /// The SHA-256 hash of `der`.
    package let fingerprint: [UInt8]
    package let commonName: String?
    package let issuerName: String?
    package let notBefore: Int64
    package let notAfter: Int64
    package let profile: CertificateProfile
    package let subjectNames: NameSet
    /// Whether the name constraints are critical, as version 0.4.0 made them.
    package let hasCriticalConstraints: Bool
    /// In an issuer since 0.6.0: the authority's own server certificate for the same key and
    /// hosts, in DER. It is inside, so that tickets, renewals and backups carry it along.
    package let enclosed: [UInt8]?
    /// Nil if the serial number exceeds 64 bits.
    let serial: UInt64?
    let publicKey: [UInt8]
    /// The signed fields without the serial number and the validity, which a renewal changes.
    let fixedFields: [UInt8]

    package var pem: [UInt8] { get throws { try BoringSSL.pem(ofDER: der) } }

    /// Whether the certificate came with a ticket, so that only one server has its key.
    package var isFromTicket: Bool { commonName?.hasPrefix(Self.ticketPrefix) == true }

    /// The time of issue, which for a backdated certificate is after `notBefore`.
    package var issued: Int64 {
        let time: Int64 = notBefore + Self.backdating
        return serial.map { Int64($0 >> Self.randomSerialBits) } == time ? time : notBefore
    }

    /// The serial number and the validity period of a backdated certificate that is issued `now`.
    static func backdated(now: Int64, days: Int) -> (serial: UInt64, validity: ClosedRange<Int64>) {
        let random: UInt64 = .random(in: 1..<(1 << randomSerialBits))
        let serial = UInt64(clamping: now) << randomSerialBits | random
        return (serial, (now - backdating)...(now + Int64(days) * 86_400))
    }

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
