// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshAPI
import MeshClient
import MeshCore
import MeshCrypto
import MeshDiscovery
import MeshIdentity
import MeshTrust
import MeshX509

struct SiteCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "site", abstract: "Issue and renew TLS certificates, or close a site.",
        subcommands: [
            CertificateCommand.self, RenewCertificates.self, ExportAuthority.self,
            ReissueAuthority.self, PublicCertificate.self, Close.self, Rename.self,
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
                any server, so it is encrypted if the directory has a passphrase. It certifies \
                only addresses, private names such as .internal, and the domains of these hosts.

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
            help: "The validity period in days. Apple's limit caps it at 823.")
        var days: Int = 820
        @Option(help: "Instead, replace the certificate from this server's ticket.")
        var server: String?
        @Option(help: "The directory to write SITE.crt and SITE.key to.") var out = "."
        @OptionGroup var connection: Connection

        func validate() throws {
            guard Name.isValid(site) else {
                throw ValidationError(
                    "invalid site name '\(site)': use letters, digits, '.', '_' and '-'")
            }
            guard hosts.isEmpty != (server == nil) else {
                throw ValidationError("give at least one --host, or else --server")
            }
            for host in hosts where SubjectAltName(host) == nil {
                throw ValidationError("--host: '\(host)' is not a valid host name or IP address")
            }
        }

        func run() async throws {
            if let server { return try await issue(for: server) }
            let folder = try keys.folder()
            let declared = try DeclaredSites(in: folder, merging: FleetState())
            let isNew: Bool = !folder.hasFile("tls.key")
            let authority = try TLSAuthority(
                folder, plan: try AuthorityPlan(for: declared.state, hosts: hosts))
            if isNew, let limits = try TLSAuthority.constraints(in: folder) {
                Console.report(
                    "created a TLS authority for \(limits.entries.joined(separator: " "))")
            }
            let names = try NameSet(
                checking: hosts + ["localhost", "127.0.0.1"] + (await announcedHosts()))
            let file = "\(out)/\(site)"
            try authority.issue(to: file, for: site, names, days: TLSAuthority.capped(days: days))
            Console.report(
                "install \(file).crt and \(file).key on the site's servers, and configure clients to trust \(folder.path)/tls.crt"
            )
        }

        private func issue(for node: String) async throws {
            let (folder, client) = (try keys.folder(for: connection), try connection.client())
            let members: [PeerView] = try await SiteShutdown(site: site, client: client).members()
            guard members.contains(where: { $0.node == node }) else {
                throw Failure("\(site) has no server '\(node)' (run: meshctl peers)", code: 4)
            }
            let fleet = try await FleetOverview.state(at: client, root: try folder.root())
            let declared = try DeclaredSites(in: folder, merging: fleet)
            var warnings: Set<String> = []
            let pem: [UInt8] = try TicketProvisioner(folder: folder, declared: declared)
                .tls(
                    for: node, at: site, from: try TLSAuthority.signer(in: folder),
                    warnings: &warnings)
            let file: String = "\(out)/\(site)-\(node).pem"
            try DataDirectory.write(pem, to: file, mode: 0o600)
            for warning in warnings.sorted() { Console.warn(warning) }
            Console.report("install \(file) as ticket-tls.pem in the server's data directory")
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

    struct Rename: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "rename", abstract: "Explain how to move a site to a new name.",
            shouldDisplay: false)

        @Argument(help: "The site.") var site: String
        @Argument(help: "The new name.") var name: String

        func run() throws {
            throw Failure(
                """
                a site cannot be renamed, because its name is part of its signed certificates and \
                records. To move to '\(name)':
                  1. run 'meshctl ticket create --site \(name) …' for each server
                  2. on one server at a time, run 'meshctl leave', then join with the new ticket
                  3. copy the data you need: 'meshctl export NAMESPACE' at \(site), 'meshctl import' at \(name)
                  4. run 'meshctl site close \(site)' if any of its servers remain
                """)
        }
    }
}
