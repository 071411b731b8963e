// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import MeshAPI
import MeshClient
import MeshX509

struct PublicCertificate: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "public-certificate",
        abstract: "Install, show or remove a certificate that guests' phones trust.",
        discussion: """
            The certificate travels over the mesh, and only the site's servers can decrypt its \
            key. They present it to clients that ask for one of its names, and the mesh's own \
            certificate to all others.

            It verifies the chain with this host's root certificates, or those in $SSL_CERT_FILE. \
            It asks first if that fails, if a working name would be lost, or if the installed \
            certificate lasts longer.

            It needs the admin socket of a central server, and exits with 2 unless every server \
            has confirmed, or if phones reject the certificate that it shows. An offline site gets \
            the change when it reconnects.

            Examples:
              meshctl site public-certificate rex --chain fullchain.pem --key privkey.pem
              meshctl site public-certificate rex
            """)

    @Argument(help: "The site.") var site: String
    @Option(help: "A PEM file with the certificate, followed by its issuers.") var chain: String?
    @Option(help: "A PEM file with its private key, unencrypted.") var key: String?
    @Flag(help: "Install it although the mesh's own certificate has one of its names.")
    var force = false
    @Flag(help: "Remove the site's public certificate.") var remove = false
    @Option(duration: .seconds, help: "After a change, wait up to this long for the servers.")
    var wait: UInt32 = 30
    @OptionGroup var connection: Connection

    func validate() throws {
        guard (chain == nil) == (key == nil), !remove || chain == nil else {
            throw ValidationError("give both --chain and --key, or else --remove, or neither")
        }
    }

    func run() async throws {
        let client: NodeClient = try connection.client()
        if let chain, let key {
            let request = PublicCertificateRequest(
                chain: try Self.certificates(in: chain), key: try FileManager.default.readFile(key),
                force: force)
            try await install(request, at: client)
        } else if remove {
            try await requireConsent(to: nil, at: client)
            try await client.setPublicCertificate(nil, site: site)
        }
        let deadline = ContinuousClock.now + .seconds(remove || chain != nil ? wait : 0)
        var view: PublicCertificateView = try await client.publicCertificate(site: site)
        while ContinuousClock.now < deadline, view.servers.contains(where: Self.isPending) {
            try await Task.sleep(for: .milliseconds(250))
            view = try await client.publicCertificate(site: site)
        }
        try show(view)
    }

    private static var now: Int64 { Int64(Date().timeIntervalSince1970) }

    private func install(_ wanted: PublicCertificateRequest, at client: NodeClient) async throws {
        try CertifiedKey(chain: Array(wanted.chain), key: Array(wanted.key))
            .checkDates(at: Self.now)
        try await requireConsent(to: Array(wanted.chain), at: client)
        var request: PublicCertificateRequest = wanted
        do { try await client.setPublicCertificate(request, site: site) } catch let problem
            as Problem where problem.detail.hasSuffix(PublicCertificateRequest.consentAdvice)
        {
            // The operator has agreed, or the server lacks a root that this host has. The member is
            // sent only now, because a server of 0.5.0 would refuse it.
            request.yes = true
            try await client.setPublicCertificate(request, site: site)
        }
    }

    private func requireConsent(to chain: [UInt8]?, at client: NodeClient) async throws {
        var installed: [UInt8]?
        do {
            installed = try await client.publicCertificate(site: site).chain.map { Array($0) }
        } catch let problem as Problem where problem.status == 403 {
            // A shop has overwritten the order, and a new one is the repair.
        }
        try Consent.require(PublicTrust().risks(of: chain, replacing: installed, at: Self.now))
    }

    private static func isPending(_ server: PublicCertificateView.Server) -> Bool {
        !["installed", "removed", "failed"].contains(server.state)
    }

    /// Returns DER, so that a private key in the same file is not sent with the certificates.
    private static func certificates(in path: String) throws -> Data {
        let marker: String = "-----BEGIN CERTIFICATE-----"
        let text = String(decoding: try FileManager.default.readFile(path), as: UTF8.self)
        let blocks: [Substring] = text.split(separator: marker, omittingEmptySubsequences: false)
        guard blocks.count > 1 else { throw Failure("\(path) contains no PEM certificate") }
        var der: [UInt8] = []
        for block in blocks.dropFirst() {
            do { der += try X509Certificate(pem: Array("\(marker)\(block)".utf8)).der } catch {
                throw Failure("cannot read a certificate in \(path): \(error)")
            }
        }
        return Data(der)
    }

    private func show(_ view: PublicCertificateView) throws {
        guard !view.servers.isEmpty else {
            throw Failure("\(site) has no public certificate", code: 4)
        }
        let certificate: X509Certificate? = try view.chain.map {
            try X509Certificate(der: Array($0))
        }
        let names: String = certificate?.subjectNames.domains.sorted().joined(separator: ",") ?? "-"
        let end: String =
            certificate.map { Console.date(UInt64(clamping: $0.notAfter) * 1000) } ?? "-"
        let isExpired: Bool = certificate.map { $0.notAfter < Self.now } ?? false
        let rows: [[String]] = view.servers.map { server in
            let state: String = isExpired && server.state == "installed" ? "expired" : server.state
            let isPlain: Bool = state == "removed" || state == "expired"
            return [server.node, isPlain ? state : ProgressWord.of(state), end, names]
        }
        Console.table(["SERVER", "STATE", "EXPIRES", "NAMES"], rows, noHeaders: false)
        var problems: [String] = view.servers.compactMap { server in
            let silence: String? =
                Self.isPending(server)
                ? "it has not confirmed; it needs a link to the centre"
                : nil
            return (server.reason ?? silence).map { "\(site)/\(server.node): \($0)" }
        }
        if isExpired {
            problems.append("\(site): the certificate has expired, so phones reject it; renew it")
        } else if chain == nil, let installed = view.chain {
            do { _ = try PublicTrust().expiry(of: Array(installed), at: Self.now) } catch {
                problems.append("\(site): phones reject the certificate: \(error)")
            }
        }
        guard !problems.isEmpty else { return }
        Console.problems(problems)
        throw ExitCode(2)
    }
}
