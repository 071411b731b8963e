// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshAPI
import MeshClient
import MeshCrypto
import MeshIdentity
import MeshTrust
import MeshX509

/// The operator's TLS certificate authority.
struct TLSAuthority {
    private static let days: Int = 7300
    private static var now: Int64 { Int64(SigningClock.now / 1000) }

    private let folder: KeyDirectory

    /// Opens the authority in a key directory, and creates it on first use.
    ///
    /// - Parameter plan: what a new authority may certify, unless `tls.crt` has limits to keep.
    init(_ folder: KeyDirectory, plan: AuthorityPlan) throws {
        self.folder = folder
        // Reading the root document fails for a mistyped path, before any key is written there.
        let root: RootDocument = try folder.root()
        if folder.hasFile("tls.key") { return }
        // Decrypting an existing key caches its passphrase, which then encrypts the new key.
        if let name = try folder.encryptedKeyName() { _ = try folder.readSecret(name) }
        // The version orders a mesh's authorities, so a long name must leave room for it.
        let suffix: String = root.version > 1 ? " \(root.version)" : ""
        let name = String("Holdfast CA for \(root.name)".prefix(64 - suffix.count))
        let kept: NameSet? = folder.hasFile("tls.crt") ? try Self.constraints(in: folder) : nil
        let signer = try CertificateSigner(
            named: name + suffix, constraints: kept ?? plan.constraints, now: Self.now,
            days: Self.days)
        try folder.write(try signer.certificate.pem, "tls.crt")
        try folder.writeSecret(signer.key, "tls.key")
    }

    /// Creates another authority for the same domains, if the mesh uses one. The old one moves to a
    /// subdirectory, from which it can renew the certificates that are not replaced yet.
    static func replace(in folder: KeyDirectory, fleet: FleetState, client: NodeClient) async throws
    {
        let files: [String] = ["tls.key", "tls.crt"].filter(folder.hasFile)
        let sites: Set<String> = FleetMemory(fleet).sites
        guard !files.isEmpty || !sites.isEmpty else { return }
        guard CertificateSigner.isAvailable else {
            let remedy: String = "until you run this command with the meshctl of the package"
            guard files.isEmpty else {
                throw Failure("this build has no TLS, so the TLS authority stays valid \(remedy)")
            }
            return Console.warn(
                "this build has no TLS; any TLS authority stays valid \(remedy)")
        }
        var hosts: [String] = []
        if folder.hasFile("tls.crt"), try constraints(in: folder) == nil {
            hosts = try await certifiedNames(in: folder, at: client)
        }
        let plan = try AuthorityPlan(for: fleet, hosts: hosts)
        let retired = KeyDirectory("\(folder.path)/tls-retired-\(try folder.root().version)")
        for file in files {
            try FileManager.default.createPrivateDirectory(retired.path)
            try retired.write(try folder.read(file), file)
        }
        // tls.crt stays until the new one overwrites it, so that its limits outlast any failure.
        if folder.hasFile("tls.key") {
            try FileManager.default.removeItem(atPath: "\(folder.path)/tls.key")
        }
        _ = try TLSAuthority(folder, plan: plan)
        Console.warn(
            "created a new TLS authority. If devices trust an earlier one, they accept it until you give them \(folder.path)/tls.crt, give each server a new certificate, and remove the old authority from them; 'meshctl site renew-certificates --dry-run' lists the servers that are left"
        )
    }

    /// Nil if the authority may certify any website.
    static func constraints(in folder: KeyDirectory) throws -> NameSet? {
        let names: NameSet = try certificate(in: folder).profile.names.wellFormed
        return names.domains.isEmpty ? nil : names
    }

    /// The names in the certificates that members have from this authority.
    private static func certifiedNames(in folder: KeyDirectory, at client: NodeClient) async throws
        -> [String]
    {
        let authority: X509Certificate = try certificate(in: folder)
        var (names, after): ([String], String?) = ([], nil)
        repeat {
            let page: TLSCertificatesView = try await client.tlsCertificates(after: after)
            for bytes in page.sites.flatMap(\.servers).compactMap(\.certificates) {
                guard let own = try? X509Certificate(der: Array(bytes)), own.isSigned(by: authority)
                else { continue }
                names += own.subjectNames.wellFormed.domains
            }
            after = page.next
        } while after != nil
        return names
    }

    static func certificate(in folder: KeyDirectory) throws -> X509Certificate {
        let pem: [UInt8] = try folder.read("tls.crt")
        do { return try X509Certificate(pem: pem) } catch {
            throw Failure("\(folder.path)/tls.crt: \(error)")
        }
    }

    /// Whether the issuer is an earlier authority of the same mesh. The names decide, because a
    /// rebuilt directory lacks the old certificate: "Holdfast CA for MESH [ROOT VERSION]".
    static func hasReplaced(issuerOf old: X509Certificate, _ authority: X509Certificate) -> Bool {
        let own: [Substring] = (authority.commonName ?? "").split(separator: " ")
        let issuer: [Substring] = (old.issuerName ?? "").split(separator: " ")
        guard own.count == 5, own[0] == "Holdfast", let version = UInt32(own[4]),
            issuer.joined(separator: " ").hasPrefix(own.dropLast().joined(separator: " "))
        else { return false }
        return (issuer.dropFirst(4).first.flatMap { UInt32($0) } ?? 1) < version
    }

    static func signer(in folder: KeyDirectory) throws -> CertificateSigner {
        CertificateSigner(certificate: try certificate(in: folder), key: try key(in: folder))
    }

    /// Shortens a validity period to what every client accepts, with a warning.
    static func capped(days: Int) -> Int {
        guard days > X509Certificate.daysMax else { return days }
        Console.warn(
            "using \(X509Certificate.daysMax) days instead of \(days), because iPhones, iPads and Macs reject longer certificates"
        )
        return X509Certificate.daysMax
    }

    /// Signs another certificate for the authority's key and name, which may sign issuers and
    /// these further names. It keeps the present names, unless they are malformed. An authority
    /// without limits gets those of a new one.
    static func reissue(in folder: KeyDirectory, adding names: NameSet) throws -> [UInt8] {
        let old: CertificateSigner = try signer(in: folder)
        guard let name = old.certificate.commonName, name.hasPrefix("Holdfast CA for ") else {
            throw Failure("meshctl did not create \(folder.path)/tls.crt, so it cannot reissue it")
        }
        let declared = try DeclaredSites(in: folder, merging: FleetState())
        let constraints: NameSet =
            try Self.constraints(in: folder)
            ?? AuthorityPlan(for: declared.state, domains: Array(names.domains)).constraints
        let wider: NameSet = constraints.union(names.subtracting(names.permitted(by: constraints)))
        return try CertificateSigner(
            named: name, constraints: wider, key: old.key, now: now, days: days
        ).certificate.pem
    }

    static func key(in folder: KeyDirectory) throws -> [UInt8] {
        try encryptPlainKey(in: folder)
        return try folder.readSecret("tls.key")
    }

    /// Encrypts a plain `tls.key` from an earlier version, or warns if no passphrase is at hand.
    private static func encryptPlainKey(in folder: KeyDirectory) throws {
        guard !PassphraseBox.isEncrypted(try folder.read("tls.key")),
            let other = try folder.encryptedKeyName()
        else { return }
        let path = "\(folder.path)/tls.key"
        guard Passphrase.isObtainable else {
            Console.warn("\(path) is not encrypted; run this on a terminal to encrypt it")
            return
        }
        _ = try folder.readSecret(other)
        try folder.writeSecret(try folder.readSecret("tls.key"), "tls.key")
        Console.report("encrypted \(path) with the directory's passphrase")
    }

    /// The subject of a site's certificates, within the 64 characters that X.509 allows.
    static func commonName(of site: String) -> String { String("Servers of \(site)".prefix(64)) }

    func issue(to file: String, for site: String, _ names: NameSet, days: Int) throws {
        let signer: CertificateSigner = try Self.signer(in: folder)
        if let refusal = TicketCertificates(authority: signer.certificate).refusal(of: names) {
            throw Failure(refusal)
        }
        let (certificate, key) = try signer.issue(
            to: names, named: Self.commonName(of: site), now: Self.now, days: days)
        // A server reloads the two files only once they match.
        try DataDirectory.write(key, to: "\(file).key", mode: 0o600)
        try DataDirectory.write(try certificate.pem, to: "\(file).crt", mode: 0o644)
    }
}

extension KeyDirectory {
    /// The name of a key that is encrypted; nil if the directory has no passphrase.
    fileprivate func encryptedKeyName() throws -> String? {
        try FileManager.default.contentsOfDirectory(atPath: path).sorted().first { name in
            guard name.hasSuffix(".key"), name.hasPrefix("enrol") || name.hasPrefix("revoke") else {
                return false
            }
            return PassphraseBox.isEncrypted(try read(name))
        }
    }
}
