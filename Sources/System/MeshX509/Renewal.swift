// SPDX-License-Identifier: Apache-2.0

/// A certificate that is proven to extend another: same key, same names and same authority.
/// Only the certificate from a ticket may change its profile, which follows the fleet file.
///
/// The article `SiteRecords` specifies the encoding and the checks.
package struct Renewal: Sendable {
    package let certificate: X509Certificate
    private let authority: X509Certificate

    package var encoded: [UInt8] { certificate.der + authority.der }

    /// Decodes and verifies a renewal. The result does not depend on a clock.
    package init(decoding bytes: [UInt8], of original: X509Certificate) throws {
        let sequence: [X509Certificate] = try X509Certificate.sequence(bytes)
        guard sequence.count == 2 else {
            throw X509Error("a renewal must have 2 certificates, not \(sequence.count)")
        }
        (certificate, authority) = (sequence[0], sequence[1])
        // A server has no copy of its CA, so it trusts the enclosed one if it signed the original.
        guard original.isSigned(by: authority), certificate.isSigned(by: authority) else {
            throw X509Error("the renewal is not signed by the certificate's authority")
        }
        let isSameServer: Bool =
            original.isFromTicket && certificate.commonName == original.commonName
            && certificate.publicKey == original.publicKey
        guard isSameServer || certificate.fixedFields == original.fixedFields else {
            throw X509Error("the renewal changes the certificate's key, names or extensions")
        }
        guard certificate.notAfter > original.notAfter else {
            throw X509Error("the renewal does not expire later than the certificate")
        }
    }

    /// Signs a renewal. The `profile` matters only for the certificate from a ticket.
    package init(
        of original: X509Certificate, as profile: CertificateProfile, validity: ClosedRange<Int64>,
        signer: CertificateSigner
    ) throws {
        let der: [UInt8] =
            if original.isFromTicket, let name = original.commonName {
                try signer.certify(original.publicKey, as: profile, named: name, validity: validity)
                    .der
            } else {
                try BoringSSL.sign(
                    original.der, serial: .random(in: 1 ... .max), validity: validity,
                    key: signer.key)
            }
        try self.init(decoding: der + signer.certificate.der, of: original)
    }
}
