// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshAPI
import MeshX509

/// A certificate that some servers of one site have in their files.
struct InstalledCertificate {
    let original: X509Certificate
    /// The servers, each with the certificate that it says it presents.
    var servers: [(name: String, presented: X509Certificate)] = []
}

/// Decides which TLS certificates to renew. Its times are in seconds since 1970.
struct RenewalPolicy {
    enum Decision {
        case keep
        /// The certificate is due, but so new that the same validity period would not extend it.
        case postpone
        case renew(ClosedRange<Int64>)
        /// The operator has to act.
        case refuse(reason: String)
    }

    private static let day: Int64 = 86_400
    /// A renewal has to arrive before the health warning, which starts 30 days ahead.
    private static let leadMin: Int64 = 45 * day
    private static let lifetimeMax: Int64 = Int64(X509Certificate.daysMax) * day

    let authority: X509Certificate
    let now: Int64
    let withinDays: Int?
    let days: Int?
    let ignoresRevocations: Bool

    /// The certificate that the servers will present once the stored renewals have reached them.
    func latest(of original: X509Certificate, at site: TLSCertificatesView.Site) -> X509Certificate
    {
        // Skip invalid or postdated renewals: any server of the site can store one.
        site.renewals.compactMap { try? Renewal(decoding: Array($0), of: original).certificate }
            .filter { $0.notBefore <= now }.max { $0.notAfter < $1.notAfter } ?? original
    }

    func isDue(_ latest: X509Certificate) -> Bool {
        let lead: Int64 =
            withinDays.map { Int64($0) * Self.day }
            ?? max(min(latest.notAfter - latest.notBefore, Self.lifetimeMax) / 3, Self.leadMin)
        return latest.notAfter - now < lead
    }

    func decide(
        _ installed: InstalledCertificate, latest: X509Certificate,
        at site: TLSCertificatesView.Site
    ) -> Decision {
        let original: X509Certificate = installed.original
        let replaced: [String] = installed.servers.compactMap {
            replacement(of: original, on: $0.name, at: site.site)
        }
        guard replaced.isEmpty else { return .refuse(reason: replaced.joined(separator: ". ")) }
        // Renew early if a server presents a certificate that is not valid yet, because it never
        // returns to the original by itself.
        let isPostdated: Bool =
            latest == original && installed.servers.contains { $0.presented.notBefore > now }
        guard isDue(latest) || isPostdated else { return .keep }
        if let reason = objection(to: installed, at: site) { return .refuse(reason: reason) }

        let lifetime: Int64 =
            days.map { Int64($0) * Self.day }
            ?? min(max(original.notAfter - original.issued, Self.day), Self.lifetimeMax)
        // The early start allows for slow clocks. It counts towards the lifetime, which some
        // clients limit.
        let start: Int64 = now - min(Self.day, lifetime / 10)
        let end: Int64 = min(start + lifetime, authority.notAfter)
        if end > max(latest.notAfter, now) { return .renew(start...end) }
        if end == authority.notAfter {
            return .refuse(reason: "the authority expires too; create a new one")
        }
        // With an unchanged lifetime, the certificate was issued only hours ago.
        return days == nil
            ? .postpone : .refuse(reason: "--days is too short to extend the certificate")
    }

    /// What to do about a server's certificate if its authority was replaced; otherwise nil.
    func replacement(of original: X509Certificate, on node: String, at site: String) -> String? {
        guard TLSAuthority.hasReplaced(issuerOf: original, authority) else { return nil }
        let flags: String = original.isFromTicket ? "--server \(node)" : "--host HOST"
        return
            "\(site)/\(node) has a certificate of a replaced TLS authority; once its devices trust the new tls.crt, run 'meshctl site certificate \(site) \(flags)'"
    }

    /// A server that was revoked after the certificate's key was created, and so may have it.
    func revokedHolder(of original: X509Certificate, at site: TLSCertificatesView.Site) -> String? {
        site.lastRevocation.flatMap {
            Int64($0.createdMs / 1000) > original.issued && !original.isFromTicket ? $0.server : nil
        }
    }

    /// Why the certificate must not be signed again; nil if it may.
    func objection(to installed: InstalledCertificate, at site: TLSCertificatesView.Site)
        -> String?
    {
        let original: X509Certificate = installed.original
        guard original.isSigned(by: authority) else {
            return "the certificate is from another authority; renew it there"
        }
        if original.isFromTicket {
            let isOwn: Bool = installed.servers.contains {
                TicketCertificates.commonName(site: site.site, node: $0.name) == original.commonName
            }
            return isOwn ? nil : "the certificate came with the ticket of another server"
        }
        let replace: String = "issue a new one with 'meshctl site certificate \(site.site)'"
        let owners: [String] = [site.site, site.centre].compactMap(\.self)
        guard owners.contains(where: { TLSAuthority.commonName(of: $0) == original.commonName })
        else { return "the certificate was issued for another site; \(replace)" }
        // A certificate is public, so a renewal would also serve a thief who has the site's key.
        guard !ignoresRevocations, let holder = revokedHolder(of: original, at: site)
        else { return nil }
        return
            "the revoked server \(holder) may have the certificate's key; \(replace), or give --ignore-revocations if the key is safe"
    }
}
