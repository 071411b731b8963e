// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import Glibc
import MeshClient
import MeshCore
import MeshCrypto
import MeshDiscovery
import MeshIdentity
import MeshProcess
import MeshTrust

struct SiteCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "site", abstract: "Issue and renew TLS certificates, or close a site.",
        subcommands: [
            CertificateCommand.self, RenewCertificates.self, ExportAuthority.self, Close.self,
            Rename.self,
        ])

    struct CertificateCommand: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "certificate",
            abstract: "Issue a TLS certificate for the HTTP API of a site.",
            discussion: """
                One certificate covers all servers of a site, so give --host for every name and \
                address that clients use. The names that the site's servers announce by DNS-SD are \
                added if the connected server knows them.

                The first call creates a certificate authority in the key directory: tls.key and \
                tls.crt. Configure clients and browsers to trust tls.crt. tls.key can impersonate \
                any server, so it is encrypted if the directory has a passphrase.

                On each server, set http.tls.certificate to SITE.crt and http.tls.key to SITE.key. \
                Servers load replaced files automatically. 'meshctl site renew-certificates' renews the \
                certificate over the mesh.

                Example:
                  meshctl site certificate shop1 --host 10.1.2.50 --host shop1.example
                """)

        @Argument(help: "The site.") var site: String
        @OptionGroup var keys: KeysOption
        @Option(
            name: .customLong("host"), help: "A host name or IP address of a server. Repeatable.")
        var hosts: [String] = []
        @Option(
            duration: .days, in: 1...7300,
            help: "The validity period in days. Some devices reject more than 825.")
        var days: Int = 820
        @Option(help: "The directory to write SITE.crt and SITE.key to.") var out = "."
        @OptionGroup var connection: Connection

        func validate() throws {
            guard Name.isValid(site) else {
                throw ValidationError(
                    "invalid site name '\(site)': use letters, digits, '.', '_' and '-'")
            }
            guard !hosts.isEmpty else { throw ValidationError("give at least one --host") }
            for host in hosts where SubjectAltName(host) == nil {
                throw ValidationError("--host: '\(host)' is not a valid host name or IP address")
            }
        }

        func run() async throws {
            try Sodium.start()
            let folder = try keys.folder()
            let authority = try TLSAuthority(folder)
            let names = (hosts + ["localhost", "127.0.0.1"] + (await announcedHosts())).compactMap {
                SubjectAltName($0)
            }
            let file = "\(out)/\(site)"
            try authority.issue(to: file, for: site, names, days: days)
            Console.report(
                "install \(file).crt and \(file).key on the site's servers, and configure clients to trust \(folder.path)/tls.crt"
            )
        }

        /// The host names that the site's servers announce by DNS-SD; none if no server is
        /// reachable.
        private func announcedHosts() async -> [String] {
            let peers = (try? await connection.client().peers(site: site).peers) ?? []
            if peers.isEmpty {
                Console.report(
                    """
                    found no servers of site '\(site)', so the certificate lacks their DNS-SD names; \
                    if clients use those, issue it again after the servers have joined
                    """)
            }
            return peers.filter(\.state.isMember).map { ServiceResponder.host(ofID: $0.id) }
        }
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

/// A validated host name or IP address at which clients reach a server.
struct SubjectAltName {
    /// In OpenSSL's syntax, such as `DNS:shop1.example` or `IP:10.1.2.50`.
    let name: String

    init?(_ text: String) {
        if IPAddress(text) != nil {
            name = "IP:" + text
            return
        }
        let isName = text.split(separator: ".", omittingEmptySubsequences: false).allSatisfy {
            !$0.isEmpty
                && $0.utf8.allSatisfy { byte in
                    byte == 0x2d || (0x30...0x39).contains(byte)
                        || (0x61...0x7a).contains(byte | 0x20)
                }
        }
        guard isName, text.utf8.count <= 253 else { return nil }
        name = "DNS:" + text
    }
}

/// The operator's TLS certificate authority, which is driven through the `openssl` program.
struct TLSAuthority {
    private let folder: KeyDirectory

    /// Opens the authority in a key directory, and creates it on first use.
    init(_ folder: KeyDirectory) throws {
        self.folder = folder
        // Reading the root document fails for a mistyped path, before any key is written there.
        let mesh: String = try folder.root().name
        if folder.hasFile("tls.key") {
            try Self.encryptPlainKey(in: folder)
            return
        }
        // Decrypting an existing key caches its passphrase, which then encrypts the new key.
        if let name = try folder.encryptedKeyName() { _ = try folder.readSecret(name) }
        let key = try Self.newKey()
        let certificate = try Self.makeCertificate(
            for: "Holdfast CA for \(mesh)", days: 7300, key: key,
            [
                "basicConstraints": "critical,CA:TRUE,pathlen:0",
                "keyUsage": "critical,keyCertSign,cRLSign",
            ])
        try folder.write(certificate, "tls.crt")
        try folder.writeSecret(key, "tls.key")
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
        guard
            ProcessInfo.processInfo.environment[Passphrase.variable] != nil
                || Console.isInteractive
        else {
            Console.report("! \(path) is not encrypted; run this on a terminal to encrypt it")
            return
        }
        _ = try folder.readSecret(other)
        try folder.writeSecret(try folder.readSecret("tls.key"), "tls.key")
        Console.report("encrypted \(path) with the directory's passphrase")
    }

    /// The subject of a site's certificates, within the 64 characters that X.509 allows.
    static func commonName(of site: String) -> String { String("Servers of \(site)".prefix(64)) }

    func issue(to file: String, for site: String, _ names: [SubjectAltName], days: Int) throws {
        let key = try Self.newKey()
        let path = "\(file).key"
        try DataDirectory.write(key, to: path + ".new", mode: 0o600)
        defer { unlink(path + ".new") }
        let certificate = try Self.makeCertificate(
            for: Self.commonName(of: site), days: days, key: try folder.readSecret("tls.key"),
            [
                "basicConstraints": "critical,CA:FALSE", "keyUsage": "critical,digitalSignature",
                "extendedKeyUsage": "serverAuth", "authorityKeyIdentifier": "keyid",
                "subjectAltName": Set(names.map(\.name)).sorted().joined(separator: ","),
            ], signedBy: "\(folder.path)/tls.crt", of: path + ".new")
        // A server reloads the two files only once they match.
        try DataDirectory.write(key, to: path, mode: 0o600)
        try DataDirectory.write(certificate, to: "\(file).crt", mode: 0o644)
    }

    private static func newKey() throws -> [UInt8] {
        try openssl(["genpkey", "-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256"], [])
    }

    /// Creates a certificate with `openssl req`.
    ///
    /// - Parameters:
    ///   - key: the private key that signs.
    ///   - issuer: the path of the signer's certificate; nil for a self-signed certificate.
    ///   - subject: the path of the key to certify, if there is an issuer.
    private static func makeCertificate(
        for name: String, days: Int, key: [UInt8], _ extensions: [String: String],
        signedBy issuer: String? = nil, of subject: String? = nil
    ) throws -> [UInt8] {
        var lines = ["[req]", "distinguished_name=name", "prompt=no", "x509_extensions=more"]
        // A common name is limited to 64 bytes. Clients check subjectAltName instead.
        lines += ["[name]", "CN=\(name.prefix(64))", "[more]", "subjectKeyIdentifier=hash"]
        lines += extensions.sorted { $0.key < $1.key }.map { "\($0.key)=\($0.value)" }
        let settings = FileManager.default.temporaryDirectory.path + "/meshctl-\(UUID()).cnf"
        try DataDirectory.write(
            Array(lines.joined(separator: "\n").utf8), to: settings, mode: 0o600)
        defer { unlink(settings) }
        var arguments = [
            "req", "-x509", "-new", "-sha256", "-days", "\(days)", "-config", settings,
        ]
        if let issuer, let subject {
            arguments += ["-key", subject, "-CA", issuer, "-CAkey", "/dev/stdin"]
        } else {
            arguments += ["-key", "/dev/stdin"]
        }
        return try openssl(arguments, key)
    }

    /// Runs `openssl`. The signing key goes through standard input, so that it stays off the disk.
    private static func openssl(_ arguments: [String], _ input: [UInt8]) throws -> [UInt8] {
        let (code, output, errors) = try Subprocess.run(["openssl"] + arguments, input: input)
        if code == 127 {
            throw Failure("openssl is not installed (on Debian, run: apt install openssl)")
        }
        guard code == 0 else {
            throw Failure(
                "openssl \(arguments[0]) failed: \(String(decoding: errors, as: UTF8.self))")
        }
        return output
    }
}
