// SPDX-License-Identifier: Apache-2.0

/// The certificate and the private key of an authority or an issuer.
package struct CertificateSigner: Sendable {
    /// Whether this program was built with TLS.
    package static var isAvailable: Bool {
        #if TLS
            true
        #else
            false
        #endif
    }

    package let certificate: X509Certificate
    /// The key is in PEM.
    package let key: [UInt8]

    package init(certificate: X509Certificate, key: [UInt8]) {
        self.certificate = certificate
        self.key = key
    }

    /// Creates a self-signed authority, by default with a new P-256 key.
    package init(
        named name: String, constraints: NameSet, key: [UInt8]? = nil, now: Int64, days: Int
    ) throws {
        let key: [UInt8] = try key ?? BoringSSL.newKey().pem
        let (serial, validity) = X509Certificate.backdated(now: now, days: days)
        let der: [UInt8] = try BoringSSL.certify(
            [], as: .authority(constraints), named: name, validity: validity, serial: serial,
            issuer: nil, key: key)
        self.init(certificate: try X509Certificate(der: der), key: key)
    }

    /// Creates a P-256 key for a site's servers, and a certificate that records its time of issue.
    package func issue(
        to names: NameSet, named name: String, now: Int64, days: Int
    ) throws -> (certificate: X509Certificate, key: [UInt8]) {
        let pair: (pem: [UInt8], publicKey: [UInt8]) = try BoringSSL.newKey()
        let (serial, validity) = X509Certificate.backdated(now: now, days: days)
        let issued: X509Certificate = try certify(
            pair.publicKey, as: .server(names), named: name, validity: validity, serial: serial)
        return (issued, pair.pem)
    }

    /// Creates a P-256 key and certifies it. `pem` has both.
    package func issue(
        _ profile: CertificateProfile, named name: String, validity: ClosedRange<Int64>
    ) throws -> (certificate: X509Certificate, pem: [UInt8]) {
        let pair: (pem: [UInt8], publicKey: [UInt8]) = try BoringSSL.newKey()
        let issued: X509Certificate = try certify(
            pair.publicKey, as: profile, named: name, validity: validity)
        return (issued, pair.pem + (try issued.pem))
    }

    func certify(
        _ publicKey: [UInt8], as profile: CertificateProfile, named name: String,
        validity: ClosedRange<Int64>, serial: UInt64 = .random(in: 1 ... .max)
    ) throws -> X509Certificate {
        var enclosed: [UInt8]?
        if case .issuer(_, let hosts) = profile {
            enclosed = try certify(
                publicKey, as: .server(hosts), named: "Holdfast server", validity: validity
            ).der
        }
        return try X509Certificate(
            der: try BoringSSL.certify(
                publicKey, as: profile, named: name, validity: validity, serial: serial,
                issuer: certificate.der, key: key, enclosing: enclosed))
    }
}
