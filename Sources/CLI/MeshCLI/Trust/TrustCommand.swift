// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import MeshClient
import MeshCore
import MeshCrypto
import MeshTrust

struct TrustCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "trust",
        abstract: "List revocations, or carry them to an offline site.",
        subcommands: [ListAll.self, ExportAll.self, ImportAll.self])

    struct ListAll: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "list", abstract: "List revoked servers.")

        @OptionGroup var output: Output
        @OptionGroup var connection: Connection

        func run() async throws { try await output.repeating(show) }

        private func show() async throws {
            let view = try await connection.client().revocations()
            try output.list(view.revocations, json: view, name: \.node) {
                let rows = view.revocations.map { revocation in
                    [
                        revocation.node, revocation.site ?? "-", Console.date(revocation.createdMs),
                        String(revocation.id.prefix(8)),
                        revocation.reason.isEmpty ? "-" : revocation.reason,
                    ]
                }
                output.table(["NODE", "SITE", "REVOKED", "ID", "REASON"], rows)
            }
        }
    }

    struct ExportAll: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "export",
            abstract: "Write the root document and all revocations to a file.",
            discussion: """
                The file contains no secrets.

                Example:
                  meshctl trust export trust.json
                """)

        @Argument(help: "The file to write.") var file: String
        @OptionGroup var connection: Connection

        func run() async throws {
            let client = try connection.client()
            var view = try await client.revocations()
            let root = try await client.root()
            view.root = root.document
            let data = try MeshJSON.encode(view) + [10]
            try await DraftFile.save(to: file, mode: 0o666) { write in try write(Array(data)) }
            Console.report(
                "wrote version \(root.version) of the root document and \(Console.count(view.revocations.count, "revocation")) to \(file)"
            )
        }
    }

    struct ImportAll: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "import",
            abstract: "Send an exported file to a server, which verifies each document.",
            discussion: """
                Example:
                  meshctl trust import trust.json
                """)

        @Argument(help: "A file written by 'meshctl trust export'.") var file: String
        @OptionGroup var connection: Connection

        func run() async throws {
            let data: Data = try FileManager.default.readFile(file, atMost: 1 << 30)
            guard let view = try? MeshJSON.decode(RevocationsView.self, from: data) else {
                throw Failure("\(file) was not written by 'meshctl trust export', or is corrupt")
            }
            let client = try connection.client()
            try Sodium.start()
            if let root = view.root { try await installRoot(root, client) }
            var count = 0
            for (index, revocation) in view.revocations.enumerated() {
                guard let document = Hex.decode(revocation.document) else {
                    throw Failure("\(file): revocation \(index + 1) is not hexadecimal")
                }
                do { count += try await client.revoke(document).isNew ? 1 : 0 } catch let problem
                    as Problem
                {
                    throw Failure("\(file): revocation \(index + 1): \(problem.detail)")
                }
            }
            Console.report("new revocations: \(count) of \(view.revocations.count)")
        }

        /// The root document goes first, because it may introduce the keys that signed the
        /// revocations.
        private func installRoot(_ text: String, _ client: NodeClient) async throws {
            guard let bytes = Hex.decode(text), let root = try? RootDocument(bundle: bytes) else {
                throw Failure("\(file): the root document is malformed")
            }
            guard root.version > 1 else { return }
            do { try await client.install(root, within: connection.timeout) } catch let problem
                as Problem
            {
                throw Failure("\(file): the root document: \(problem.detail)")
            }
        }
    }
}
