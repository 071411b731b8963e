// SPDX-License-Identifier: Apache-2.0

/// A certificate that is proven to extend another: same key, same names and same authority.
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
        guard certificate.fixedFields == original.fixedFields else {
            throw X509Error("the renewal changes the certificate's key, names or extensions")
        }
        guard certificate.notAfter > original.notAfter else {
            throw X509Error("the renewal does not expire later than the certificate")
        }
    }

    /// Signs a renewal with the authority's private `key`, which is in PEM.
    package init(
        of original: X509Certificate, validity: ClosedRange<Int64>, authority: X509Certificate,
        key: [UInt8]
    ) throws {
        let der: [UInt8] = try BoringSSL.sign(
            original.der, serial: .random(in: 1 ... .max), validity: validity, key: key)
        try self.init(decoding: der + authority.der, of: original)
    }
}
