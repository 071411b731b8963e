// SPDX-License-Identifier: Apache-2.0

/// A server's certificate for DNS names, with its chain and the private key that belongs to it.
package struct CertifiedKey: Sendable {
    private static let keyBytesMax: Int = 16 << 10

    package let certificate: X509Certificate
    /// The certificate and then its issuers, each in DER.
    package let chain: [[UInt8]]
    /// The key is in PEM.
    package let key: [UInt8]

    /// Checks that the parts fit together. `PublicTrust` tells whether clients accept them.
    ///
    /// - Parameter chain: concatenated certificates in DER.
    package init(chain: [UInt8], key: [UInt8]) throws {
        let all: [X509Certificate] = try X509Certificate.sequence(chain)
        guard let first = all.first, case .server(let names) = first.profile else {
            throw X509Error("the chain must start with the server's certificate")
        }
        guard !names.domains.isEmpty else {
            throw X509Error("the certificate has no DNS name among its alternative names")
        }
        for (index, issuer) in all.dropFirst().enumerated()
        where !BoringSSL.isIssuer(issuer.der, of: all[index].der) {
            throw X509Error("certificate \(index + 2) of the chain did not issue the one before it")
        }
        guard key.count <= Self.keyBytesMax else {
            throw X509Error("the key has \(key.count) bytes; the limit is \(Self.keyBytesMax)")
        }
        guard try BoringSSL.isKey(key, of: first.der) else {
            throw X509Error("the private key does not belong to the certificate")
        }
        self.certificate = first
        self.chain = all.map(\.der)
        self.key = key
    }

    /// Throws unless the server's own certificate is valid `now`, in seconds since 1970.
    package func checkDates(at now: Int64) throws {
        if certificate.notAfter < now { throw X509Error("the certificate has expired") }
        if certificate.notBefore > now {
            throw X509Error("the certificate is not valid yet, by this host's clock")
        }
    }
}
