// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshAPI
import MeshBasics
import MeshClient
import MeshCore
import MeshCrypto
import MeshTrust

struct BundleCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "bundle",
        abstract: "Carry records and releases to or from a site without a line.",
        discussion: """
            A bundle is an encrypted file with what the other end lacks, as far as its last bundle \
            has shown. Importing one twice, late or out of order is harmless. The commands need the \
            admin socket.

            Examples:
              meshctl bundle export shop1.bundle --site shop1 --new-server   # at the centre
              meshctl bundle import shop1.bundle                             # in the shop
              meshctl bundle export orders.bundle                            # in the shop
            """,
        subcommands: [ExportFile.self, ImportFile.self])

    struct ExportFile: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "export", abstract: "Write what another site lacks to a file.")

        @Option(oneSite: "The site that the bundle is for.", or: "the centre") var site: String?
        @Argument(help: "The file to write.") var file: String
        @Flag(
            help:
                "Include everything, for a new, replaced or wiped server. Any server of the mesh can decrypt such a bundle."
        )
        var newServer: Bool = false
        @Option(help: "A group in the tickets of a new site. May be repeated.") var group:
            [String] = []
        @OptionGroup var connection: Connection

        func run() async throws {
            guard file != "-", DraftFile.canReplace(file) else {
                throw Failure("\(file) is not a regular file; name one")
            }
            let client: NodeClient = try connection.client()
            let draft = try DraftFile(replacing: file)
            let bar = ProgressBar("writing", of: nil)
            var size: Int = 0
            do {
                defer { bar.end() }
                try await client.exportBundle(for: site, groups: group, isNewServer: newServer) {
                    try draft.write($0)
                    size += $0.count
                    bar.advance(by: $0.count)
                }
            } catch ClientError.unreachable(let reason) where size > 0 {
                throw Failure(
                    "no bundle was written: \(reason); the server logs the cause as bundle_failed")
            }
            try draft.commit()
            Console.line("wrote \(Console.size(size)) for \(site ?? "the centre") to \(file)")
        }
    }

    struct ImportFile: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "import",
            abstract: "Load a bundle into a server, which shares it with its peers.",
            discussion: "Exits with 2 if the server has not stored all of it, or still cannot sell."
        )

        @Argument(help: "A file written by 'meshctl bundle export'.") var file: String
        @OptionGroup var connection: Connection

        func run() async throws {
            guard DraftFile.isRegularOrAbsent(file) else {
                throw Failure("\(file) is not a regular file; name one")
            }
            let client: NodeClient = try connection.client()
            var view: BundleImportView = try await send(to: client)
            if let root = view.root.flatMap({ Hex.decode($0) }) {
                try Sodium.start()
                try await client.install(RootDocument(bundle: root), within: connection.timeout)
                view = try await send(to: client)
            }
            guard let writer = view.writer else {
                throw Failure(
                    "the server is not using the bundle's root document yet; import it again")
            }
            let records: String = Console.count(view.records, "new record")
            let system: String = Console.count(view.systemRecords, "system record")
            Console.line(
                "stored \(records), \(system) and \(Console.count(view.releases, "release")) from \(writer)"
            )
            for problem in view.problems { Console.warn(problem) }
            if !view.problems.isEmpty { throw ExitCode(2) }
        }

        private func send(to client: NodeClient) async throws -> BundleImportView {
            let bar = ProgressBar("reading", of: UInt64(try SystemFile(file).seekToEnd()))
            defer { bar.end() }
            return try await client.importBundle(at: file) { bar.advance(by: $0) }
        }
    }
}
