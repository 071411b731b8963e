// SPDX-License-Identifier: Apache-2.0

#if canImport(FoundationEssentials)
    package import FoundationEssentials
#else
    package import Foundation
#endif

/// One page of the TLS certificates that servers have published, ordered by site.
package struct TLSCertificatesView: Codable, Sendable {
    /// A current member of the mesh.
    package struct Server: Codable, Sendable {
        package let node: String
        /// The server's certificate from disk, followed by the renewed certificate that it
        /// presents, if any; both in DER. Nil if the server has published nothing.
        package let certificates: Data?
        /// Whether it advertises an HTTPS address. Releases that publish no certificate do so too.
        package let hasHttpsUrl: Bool

        package init(node: String, certificates: Data?, hasHttpsUrl: Bool) {
            (self.node, self.certificates, self.hasHttpsUrl) = (node, certificates, hasHttpsUrl)
        }
    }

    /// The revocation of a server that may have had a copy of a site's TLS key.
    package struct Revocation: Codable, Sendable {
        /// `SITE/NAME`.
        package let server: String
        package let createdMs: UInt64

        package init(server: String, createdMs: UInt64) {
            (self.server, self.createdMs) = (server, createdMs)
        }
    }

    package struct Site: Codable, Sendable {
        package let site: String
        /// For a shard, the name of the original central site, whose certificate it may still use.
        package var centre: String?
        package var servers: [Server] = []
        /// The stored renewals of those servers' certificates. They are not verified.
        package var renewals: [Data] = []
        package var lastRevocation: Revocation?

        package init(site: String) { self.site = site }
    }

    package var v: Int = meshAPIVersion
    /// The server's corrected clock, in milliseconds since 1970.
    package let nowMs: UInt64
    package var sites: [Site]
    /// The parameter `after` for the next page; nil on the last.
    package var next: String?

    package init(nowMs: UInt64, sites: [Site], next: String?) {
        (self.nowMs, self.sites, self.next) = (nowMs, sites, next)
    }
}

package struct TLSRenewalView: Codable, Sendable {
    /// The certificate in the servers' files, in DER.
    package let certificate: Data
    /// The new certificate, then the authority's, in DER.
    package let renewal: Data

    package init(certificate: Data, renewal: Data) {
        (self.certificate, self.renewal) = (certificate, renewal)
    }
}

package struct PublicCertificateRequest: Codable, Sendable {
    /// The end of a refusal that `yes` overrides.
    package static let consentAdvice: String = "; to accept that, send \"yes\": true"

    /// The certificate and then its issuers, in DER.
    package let chain: Data
    /// The private key in PEM.
    package let key: Data
    /// Whether it may take over a name from the mesh's own certificates.
    package let force: Bool?
    /// Whether to install it although phones would reject it, or the installed one is better.
    package var yes: Bool?

    package init(chain: Data, key: Data, force: Bool) {
        self.chain = chain
        self.key = key
        self.force = force
    }
}

/// A site's public certificate, and how far its last change has come.
package struct PublicCertificateView: Codable, Sendable {
    package struct Server: Codable, Sendable {
        package let node: String
        /// `installed`, `removed`, `waiting`, `failed` or `unknown`.
        package let state: String
        package let reason: String?

        package init(node: String, state: String, reason: String?) {
            self.node = node
            self.state = state
            self.reason = reason
        }
    }

    package var v: Int = meshAPIVersion
    /// The certificate and then its issuers, in DER; nil if the site has none.
    package let chain: Data?
    /// The site's members; empty if it has never had a public certificate.
    package let servers: [Server]

    package init(chain: Data?, servers: [Server]) {
        self.chain = chain
        self.servers = servers
    }
}
